package gateway

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (*rig) IsPassingCall(context.Context, string) bool { return false }

func (n neighbours) IsPassingCall(_ context.Context, clientSession string) bool {
	return slices.ContainsFunc(n.others, func(g *Gateway) bool { return g.IsPassingCall(clientSession) })
}

// inEachLegacySession runs a test for each way in which a client's session maps to one at an upstream with a key.
func inEachLegacySession(t *testing.T, intercept func(http.ResponseWriter, *http.Request, serverMessage) bool,
	test func(*testing.T, *server, caller),
) {
	for _, kind := range []string{"pooled", "passed through", "taken over", "lost"} {
		t.Run(kind, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				s, c := r.upstream("u", &server{intercept: intercept}), r.agent("A", "u")
				r.replaceKey()
				if kind == "pooled" {
					c.upstream = ""
				}
				c = c.initialize()
				switch kind {
				case "taken over":
					r.replaceKey()
				case "lost":
					s.restart()
				}
				if kind == "taken over" || kind == "lost" {
					c.call("t").wants(lossReport)
					time.Sleep(time.Second)
				}
				test(t, s, c)
			})
		})
	}
}

func TestRunningCallGetsItsAnswerOnTheSessionsStreamAfterItsKeyIsReplaced(t *testing.T) {
	var answeredIn atomic.Value
	noteAnswer := func(_ http.ResponseWriter, request *http.Request, m serverMessage) bool {
		if m.Method == "" && m.ID != nil {
			answeredIn.Store(request.Header.Get(mcp.HeaderSession))
		}
		return false
	}
	for _, asksFirst := range []bool{true, false} {
		inEachLegacySession(t, noteAnswer, func(t *testing.T, s *server, c caller) {
			answeredIn.Store("none")
			old, stream, running := c.upstreamSession(), c.listen(), c.call("waiting")
			if asksFirst {
				s.send(old, askName)
			}
			time.Sleep(time.Second)
			c.replaceKey()
			if c.upstreamSession() == old {
				t.Error("a new call ran in the old session")
			}
			time.Sleep(30 * time.Second)
			if !asksFirst {
				s.send(old, askName)
			}
			_, question, _ := strings.Cut(running.read()+stream.read(), `"id":`)
			id, _, _ := strings.Cut(question, ",")
			c.send(http.MethodPost, `{"jsonrpc":"2.0","result":{"action":"decline"},"id":`+id+`}`, http.Header{}).read()
			if got := answeredIn.Load(); got != old {
				t.Errorf("the answer to %q reached session %s, want %s", question, got, old)
			}
		})
	}
}

func TestPassedStreamOfAReplacedKeyLastsOnlyAsLongAsItsCalls(t *testing.T) {
	for name, end := range map[string]func(*server, caller){
		"the call finishes": func(s *server, c caller) {
			c.call("slow") // a call in the new session does not count
			s.send("running", "done")
			time.Sleep(2 * time.Second)
		},
		"the key is revoked":   func(_ *server, c caller) { c.revoke(raftfsm.RevokeCredential, "u:gateway") },
		"the agent is revoked": func(_ *server, c caller) { c.revoke(raftfsm.RevokeAgent, "A") },
		"a policy forbids it":  func(_ *server, c caller) { c.policy("none", `forbid (principal, action, resource);`) },
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				s := r.upstream("u", &server{})
				r.replaceKey()
				c := r.agent("A", "u").initialize()
				old := c.upstreamSession()
				c.call("waiting")
				r.moveToAnotherNode()
				stream, idle := c.listen(), c.initialize().listen()
				r.replaceKey()
				idle.wants("retry: 1000")
				time.Sleep(30 * time.Second)
				s.send(old, askName)
				stream.wants("name?")
				end(s, c)
				stream.read()
				if !stream.ended.Load() {
					t.Error("the stream is still open")
				}
			})
		})
	}
}

func TestClientsStreamLeavesASessionThatIsRefusedWithARefreshedToken(t *testing.T) {
	for _, status := range []int{http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound} {
		withRig(t, func(t *testing.T, r *rig) {
			s := r.upstream("u", &server{})
			refusingWith(status, false, hasOtherToken)(r, s)
			c := r.agent("A", "u").initialize()
			stream, other := c.listen(), c.initialize().listen()
			for range 2 {
				r.generation.Add(1)
				call := c.call("t")
				stream.wants("retry: 1000")
				if call.ended.Load() {
					t.Errorf("status %d: the call ran before the new session had a stream for its questions", status)
				}
				stream = c.listen()
				call.wants(`"result"`)
				s.send(c.upstreamSession(), askName)
				stream.wants("name?")
			}
			other.wants("!retry")
		})
	}
}
