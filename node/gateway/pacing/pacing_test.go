package pacing

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func requestOf(agent string) *pipeline.Request {
	return &pipeline.Request{Caller: identity.Caller{Agent: &raftfsm.Agent{Name: agent}}}
}

func TestBackoffDelaysOnlyCallersAffectedByTheFailure(t *testing.T) {
	denied := pipeline.Failure(pipeline.Denied, mcp.CodeDenied, "no", "")
	for _, test := range []struct {
		name                string
		err                 error
		distinguishes       bool
		method              string
		wantsOtherToProceed bool
	}{
		{"the upstream fails", io.EOF, false, "tools/list", false},
		{"the upstream fails for another method", io.EOF, false, "prompts/list", true},
		{"the upstream fails for another account", io.EOF, true, "tools/list", true},
		{"another caller is denied", denied, false, "tools/list", true},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, u := New(), &raftfsm.Upstream{Name: "u"}
			u.Assertion.Enabled = test.distinguishes
			r.Record(requestOf("A"), u, test.method, test.err)
			_, own := r.TakeTurn(requestOf("A"), u, test.method, nil)
			if _, other := r.TakeTurn(requestOf("B"), u, "tools/list", nil); own || other != test.wantsOtherToProceed {
				t.Errorf("%s: the caller may retry: %t, and another: %t; want false and %t", test.name, own, other, test.wantsOtherToProceed)
			}
		})
	}
}

func TestSuccessfulRequestCutsTheRetryBackoffShort(t *testing.T) {
	for succeeded, longest := range map[string]time.Duration{"tools/list": 0, "server/discover": 2 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			r, u := New(), &raftfsm.Upstream{Name: "u"}
			r.Record(requestOf("A"), u, "tools/list", io.EOF)
			for range 10 {
				r.AwaitTurn(t.Context(), requestOf("A"), u, "tools/list", nil)
			}
			began := time.Now()
			time.AfterFunc(time.Second, func() { r.Record(requestOf("B"), u, succeeded, nil) })
			r.AwaitTurn(t.Context(), requestOf("A"), u, "tools/list", nil)
			if waited := time.Since(began) - time.Second; waited < 0 || waited > longest {
				t.Errorf("the retry came %s after a successful %s, want 0 to %s", waited, succeeded, longest)
			}
		})
	}
}
