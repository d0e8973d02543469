package upstream

import (
	"fmt"
	"net/http"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// startFailure is the report of `sallyport host` that a stdio server fails at every start.
type startFailure string

func (f startFailure) Error() string { return string(f) }

// IsOutage implements availability.Outage.
func (startFailure) IsOutage() bool { return true }

func readStartFailure(resp *http.Response) error {
	const maxBody, summary = 4 << 10, "every start of the stdio server fails"
	body, _ := mcp.ReadBody(resp.Body, -1, maxBody) // the summary is enough without the host's message
	m, err := mcp.Parse(body)
	if err != nil || m.Error == nil {
		return startFailure(summary)
	}
	return startFailure(fmt.Sprintf("%s: %.300s", summary, pipeline.ParseReplyError(m.Error).Message))
}
