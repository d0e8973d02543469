package gateway

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// total returns the number of HTTP requests that the server has received.
func (s *server) total() (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, count := range s.requests {
		n += count
	}
	return n
}

func (r *rig) recordCount() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.records)
}

// lastingAgent declares an agent and returns its client at /mcp, with a token that does not expire during the test.
func (r *rig) lastingAgent(name string) caller {
	c := r.agent(name, "")
	token, hash, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		r.t.Fatal(err)
	}
	c.token, c.tokenID = token.ExposeString(), rand.Text()
	expires := time.Now().Add(24 * time.Hour).UnixMilli()
	r.apply(&raftfsm.PutGatewayToken{Token: raftfsm.GatewayToken{ID: c.tokenID, Agent: name, Hash: hash, ExpireTime: expires}})
	return c
}

// idleClients connects n agents to /mcp. Each opens a session and a notification stream, and lists the tools once.
// It returns their streams.
func (r *rig) idleClients(n int) (streams []*received) {
	for i := range n {
		c := r.lastingAgent(fmt.Sprint("Idle", i)).initialize()
		streams = append(streams, c.listen())
		c.ask("tools/list", "")
	}
	time.Sleep(2 * relistenDelay)
	for _, stream := range streams {
		stream.read()
	}
	return streams
}

func eachEra(t *testing.T, test func(t *testing.T, r *rig, modern bool)) {
	for name, modern := range map[string]bool{"modern upstream": true, "legacy upstream": false} {
		t.Run(name, func(t *testing.T) { withRig(t, func(t *testing.T, r *rig) { test(t, r, modern) }) })
	}
}

// behindProxy returns a server whose proxy answers with status 502 while isFailing is set.
func behindProxy(modern bool, isFailing *atomic.Bool) *server {
	return &server{modern: modern, intercept: func(w http.ResponseWriter, _ *http.Request, _ serverMessage) bool {
		fails := isFailing.Load()
		if fails {
			w.WriteHeader(http.StatusBadGateway)
		}
		return fails
	}}
}

func TestSlowToolListForOneTenantDoesNotShortenAnotherTenantsTimeout(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", newListServer(true, func(r *http.Request, _ int32) string {
			_ = retry.Sleep(r.Context(), map[string]time.Duration{"large": time.Minute, "small": 900 * time.Millisecond}[r.Header.Get("X-Tenant")])
			return tool("t")
		}))
		r.edit(func(u *raftfsm.Upstream) { u.PassHeaders = []string{"X-Tenant"} })
		first, colleague, other := r.agent("A", ""), r.agent("B", ""), r.agent("C", "")
		first.tenant = "large"
		colleague.tenant = "large"
		other.tenant = "small"
		first.ask("tools/list", "")
		time.Sleep(6 * time.Second)
		colleague.ask("tools/list", "").wants("did not respond in time")
		other.ask("tools/list", "").wants("u__t")
	})
}

func TestIdleClientsShareRetriesToAFailingUpstream_Long(t *testing.T) {
	t.Parallel()
	for _, when := range []string{"before they connect", "while they listen"} {
		t.Run("the upstream fails "+when, func(t *testing.T) {
			eachEra(t, func(t *testing.T, r *rig, modern bool) {
				var isFailing atomic.Bool
				isFailing.Store(when == "before they connect")
				s := r.upstream("u", behindProxy(modern, &isFailing))
				streams := r.idleClients(30)
				wasMissing := isFailing.Swap(true)
				s.restart()
				time.Sleep(time.Minute)
				requests, records := s.total(), r.recordCount()
				time.Sleep(5 * time.Minute)
				if requests, records = s.total()-requests, r.recordCount()-records; requests == 0 || requests > 50 || records > 50 {
					t.Errorf("30 clients caused %d requests and %d audit records in 5 minutes, want 1 to 50 of each", requests, records)
				}

				isFailing.Store(false)
				r.agent("Newcomer", "").ask("tools/list", "").wants("u__t")
				if !wasMissing {
					time.Sleep(time.Minute)
				}
				for _, stream := range streams {
					stream.wants(map[bool]string{false: "!"}[wasMissing] + "tools/list_changed")
				}
				if time.Sleep(time.Minute); s.openStreams() == 0 {
					t.Error("the upstream has no stream after its return, want the clients to listen again")
				}
			})
		})
	}
}

