package gateway

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestCallInFlightKeepsTheRedactionsUnderWhichItWasAllowed(t *testing.T) {
	eachWay(t, func(t *testing.T, _ *server, c caller) {
		c.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
			Name: "all", Tools: []string{"t"}, Action: raftfsm.RedactionRefuse, Patterns: []raftfsm.RedactionPattern{{Name: "any", Expression: "."}},
		}})
		c.connectionGate.lock()
		response := c.call("t")
		c.apply(&raftfsm.DeletePolicy{Name: "all"})
		c.apply(&raftfsm.DeleteRedaction{Name: "all"})
		c.policy("other", `permit (principal, action, resource == Tool::"u/other");`)
		c.connectionGate.unlock()
		if got := response.read(); !strings.Contains(got, "redaction all withholds") {
			t.Errorf("got %s, want the result withheld by the redaction that applied when the call was allowed", got)
		}
	})
}

// changingBody is a request body that calls the function change at its first read. That lets a test change the configuration just after the
// gateway has authenticated the caller.
type changingBody struct {
	io.ReadCloser
	change func()
}

func (b *changingBody) Read(p []byte) (int, error) {
	if change := b.change; change != nil {
		b.change = nil
		change()
	}
	return b.ReadCloser.Read(p)
}

func TestRequestIsNeverEvaluatedWithOldRolesAndNewPolicies(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{modern: true}), r.agent("A", "u")
		r.apply(&raftfsm.DeletePolicy{Name: "all"})
		c.prepare = func(request *http.Request) {
			request.Body = &changingBody{request.Body, func() {
				r.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A"}})
				r.policy("all", `permit (principal in Role::"r", action, resource);`)
			}}
		}
		if got := c.call("t").read(); !strings.Contains(got, "is not allowed") || s.count("tools/call") != 0 {
			t.Errorf("got %s, want a denial, because the agent lost its role before the role was permitted", got)
		}
	})
}
