package upstream

import (
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

func TestFailedInitializeQuotesTheUpstreamsMessageOnlyForSallyportErrorCodes(t *testing.T) {
	for code, want := range map[int]bool{mcp.CodeUpstream: true, mcp.CodeLimited: true, mcp.CodeInternal: false} {
		err := explainInitialize("crm", &pipeline.ReplyError{Code: code, Message: "the server exited"})
		if got := strings.Contains(err.Error(), "the server exited"); got != want {
			t.Errorf("code %d gives %q, want the upstream's message quoted: %t", code, err, want)
		}
	}
}