func TestGatewayBacksOffIfAToolListFailsForOnlyOneClient(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		var refused atomic.Int32
		r.upstream("u", newListServer(false, func(r *http.Request, _ int32) string {
			// Refuse lists only in upstream session 2, which belongs to agent A. Session 1 is the gateway's shared session, and keeps working.
			if r.Header.Get("Mcp-Session-Id") == "2" {
				refused.Add(1)
				return ""
			}
			return tool("t")
		}))
		c := r.lastingAgent("A").initialize()
		c.call("t").wants("session 2:")
		c.listen()
		c.ask("tools/list", "").wants("sallyport/unavailable")
		other := r.agent("B", "")
		for range 120 {
			other.ask("tools/list", "").wants("u__t")
		}
		if got := refused.Load(); got < 2 || got > 15 {
			t.Errorf("the failing list was requested %d times during 120 successes, want 2 to 15", got)
		}
	})
}

func TestPolicyChangeIsEvaluatedWithoutContactingTheUpstream_Long(t *testing.T) {
	t.Parallel()
	for _, region := range []string{"this region", "another region"} {
		t.Run(region, func(t *testing.T) {
			eachEra(t, func(t *testing.T, r *rig, modern bool) {
				s := r.upstream("u", newListServer(modern, func(*http.Request, int32) string {
					return tool("write") + "," + tool("read", `"annotations":{"readOnlyHint":true}`) + "," + tool("secret")
				}))
				if region == "another region" {
					r.moveToAnotherRegion()
				}
				r.policy("secret", `forbid (principal, action, resource == Tool::"u/secret");`)
				streams := r.idleClients(2)
				before := s.count("tools/list")
				// Let the cached tool lists expire, to show that the gateway does not need them to evaluate a policy change.
				time.Sleep(2 * time.Hour)
				for _, step := range []struct {
					change        raftfsm.Command
					first, second string
				}{
					{putPolicy("other", `forbid (principal == Agent::"Other", action, resource);`), "!", "!"},
					{putPolicy("other", `forbid (principal, action, resource == Tool::"u/absent");`), "!", "!"},
					{&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "Other"}}, "!", "!"},
					{&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
						Name: "r", Agents: []string{"Other"}, Fields: []string{"$.x"}, Action: raftfsm.RedactionMask,
					}}, "!", "!"},
					{putPolicy("secret", `forbid (principal == Agent::"Idle1", action, resource == Tool::"u/secret");`), "", "!"},
					{putPolicy("writes", `forbid (principal == Agent::"Idle1", action, resource is Tool) unless { context.readOnly };`), "!", ""},
					{putPolicy("writes", `forbid (principal == Agent::"Idle1", action, resource == Tool::"u/write");`), "!", "!"},
					{putPolicy("writes", `forbid (principal == Agent::"Other", action, resource);`), "!", ""},
				} {
					r.apply(step.change)
					streams[0].wants(step.first + "list_changed")
					streams[1].wants(step.second + "list_changed")
				}
				if got := s.count("tools/list") - before; got != 0 {
					t.Errorf("the changes caused %d list requests, want none", got)
				}
			})
		})
	}
}

func putPolicy(name, cedar string) raftfsm.Command {
	return &raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: name, Cedar: cedar}}
}

