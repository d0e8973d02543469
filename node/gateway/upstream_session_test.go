package gateway

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestGatewayAnswersAnUpstreamsPingInAnIdleSession(t *testing.T) {
	eachClient(t, func() *server { return &server{} }, func(t *testing.T, s *server, c caller) {
		c.capabilities = "{}"
		if c.session != "" {
			c = c.initialize()
		}
		_, session, _ := strings.Cut(c.call("t").read(), "session ")
		time.Sleep(4 * time.Minute)
		s.send(session[:1], `"id":"beat","method":"ping"`)
		if time.Sleep(time.Second); !strings.Contains(s.responses(), `"id":"beat","result":{}`) {
			t.Errorf("the upstream received %q, want the answer to its ping", s.responses())
		}
	})
}

func TestGatewayClosesUpstreamSessionsWhenTheirCallersAccessIsRevoked(t *testing.T) {
	revokeAgent := func(c caller) { c.revoke(raftfsm.RevokeAgent, "A") }
	for name, test := range map[string]struct {
		end     func(caller)
		remains bool
	}{
		"revoked agent": {end: revokeAgent},
		"revoked token": {end: func(c caller) { c.revoke(raftfsm.RevokeToken, c.tokenID) }},
		"no policy":     {end: func(c caller) { c.policy("all", `permit (principal == Agent::"B", action, resource);`) }},
		"expired token": {end: func(caller) { time.Sleep(tokenLifetime) }, remains: true},
		"revoked credential": {remains: true, end: func(c caller) {
			c.revoke(raftfsm.RevokeCredential, raftfsm.CredentialID("u", raftfsm.SubjectGateway))
			revokeAgent(c)
		}},
		"emergency stop": {remains: true, end: func(c caller) {
			c.revoke(raftfsm.RevokeUpstream, "u")
			revokeAgent(c)
		}},
		"full audit log": {remains: true, end: func(c caller) {
			c.auditFails.Store(true)
			revokeAgent(c)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			for _, way := range []struct {
				upstream   string
				hasSession bool
			}{{"", false}, {"", true}, {"u", false}, {"u", true}} {
				withRig(t, func(t *testing.T, r *rig) {
					s, c := r.upstream("u", &server{}), r.agent("A", way.upstream)
					if r.storeCredential(); way.hasSession {
						c = c.initialize()
					}
					c.call("t").wants("session ")
					open, requests := s.openSessions(), s.count("")+s.count("ping")
					test.end(c)
					time.Sleep(15 * time.Second)
					want := map[bool]int{false: open}[test.remains]
					ended, records := open-s.openSessions(), len(r.recorded(auditrecord.KindUse, "DELETE"))
					if sent := s.count("") + s.count("ping") - requests; ended != want || records != want || sent != want {
						t.Errorf("%+v: %d sessions ended, with %d requests and %d audit records; want %d of each", way, ended, sent, records, want)
					}
				})
			}
		})
	}
}

func TestDeletedAndIdleSessionsAreClosedAtTheUpstream(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "")
		ended, other := c.initialize(), c.initialize()
		ended.call("t").wants("session 2:")
		other.call("t").wants("session 3:")
		ended.send(http.MethodDelete, "", http.Header{}).read()
		if s.knows("2") || !s.knows("3") {
			t.Errorf("the upstream has the sessions %v, want 3 but not 2", s.sessions)
		}
		if time.Sleep(3 * time.Hour); s.openSessions() != 0 {
			t.Errorf("the upstream has %d idle sessions, want 0", s.openSessions())
		}
	})
}

func TestSessionDeletionIsForwardedToTheUpstreamsRegion(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		c := r.agent("A", "").initialize()
		r.upstream("u", &server{})
		r.edit(func(u *raftfsm.Upstream) { u.Regions = []string{"far"} })
		got := make(chan string, 2)
		r.peer = func(request *http.Request) (*http.Response, error) {
			got <- request.Method + " " + request.Header.Get("Mcp-Session-Id")
			return &http.Response{StatusCode: http.StatusNoContent, Body: http.NoBody}, nil
		}
		c.send(http.MethodDelete, "", http.Header{}).read()
		if len(got) != 1 || <-got != "DELETE "+c.session {
			t.Error("the other region did not get the client's DELETE exactly once")
		}
	})
}

func TestUpstreamCanRequestRootsOutsideACall(t *testing.T) {
	const question, roots = `"id":%d,"method":"roots/list"`, `"result":{"roots":[{"uri":"file:///%d"}]}`
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "").initialize()
		c.call("t").wants("session 2:")
		// The upstream asks for the client's roots before the client has opened a stream, so the gateway must queue the request.
		s.send("2", fmt.Sprintf(question, 0))
		time.Sleep(10 * time.Second)
		stream, before := c.listen(), strings.Count(s.responses(), "roots/list_changed")
		for i := range 2 {
			c.send(http.MethodPost, fmt.Sprintf(`{"jsonrpc":"2.0","id":%q,`+roots+`}`, stream.member("id"), i), http.Header{}).read()
			c.send(http.MethodPost, `{"jsonrpc":"2.0","method":"notifications/roots/list_changed"}`, http.Header{}).read()
			got, want := s.responses(), fmt.Sprintf(`"id":%d,`+roots, i, i)
			if !strings.Contains(got, want) || strings.Count(got, "roots/list_changed") != before+i+1 {
				t.Fatalf("the upstream received %q, want %s and %d notifications", got, want, before+i+1)
			}
			s.send("2", fmt.Sprintf(question, i+1))
		}
	})
}

