package server

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The test opens every kind of long-running request, and then takes the caller's access away, in a different way in each subtest.
func TestLosingAccessCancelsOpenRequests_Long(t *testing.T) {
	t.Parallel()
	both := func(f *fixture, change func(u raftfsm.Upstream)) {
		for _, name := range []string{"new", "old"} {
			u, _ := f.cluster.Read().Upstream(name)
			change(*u)
		}
	}
	ways := map[string]struct {
		end      func(f *fixture)
		endsCall bool
	}{
		"credentials revoked": {func(f *fixture) {
			f.revoke(raftfsm.RevokeCredential, "new:gateway")
			f.revoke(raftfsm.RevokeCredential, "old:gateway")
		}, true},
		"last policy deleted": {func(f *fixture) { f.apply(&raftfsm.DeletePolicy{Name: "all"}) }, false},
		"role taken away":     {func(f *fixture) { f.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A"}}) }, false},
		"forbidden": {func(f *fixture) {
			f.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "no", Cedar: `forbid (principal, action, resource);`}})
		}, false},
		"upstreams deleted": {func(f *fixture) {
			both(f, func(u raftfsm.Upstream) { f.apply(&raftfsm.DeleteUpstream{Name: u.Name}) })
		}, false},
		"upstreams moved": {func(f *fixture) {
			both(f, func(u raftfsm.Upstream) {
				u.URL += "/elsewhere"
				f.apply(&raftfsm.PutUpstream{Upstream: u})
			})
		}, false},
	}
	for name, way := range ways {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := launch(t)
			modern, legacy := newStreamingUpstream(t, onlyModernEra), newStreamingUpstream(t, onlyLegacyEra)
			f.putStaticUpstream("new", modern.URL, "X-Api-Key", "k")
			f.putStaticUpstream("old", legacy.URL, "X-Api-Key", "k")
			rt := f.protocols()["HTTP/2.0"]
			open := map[string]*stream{}
			for what, r := range f.openStreamRequests(rt, f.token) {
				open[what] = f.stream(rt, r)
				assertThat(t, "the first event of "+what, open[what].next() == note)
			}
			const filter = `"notifications":{"toolsListChanged":true}`
			all := f.stream(rt, toAggregateEndpoint(f.message("", "9", "subscriptions/listen", filter)))
			assertThat(t, "the aggregate stream to be acknowledged", strings.Contains(all.next(), "acknowledged"))

			way.end(f)
			call := open["tools/call"]
			delete(open, "tools/call")
			for what, s := range open {
				if last := strings.Join(s.rest(), ""); what != "GET" && decode(t, last).Error.Code == 0 {
					t.Errorf("%s ended with %s, want a JSON-RPC error", what, last)
				}
			}
			// The upstream has three open requests, which may close in any order: the tool call, the client's subscription, and the gateway's own
			// subscription on behalf of /mcp.
			gone := map[string]int{}
			for range 2 {
				gone[modern.cancelled(t)]++
			}
			if way.endsCall {
				gone[modern.cancelled(t)]++
				last := strings.Join(call.rest(), "")
				assertThat(t, "an error for the call that used the credential", decode(t, last).Error.Code != 0, last)
			} else {
				close(modern.finish)
				last := strings.Join(call.rest(), "")
				assertThat(t, "a result for the call that was already permitted", strings.Contains(last, `"result"`), last)
			}
			assertThat(t, "both subscriptions/listen at the upstream to be cancelled", gone["subscriptions/listen"] == 2, gone)
			_ = all.resp.Body.Close()
		})
	}
}

func TestSubscriptionEndsWhenATimeBasedPolicyExpires_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	f.upstream("new", newStreamingUpstream(t, onlyModernEra).URL)
	until := time.Now().Add(2 * time.Second).UTC().Format("2006-01-02T15:04:05.000Z")
	cedar := `permit (principal, action, resource) when { context.time < datetime("` + until + `") };`
	f.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "all", Cedar: cedar}})
	const filter = `"notifications":{"resourceSubscriptions":["test://r"]}`
	s := f.stream(f.protocols()["HTTP/2.0"], f.message("new", "1", "subscriptions/listen", filter))
	assertThat(t, "the stream's first event", s.next() == note)
	last := strings.Join(s.rest(), "")
	assertThat(t, "the stream to end with \"no policy permits\"", strings.Contains(last, "no policy permits"), last)
}

func TestDeletingASessionEndsOnlyItsStreams(t *testing.T) {
	t.Parallel()
	f := launch(t)
	legacy, modern := newStreamingUpstream(t, onlyLegacyEra), newStreamingUpstream(t, onlyModernEra)
	f.upstream("old", legacy.URL)
	f.upstream("new", modern.URL)
	rt := f.protocols()["HTTP/3.0"]
	for _, upstream := range []string{"old", "new"} {
		var sessions []string
		var streams []*stream
		for range 2 {
			session := f.openSession(rt, upstream)
			sessions = append(sessions, session)
			streams = append(
				streams, f.stream(rt, f.request(http.MethodGet, upstream, "", "Accept", "text/event-stream", "Mcp-Session-Id", session)),
			)
		}
		assertThat(t, "the second session's stream of "+upstream+" to get its first event", streams[1].next() == note)
		resp, _ := f.do(rt, f.request(http.MethodDelete, upstream, "", "Mcp-Session-Id", sessions[0]))
		assertThat(t, "status 204 for deleting the session of "+upstream, resp.StatusCode == http.StatusNoContent, resp.StatusCode)
		streams[0].rest()
		select {
		case line, ok := <-streams[1].lines:
			t.Errorf("%s: another session's stream received %q (open = %v), want it undisturbed", upstream, line, ok)
		default:
		}
		_ = streams[1].resp.Body.Close()
	}
}