func TestToolSearchKeepsItsCachedListsUntilAPolicyChangeAffectsThem(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s := r.upstream("u", newListServer(true, func(*http.Request, int32) string { return tool("get_open") + "," + tool("get_secret") }))
		r.policy("secret", `forbid (principal, action, resource == Tool::"u/get_secret");`)
		c := r.agent("A", "").searching()
		c.find("get").wants("get_open", "!get_secret")
		r.policy("other", `forbid (principal == Agent::"B", action, resource);`)
		if c.find("get").wants("get_open", "!get_secret"); s.count("tools/list") != 1 {
			t.Errorf("the upstream listed %d times, want once", s.count("tools/list"))
		}
		r.policy("secret", `forbid (principal, action, resource == Tool::"u/get_open");`)
		c.find("get").wants("get_secret", "!get_open")
	})
}

func TestInternalPolicyVerdictsAreNotSentToClients(t *testing.T) {
	eachWay(t, func(_ *testing.T, s *server, c caller) {
		s.pages = map[string]string{"": `"tools":[` + tool("t") + "," + tool("secret") + `]`}
		c.policy("secret", `forbid (principal, action, resource == Tool::"u/secret");`)
		c.prepare = func(r *http.Request) { r.Header.Set(pipeline.HeaderEra, "modern") }
		c.ask("tools/list", "").wants("inputSchema", "!secret", "!verdicts")
	})
}

func TestResourcesForbiddenToTheCallerAreNotSentToTheForwardingNode(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s := r.upstream("u", &server{modern: true})
		s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			if m.Method == "resources/list" {
				s.reply(w, m, `"resources":[{"name":"a","uri":"x://open"},{"name":"b","uri":"x://secret"}]`)
			}
			return m.Method == "resources/list"
		}
		r.moveToAnotherRegion()
		r.policy("secret", `forbid (principal, action, resource == Resource::"u/x://secret");`)
		far, crossed := r.peer, &received{t: t}
		r.peer = func(request *http.Request) (*http.Response, error) {
			resp, err := far(request)
			resp.Body = io.NopCloser(io.TeeReader(resp.Body, crossed))
			return resp, err
		}
		r.agent("A", "").ask("resources/list", "").wants("x://open")
		crossed.wants("x://open", "!secret")
	})
}

func TestAnnouncedChangeReachesOnlyClientsWhoseListDiffers(t *testing.T) {
	eachEra(t, func(_ *testing.T, r *rig, modern bool) {
		var hasGrown atomic.Bool
		s := r.upstream("u", newListServer(modern, func(*http.Request, int32) string {
			return tool("t") + map[bool]string{true: "," + tool("new")}[hasGrown.Load()]
		}))
		r.policy("no", `forbid (principal == Agent::"Idle1", action, resource == Tool::"u/new");`)
		streams := r.idleClients(2)
		s.send("", toolsChanged)
		streams[0].wants("!list_changed")
		hasGrown.Store(true)
		s.send("", toolsChanged)
		streams[0].wants("tools/list_changed")
		streams[1].wants("!list_changed")
	})
}

func TestEveryStatelessClientIsNotifiedOfAListChange(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		var hasGrown atomic.Bool
		s := r.upstream("u", newListServer(true, func(*http.Request, int32) string {
			return tool("t") + map[bool]string{true: "," + tool("new")}[hasGrown.Load()]
		}))
		first := r.agent("A", "")
		stream := first.listen()
		first.ask("tools/list", "").wants("u__t")
		hasGrown.Store(true)
		first.ask("tools/list", "").wants("u__new") // as another client with the same token would
		s.send("", toolsChanged)
		stream.wants("tools/list_changed")
	})
}

func TestUpstreamThatAnnouncesAChangeWithEachListCausesNoLoop(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		var s *server
		s = r.upstream("u", newListServer(true, func(*http.Request, int32) string {
			s.send("", toolsChanged)
			return tool("t")
		}))
		stream := r.idleClients(1)[0]
		time.Sleep(10 * time.Minute)
		if got := strings.Count(stream.read(), "list_changed"); got > 0 || s.count("tools/list") > 30 {
			t.Errorf("got %d notifications and %d lists in 10 minutes, want none and at most 30", got, s.count("tools/list"))
		}
	})
}
