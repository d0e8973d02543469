package gateway

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// replaceKey stores another shared key for the upstream "u". The rig's credentials have no generation, so its session ids are like those
// of 0.7.0.
func (r *rig) replaceKey() {
	r.t.Helper()
	stored, _ := r.Read().Upstream("u")
	u := *stored
	u.Grant = raftfsm.GrantStatic
	id := u.CredentialFor("")
	r.apply(&raftfsm.PutUpstream{Upstream: u, Credential: &raftfsm.Credential{
		ID: id, Upstream: "u", Subject: raftfsm.SubjectGateway, Grant: raftfsm.GrantStatic, State: raftfsm.CredentialActive,
		Generation: r.Read().NextGeneration(id), Sealed: map[string][]byte{"here": {1}},
	}})
}

// upstreamSession makes a call, and returns the server's session in which it ran. It repeats the call after the report of a loss.
func (c caller) upstreamSession() string {
	c.t.Helper()
	text := c.call("t").member("text")
	if strings.HasPrefix(text, lossReport) {
		text = c.call("t").member("text")
	}
	session, _, _ := strings.Cut(strings.TrimPrefix(text, "session "), ":")
	return session
}

// inEachKindOfSession runs a test in a passed-through session and in the pooled ones. prepare configures the upstream "u".
func inEachKindOfSession(t *testing.T, prepare func(*rig, *server), test func(*testing.T, *server, caller)) {
	for _, upstream := range []string{"u", ""} {
		for _, hasSession := range []bool{true, false} {
			t.Run(fmt.Sprintf("at mcp %s with a session %t", upstream, hasSession), func(t *testing.T) {
				withRig(t, func(t *testing.T, r *rig) {
					s, c := r.upstream("u", &server{}), r.agent("A", upstream)
					prepare(r, s)
					if hasSession {
						c = c.initialize()
					}
					test(t, s, c)
				})
			})
		}
	}
}

func withKey(r *rig, _ *server) { r.replaceKey() }

func TestRunningCallFinishesInTheSessionOfAReplacedKey(t *testing.T) {
	inEachKindOfSession(t, withKey, func(t *testing.T, s *server, c caller) {
		old, running := c.upstreamSession(), c.call("streaming")
		c.replaceKey()
		time.Sleep(30 * time.Second)
		if now := c.upstreamSession(); now == old || !s.knows(old) {
			t.Errorf("a new call ran in session %s of %v, want a new one beside %s", now, s.sessions, old)
		}
		s.send("running", "done")
		running.wants(`"done"`)
		if c.session != "" {
			c.send(http.MethodDelete, "", http.Header{}).read()
		}
		if calls := s.count("tools/call"); calls != 3 || s.knows(old) {
			t.Errorf("the server got %d calls and has the sessions %v, want 3 calls and no session %s", calls, s.sessions, old)
		}
	})
}

func TestIdlePooledSessionOfAReplacedKeyIsClosed(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s := r.upstream("u", &server{})
		r.replaceKey()
		r.agent("A", "").initialize().upstreamSession()
		r.replaceKey()
		time.Sleep(15 * time.Second)
		if s.openSessions() != 0 || s.openStreams() != 0 {
			t.Errorf("the server has %d sessions and %d streams, want none", s.openSessions(), s.openStreams())
		}
	})
}

const askName = `"id":0,"method":"elicitation/create","params":{"message":"name?","requestedSchema":{"type":"object"}}`

func TestMessagesAboutARunningCallReachItsOwnSessionAfterATakeover(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		var sessionOf sync.Map // by method, for the last message
		s := r.upstream("u", &server{intercept: func(_ http.ResponseWriter, request *http.Request, m serverMessage) bool {
			sessionOf.Store(request.Method+m.Method, request.Header.Get(mcp.HeaderSession))
			return false
		}})
		r.replaceKey()
		c := r.agent("A", "u").initialize()
		post := func(members, method, want string) {
			t.Helper()
			sessionOf.Clear()
			c.send(http.MethodPost, `{"jsonrpc":"2.0",`+members+`}`, http.Header{}).read()
			if got, _ := sessionOf.LoadOrStore(http.MethodPost+method, "none"); got != want {
				t.Errorf("%s reached session %s, want %s", members, got, want)
			}
		}
		start := func(id string) *received {
			body, header := c.request(id, "tools/call", `"name":"streaming"`)
			return c.send(http.MethodPost, body, header)
		}
		old, oldCall := c.upstreamSession(), start("1")
		r.replaceKey()
		now, newCall := c.upstreamSession(), start("2")
		s.send("running", askName)
		oldCall.wants(`"id":0`)
		const answer, cancel = `"result":{"action":"decline"},"id":`, "notifications/cancelled"
		post(answer+"0", "", old)
		post(answer+`"`+newCall.member("id")+`"`, "", now)
		post(`"method":"`+cancel+`","params":{"requestId":1}`, cancel, old)
		post(`"method":"`+cancel+`","params":{"requestId":2}`, cancel, now)

		r.revoke(raftfsm.RevokeCredential, "u:gateway")
		r.replaceKey()
		post(answer+"0", "", "none")
	})
}