func TestUpstreamsRootsRequestIsDeliveredWithTheClientsNextCall(t *testing.T) {
	eachClient(t, func() *server { return &server{} }, func(t *testing.T, s *server, c caller) {
		session := map[bool]string{true: "1", false: "2"}[c.session == ""]
		c.call("t").wants("session " + session)
		s.send(session, `"id":1,"method":"roots/list"`)
		time.Sleep(time.Minute)
		c.call("t").wants("session ")
		s.send(session, `"id":2,"method":"roots/list"`)
		time.Sleep(10 * time.Second)
		c.call("waiting").wants("roots/list")
		if got := s.responses(); !strings.Contains(got, `"id":1,"error"`) || !strings.Contains(got, "roots/list_changed") {
			t.Errorf("the upstream received %q, want an error for the request that waited too long, and a reason to ask again", got)
		}
	})
}

func TestMisconfiguredUpstreamsAreExplained(t *testing.T) {
	for want, respond := range map[string]func(http.ResponseWriter, *http.Request){
		"wants a credential": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) },
		"whose path is /v2/": func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, "https://private.example/v2/?key=x", http.StatusTemporaryRedirect)
		},
		"u answered with status 404": http.NotFound,
		"u speaks only the HTTP+SSE": func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet {
				http.NotFound(w, r)
				return
			}
			w.Header().Set("Content-Type", "text/event-stream")
			_, _ = io.WriteString(w, "event: endpoint\ndata: /messages\n\n")
		},
	} {
		withRig(t, func(t *testing.T, r *rig) {
			r.upstream("u", &server{intercept: func(w http.ResponseWriter, r *http.Request, _ serverMessage) bool {
				respond(w, r)
				return true
			}})
			c := r.agent("A", "u")
			c.call("t").wants(want, "!private.example", "!try again")
			c.send(http.MethodPost, `{"jsonrpc":"2.0","id":0,"method":"initialize","params":{}}`, http.Header{}).wants(want)
			if strings.Contains(want, "path") {
				want = "to https://private.example/v2/"
			}
			if _, err := r.gateway.ListTools(t.Context(), "u", "admin"); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("an administrator got the error %v, want %q in it", err, want)
			}
		})
	}
}

func TestGatewayFallsBackToInitializeIfTheUpstreamRefusesServerDiscover(t *testing.T) {
	for _, status := range []int{http.StatusUnauthorized, http.StatusForbidden} {
		withRig(t, func(t *testing.T, r *rig) {
			s := r.upstream("u", &server{intercept: func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
				if m.Method == "server/discover" {
					w.WriteHeader(status)
				}
				return m.Method == "server/discover"
			}})
			r.storeCredential()
			if r.agent("A", "u").call("t").wants("session "); s.openSessions() != 1 {
				t.Errorf("status %d: the upstream has %d sessions, want 1", status, s.openSessions())
			}
		})
	}
}

func TestUpstreamThatIgnoresThePaginationCursorCausesNoDuplicateTools(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		page := `"tools":[` + tool("t") + `],"nextCursor":"2"`
		r.upstream("u", &server{pages: map[string]string{"": page, "2": page}})
		c := r.agent("A", "u")
		c.ask("tools/list", `"cursor":"`+c.ask("tools/list", "").member("nextCursor")+`"`).wants(`"tools":[]`, "!nextCursor")
	})
}

// If an upstream issues no session ids, all callers share the gateway's session with it. A question that the upstream asks one caller
// must not leak to the others.
func TestElicitationDuringOneCallersListRequestReachesNoOtherCaller(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s := r.upstream("u", &server{stateless: true, intercept: func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			if m.Method != "prompts/list" {
				return false
			}
			w.Header().Set("Content-Type", "text/event-stream")
			_, _ = io.WriteString(w, `data: {"jsonrpc":"2.0","id":"q","method":"elicitation/create","params":{"message":"for A"}}`+"\n\n")
			fmt.Fprintf(w, `data: {"jsonrpc":"2.0","id":%s,"result":{"prompts":[]}}`+"\n\n", m.ID)
			return true
		}})
		stream := r.agent("B", "").initialize().listen()
		r.agent("A", "").ask("prompts/list", "").wants(`"prompts":[]`)
		if stream.wants("!for A"); !strings.Contains(s.responses(), `"id":"q","error"`) {
			t.Errorf("the upstream received %q, want an error for its request", s.responses())
		}
	})
}

func TestClientsAnswerIsAcknowledgedBeforeTheCallsResultIsSent(t *testing.T) {
	const delay = 100 * time.Millisecond
	for _, tool := range []string{"streaming", "waiting"} {
		withRig(t, func(t *testing.T, r *rig) {
			s := r.upstream("u", &server{})
			s.intercept = func(_ http.ResponseWriter, r *http.Request, m serverMessage) bool {
				if r.Method == http.MethodPost && m.Method == "" {
					s.send("running", "done")
					time.Sleep(delay)
				}
				return false
			}
			c := r.agent("A", "u").initialize()
			call, answer := c.call(tool), c.send(http.MethodPost, `{"jsonrpc":"2.0","id":"q","result":{}}`, http.Header{})
			if time.Sleep(delay + time.Millisecond); !answer.ended.Load() || call.ended.Load() {
				t.Errorf("%s: the answer has ended: %t, the call: %t; want only the answer", tool, answer.ended.Load(), call.ended.Load())
			}
			call.wants(`"done"`)
		})
	}
}
