package server

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestRevocationEndsOpenStreams(t *testing.T) {
	t.Parallel()
	f := launch(t)
	modern, legacy := newStreamingUpstream(t, onlyModernEra), newStreamingUpstream(t, onlyLegacyEra)
	legacy.gone = modern.gone
	f.putStaticUpstream("new", modern.URL, "X-Api-Key", "k")
	f.putStaticUpstream("old", legacy.URL, "X-Api-Key", "k")
	for proto, rt := range f.protocols() {
		for _, kind := range []raftfsm.SubjectKind{raftfsm.RevokeToken, raftfsm.RevokeAgent} {
			t.Run(fmt.Sprintf("%s of %s", proto, kind), func(t *testing.T) {
				agent := "Temporary" + strings.NewReplacer("/", "-", ".", "-").Replace(proto)
				f.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: agent, Roles: []string{"r"}}})
				id, token := f.issue(agent)
				subject := map[raftfsm.SubjectKind]string{raftfsm.RevokeToken: id, raftfsm.RevokeAgent: agent}[kind]
				open := map[string]*stream{}
				for what, r := range f.openStreamRequests(rt, token) {
					open[what] = f.stream(rt, r)
					if got := open[what].next(); got != note {
						t.Fatalf("%s: got %s, want %s", what, got, note)
					}
				}
				other := f.stream(rt, f.modern("new", "9", "slow", "{}"))
				assertThat(t, "another agent's stream to continue", other.next() == note)

				f.revoke(kind, subject)
				for what, s := range open {
					last := strings.Join(s.rest(), "")
					if what == "GET" {
						assertThat(t, "the GET stream to end with a log message that says \"revoked\"",
							strings.Contains(last, "notifications/message") && strings.Contains(last, "revoked"), last)
					} else if a := decode(t, last); a.Error.Code != 1001 || !strings.Contains(a.text(), "revoked") {
						t.Errorf("%s ended with %s, want error 1001 that says \"revoked\"", what, last)
					}
				}
				resp, body := f.do(rt, f.modern("new", "1", "t", "{}", "Authorization", "Bearer "+token))
				assertResponse(t, resp, body, http.StatusUnauthorized, 0, "revoked")
				assertThat(t, "the challenge invalid_token", resp.Header.Get("WWW-Authenticate") == `Bearer error="invalid_token"`, resp.Header)
				select {
				case line, ok := <-other.lines:
					t.Errorf("another agent's stream received %q (open = %v), want it undisturbed", line, ok)
				default:
				}
				_ = other.resp.Body.Close()
				for range len(open) + 1 {
					modern.cancelled(t)
				}
			})
		}
	}
}

func TestTokenExpiryClosesStreamsButLetsRunningCallsFinish(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newStreamingUpstream(t, onlyModernEra)
	f.upstream("new", u.URL)
	id, token := f.issue("A")
	f.token = token
	rt := f.protocols()["HTTP/3.0"]
	call := f.stream(rt, f.modern("new", "1", "slow", "{}"))
	s := f.stream(rt, f.message("new", "2", "subscriptions/listen", `"notifications":{"resourceSubscriptions":["test://r"]}`))
	assertThat(t, "the first events", call.next() == note && s.next() == note)

	// The token gets its expiry only after the streams are open, so that it cannot expire too early on a slow machine.
	expires := time.Now().Add(time.Second)
	f.apply(&raftfsm.RotateGatewayToken{Time: time.Now().UnixMilli(), Old: id, EndTime: expires.UnixMilli(), ID: "next", Hash: [32]byte{1}})
	a := decode(t, strings.Join(s.rest(), ""))
	assertThat(t, "the stream to end with error 1001 \"expired\"", a.Error.Code == 1001 && strings.Contains(a.text(), "expired"), a)
	assertThat(t, "the stream to last until the token expires", !time.Now().Before(expires.Add(-time.Millisecond)))
	assertThat(t, "the upstream's stream to be cancelled", u.cancelled(t) == "subscriptions/listen")
	resp, body := f.do(rt, f.modern("new", "3", "t", "{}"))
	assertResponse(t, resp, body, http.StatusUnauthorized, 0, "sallyport token issue")

	close(u.finish)
	last := strings.Join(call.rest(), "")
	assertThat(t, "the running call's result", strings.Contains(last, done), last)
}

func TestRevocationEndsACallBeforeItsFirstResponseByte(t *testing.T) {
	t.Parallel()
	f := launch(t)
	thinking := make(chan struct{}, 1)
	gone := make(chan struct{}, 1)
	u := newScriptedUpstream(t, onlyModernEra, func(_ http.ResponseWriter, s *upstreamRequest) {
		thinking <- struct{}{}
		<-s.Context().Done()
		gone <- struct{}{}
	})
	f.upstream("u", u.URL)
	for proto, rt := range f.protocols() {
		id, token := f.issue("A")
		go func() {
			<-thinking
			_, _ = f.cluster.Apply(context.Background(), &raftfsm.Revoke{Revocation: raftfsm.Revocation{
				ID: rand.Text(), Kind: raftfsm.RevokeToken, Subject: id,
			}})
		}()
		resp, body := f.do(rt, f.modern("u", "1", "t", "{}", "Authorization", "Bearer "+token))
		assertResponse(t, resp, body, http.StatusOK, 1001, "revoked: ask an operator of this gateway for access; the call may have run")
		select {
		case <-gone:
		case <-time.After(waitTimeout):
			t.Fatalf("%s: the upstream's call was not cancelled", proto)
		}
	}
}

func TestShutdownDrainsCalls_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	modern, legacy := newStreamingUpstream(t, onlyModernEra), newStreamingUpstream(t, onlyLegacyEra)
	f.upstream("new", modern.URL)
	f.upstream("old", legacy.URL)
	for proto, rt := range f.protocols() {
		t.Run(proto, func(t *testing.T) {
			open := map[string]*stream{}
			for what, r := range f.openStreamRequests(rt, f.token) {
				open[what] = f.stream(rt, r)
				assertThat(t, "the first event of "+what, open[what].next() == note)
			}
			stopped := make(chan error, 1)
			go func() {
				ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
				defer cancel()
				stopped <- f.Shutdown(ctx)
			}()
			assertThat(t, "the GET stream to end without further events", len(open["GET"].rest()) == 0)
			last := strings.Join(open["subscriptions/listen"].rest(), "")
			if a := decode(t, last); string(a.ID) != "8" || !strings.Contains(string(a.Result), `"complete"`) || a.Error.Code != 0 {
				t.Errorf("subscriptions/listen ended with %s, want a \"complete\" result", last)
			}
			close(modern.finish)
			last = strings.Join(open["tools/call"].rest(), "")
			if a := decode(t, last); string(a.ID) != "7" || !strings.Contains(string(a.Result), "done") {
				t.Errorf("the slow call returned %s, want \"done\"", last)
			}
			if err := <-stopped; err != nil {
				t.Errorf("shutdown: %v", err)
			}
			modern.finish = make(chan struct{})
			f.restart()
		})
	}
}