func TestResumedCallOutlastsReplacementsOfItsKey(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		ids := make(chan string, 1)
		s := r.upstream("u", &server{intercept: func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			if !strings.Contains(string(m.Params), "polled") {
				return false
			}
			ids <- string(m.ID)
			w.Header().Set("Content-Type", "text/event-stream")
			fmt.Fprint(w, "id: 1\ndata: \n\n")
			return true
		}})
		r.replaceKey()
		c := r.agent("A", "u").initialize()
		old := c.upstreamSession()
		_, event, _ := strings.Cut(c.call("polled").read(), "id: ")
		r.replaceKey()
		resumed := c.send(http.MethodGet, "", http.Header{mcp.HeaderLastEvent: strings.Fields(event)[:1]})
		r.replaceKey()
		s.send(old, `"id":`+<-ids+`,"result":{"content":[]}`)
		resumed.wants(`"result"`)
	})
}

func TestClientsStreamMovesToTheSessionOfANewKey(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s := r.upstream("u", &server{})
		r.replaceKey()
		c := r.agent("A", "u").initialize()
		stream := c.listen()
		for range 2 {
			r.replaceKey()
			s.send("", askName)
			stream.wants("retry: 1000", "!name?")
			stream = c.listen()
			stream.wants("tools/list_changed")
			s.send(c.upstreamSession(), `"method":"notifications/tools/list_changed"`)
			stream.wants("tools/list_changed")
		}
	})
}

// refusingWith gives the upstream a renewable token. The server answers with the status if isRefused says so, given the generation of the
// token that has opened the request's session. If namesRequest is set, the refusal has the request's id.
func refusingWith(status int, namesRequest bool, isRefused func(r *rig, opener uint64, m serverMessage) bool) func(*rig, *server) {
	return func(r *rig, s *server) {
		var openers sync.Map
		s.intercept = func(w http.ResponseWriter, request *http.Request, m serverMessage) bool {
			var opener any = r.generation.Load()
			if session := request.Header.Get(mcp.HeaderSession); session != "" {
				opener, _ = openers.LoadOrStore(session, opener)
			}
			if !isRefused(r, opener.(uint64), m) {
				return false
			}
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(status)
			if namesRequest {
				fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"error":{"code":-32000,"message":"no"}}`, m.ID)
			}
			return true
		}
		r.edit(func(u *raftfsm.Upstream) { u.Grant = raftfsm.GrantClientCredentials })
		r.useCredentials(renewingCredentials{r, func() {}})
	}
}

func hasOtherToken(r *rig, opener uint64, _ serverMessage) bool { return opener != r.generation.Load() }

func TestSessionThatIsRefusedWithARefreshedTokenIsReplaced(t *testing.T) {
	for _, status := range []int{http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound} {
		inEachKindOfSession(t, refusingWith(status, false, hasOtherToken), func(t *testing.T, _ *server, c caller) {
			for range 2 {
				old := c.upstreamSession()
				want := c.generation.Add(1)
				if now := c.upstreamSession(); now == old || c.generation.Load() != want {
					t.Errorf("status %d: session %s and token %d, want a new session and token %d", status, now, c.generation.Load(), want)
				}
			}
		})
	}
}

func TestStreamThatIsRefusedWithARefreshedTokenGetsANewSession(t *testing.T) {
	inEachKindOfSession(t, refusingWith(http.StatusForbidden, false, hasOtherToken), func(t *testing.T, s *server, c caller) {
		old := c.upstreamSession()
		c.generation.Add(1)
		s.breakStreams()
		time.Sleep(5 * time.Second)
		c.listen().read()
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, stream := range s.streams {
			if stream.ctx.Err() == nil && stream.about > old {
				return
			}
		}
		t.Errorf("the server has no stream in a later session than %s", old)
	})
}

func TestCallIsNotRepeatedIfTheRefusalOfItsSessionAnswersIt(t *testing.T) {
	inEachKindOfSession(t, refusingWith(http.StatusForbidden, true, hasOtherToken), func(t *testing.T, s *server, c caller) {
		old := c.upstreamSession()
		c.generation.Add(1)
		c.call("t").wants(`"error"`)
		if now := c.upstreamSession(); now == old || s.count("tools/call") != 3 {
			t.Errorf("session %s after %d calls, want a new one after 3", now, s.count("tools/call"))
		}
	})
}

func TestSessionOutlastsARefusedTokenAndAForbiddenTool(t *testing.T) {
	for _, prepare := range []func(*rig, *server){
		refusingWith(http.StatusUnauthorized, false, func(r *rig, _ uint64, _ serverMessage) bool { return r.generation.Load() == 1 }),
		refusingWith(http.StatusUnauthorized, false, func(r *rig, _ uint64, m serverMessage) bool {
			return r.generation.Load() == 1 && m.Method != "initialize"
		}),
		refusingWith(http.StatusForbidden, false, func(_ *rig, _ uint64, m serverMessage) bool {
			return strings.Contains(string(m.Params), "forbidden")
		}),
	} {
		inEachKindOfSession(t, prepare, func(t *testing.T, _ *server, c caller) {
			old := c.upstreamSession()
			c.generation.Add(1)
			c.call("forbidden").read()
			if now := c.upstreamSession(); now != old {
				t.Errorf("the call ran in session %s, want %s", now, old)
			}
		})
	}
}
