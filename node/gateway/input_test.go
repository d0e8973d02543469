package gateway

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const question = `"id":"q","method":"elicitation/create","params":{"message":"Mail ann@example.com?","requestedSchema":{"type":"object"}}`

// When an upstream asks for input on its session's GET stream, the gateway cannot know which tool is asking. It must therefore apply
// the redactions of all tools.
func TestInputRequestsOnTheSessionStreamAreRedactedForEveryTool(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "u")
		r.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
			Name: "mail", Tools: []string{"slow-asker"}, Classes: []string{"email"}, Action: raftfsm.RedactionMask,
		}})
		c.call("slow-asker")
		newest := c.call("slow")
		s.send("", question)
		newest.wants("input_required", "!ann@example.com")
	})
}

func TestInputRequestsInASharedSessionAreRefused(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s := r.upstream("u", &server{stateless: true})
		a := r.agent("A", "u")
		b := r.agent("B", "u")
		a.call("t").wants(`"result"`)
		a.listen()
		a.call("slow")
		other := b.call("slow")
		s.send("", question)
		other.wants("!Mail")
		if got := s.responses(); !strings.Contains(got, `"id":"q","error"`) {
			t.Errorf("the upstream received %q, want an error response to its request", got)
		}
	})
}

func TestGatewayAnswersAnUpstreamsPingAfterACallHasFinished(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s := r.upstream("u", &server{})
		call := r.agent("A", "u").call("t")
		s.send("", `"id":"p","method":"ping"`)
		call.wants(`"result"`)
		if got := s.responses(); !strings.Contains(got, `"id":"p","result"`) {
			t.Errorf("the upstream received %q, want a result for its ping", got)
		}
	})
}

// A tool may ask for input on the upstream's GET stream. That request would be lost if the gateway sent the call
// before the stream was open.
func TestCallIsNotSentWhileTheUpstreamsGETStreamIsStillOpening(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "u")
		s.intercept = func(_ http.ResponseWriter, request *http.Request, _ serverMessage) bool {
			if request.Method == http.MethodGet {
				time.Sleep(100 * time.Millisecond)
			}
			return false
		}
		c.ask("tools/list", "")
		call := c.call("t")
		if got := s.count("tools/call"); got != 0 {
			t.Errorf("the upstream received %d calls before its stream was open, want 0", got)
		}
		call.wants(`"result"`)
	})
}
