package upstream

import (
	"io"
	"net/http"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/mcp/timing"
	"github.com/sallyport-gateway/sallyport/node/gateway/budget"
	"github.com/sallyport-gateway/sallyport/node/gateway/conceal"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// Every response body charges the memory budget for all that is read from it, until it is closed. The functions in this file tell it of
// readers that keep less.

// responseBody implements budget.Source.
type responseBody struct {
	conceal.Reader
	permit    *permit.Permit
	refusal   *permit.Refusal // nil unless the body gives the reason for an error status
	stopwatch *timing.Stopwatch
}

func (b *responseBody) Read(p []byte) (int, error) {
	b.stopwatch.BeginWait()
	n, err := b.Reader.Read(p)
	b.stopwatch.EndWait()
	b.refusal.Add(p[:n])
	return n, err
}

func (b *responseBody) Interrupt() { _ = b.Close() }

func (b *responseBody) Weigh() (int64, error) { return b.permit.ResultWeight(), nil }

// newEventReader reads the events of a response through from, which is its body or wraps it. Only the present event is charged.
func newEventReader(resp *http.Response, from io.Reader) *mcp.EventReader {
	events := mcp.NewEventReader(from, pipeline.MaxMessage)
	if t, ok := resp.Body.(*roundTrip); ok {
		t.charged.SetEventConsumer(events)
	}
	return events
}

// StreamTo declares that the body of a response is copied to a consumer that passes it on in parts.
func StreamTo(resp *http.Response, to budget.Consumer) {
	if t, ok := resp.Body.(*roundTrip); ok {
		t.charged.SetStreamConsumer(to)
	}
}

// awaitMemory waits until the next read of a response's body need not wait for the budget.
func awaitMemory(body io.Reader) (err error) {
	if t, ok := body.(*roundTrip); ok {
		_, err = t.charged.Reserve()
	}
	return err
}
