package pipeline

import (
	"io"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A call that was sent gets other advice, because it may have run. That must not turn the gateway's failure into the upstream's.
func TestBlameIsTheSameWhetherOrNotACallWasSent(t *testing.T) {
	req := &Request{Message: &mcp.Message{Method: "tools/call"}, Upstream: &raftfsm.Upstream{Name: "crm"}}
	for cause, want := range map[error]Blame{
		io.ErrUnexpectedEOF: BlameUpstream,
		task.ErrPanic:       BlameGateway,
		CredentialFailure(req, io.EOF, BlameConfiguration): BlameConfiguration,
	} {
		for _, wasSent := range []bool{false, true} {
			if got := classify(req, nil, cause, wasSent).Blame; got != want {
				t.Errorf("%q, sent %t: the blame is %d, want %d", cause, wasSent, got, want)
			}
		}
	}
}