func TestDeletingASessionAtTheAggregateEndpointClosesItsStream(t *testing.T) {
	t.Parallel()
	f := launch(t)
	f.upstream("new", newStreamingUpstream(t, onlyModernEra).URL)
	rt := f.protocols()["HTTP/2.0"]
	params := `{"protocolVersion":"2025-11-25","capabilities":{},"clientInfo":{"name":"t","version":"1"}}`
	resp, body := f.do(rt, toAggregateEndpoint(f.legacy("", "", "0", "initialize", params)))
	session := resp.Header.Get("Mcp-Session-Id")
	assertThat(t, "a session from initialize", session != "", body)
	s := f.stream(rt, toAggregateEndpoint(f.request(http.MethodGet, "", "", "Accept", "text/event-stream", "Mcp-Session-Id", session)))
	resp, _ = f.do(rt, toAggregateEndpoint(f.request(http.MethodDelete, "", "", "Mcp-Session-Id", session)))
	assertThat(t, "status 204 for deleting the session", resp.StatusCode == http.StatusNoContent, resp.StatusCode)
	s.rest()
}

func TestSessionsAndCachedListsAreNotReusedAfterAnAgentOrCredentialIsReplaced(t *testing.T) {
	t.Parallel()
	const user = "corp#ann"
	ways := map[string]func(f *fixture){
		"agent made again": func(f *fixture) {
			f.apply(&raftfsm.DeleteAgent{Name: "A", RevocationID: rand.Text()})
			f.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A", Roles: []string{"r"}}})
		},
		"credential revoked": func(f *fixture) {
			f.revoke(raftfsm.RevokeCredential, raftfsm.CredentialID("old", raftfsm.UserSubject(user)))
			f.revoke(raftfsm.RevokeCredential, raftfsm.CredentialID("new", raftfsm.UserSubject(user)))
			f.enter(user)
		},
		"another account": func(f *fixture) { f.enter(user) },
	}
	for name, end := range ways {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := launch(t)
			f.apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://127.0.0.1:1"}})
			f.apply(&raftfsm.PutUser{User: raftfsm.User{ID: user, IdP: "corp", Subject: "ann"}})
			var sessions atomic.Int32
			legacy := newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
				if s.Method == "initialize" {
					w.Header().Set("Mcp-Session-Id", fmt.Sprint("session-", sessions.Add(1)))
					reply(w, s, `{"protocolVersion":"2025-11-25","capabilities":{},"serverInfo":{"name":"u","version":"1"}}`)
					return
				}
				serveSuccess(w, s)
			})
			modern := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
				reply(w, s, `{"resultType":"complete","ttlMs":60000,"cacheScope":"private","resources":[{"uri":"test://r","name":"x"}]}`)
			})
			for name, url := range map[string]string{"old": legacy.URL, "new": modern.URL} {
				f.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
					Name: name, URL: url, Grant: raftfsm.GrantStatic, Header: "X-Key", EachUser: true,
				}})
			}
			f.enter(user)
			use := func() {
				t.Helper()
				_, token := f.issueFor("A", user)
				rt := f.protocols()["HTTP/2.0"]
				for range 2 {
					resp, body := f.do(rt, f.modern("old", "1", "t", "{}", "Authorization", "Bearer "+token))
					assertThat(t, "200 and \"done\" for a call", resp.StatusCode == http.StatusOK && strings.Contains(body, "done"), body)
					resp, body = f.do(rt, f.message("new", "1", "resources/list", "", "Authorization", "Bearer "+token))
					assertThat(t, "200 and test://r in the list", resp.StatusCode == http.StatusOK && strings.Contains(body, "test://r"), body)
				}
			}
			use()
			assertThat(t, "1 session and 1 list request before the replacement", sessions.Load() == 1 && len(modern.got("resources/list")) == 1)
			end(f)
			use()
			assertThat(t, "2 sessions after the replacement", sessions.Load() == 2, sessions.Load())
			if lists := len(modern.got("resources/list")); name != "agent made again" {
				assertThat(t, "2 list requests after the replacement", lists == 2, lists)
			}
		})
	}
}

// enter stores a new personal API key of a user for each of the upstreams "old" and "new".
func (f *fixture) enter(user string) {
	f.t.Helper()
	for _, name := range []string{"old", "new"} {
		u, _ := f.cluster.Read().Upstream(name)
		generation := uint64(1)
		if held, ok := f.cluster.Read().Credential(raftfsm.CredentialID(name, raftfsm.UserSubject(user))); ok {
			generation = held.Generation + 1
		}
		f.keyOf(generation, name, user, fmt.Sprint("key-", generation), u.ModifyIndex)
	}
}
