package login

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestSessionsExpireWhenIdleOrOld(t *testing.T) {
	for name, test := range map[string]struct {
		steps []time.Duration // the time that passes before each request
		alive bool
	}{
		"used a little before it ends": {[]time.Duration{idleLifetime - time.Minute}, true},
		"not used":                     {[]time.Duration{idleLifetime + time.Minute}, false},
		"used twice":                   {[]time.Duration{7 * time.Hour, 7 * time.Hour}, true},
		"used, then not":               {[]time.Duration{7 * time.Hour, 8 * time.Hour}, false},
		"used all day":                 {[]time.Duration{7 * time.Hour, 7 * time.Hour, 7 * time.Hour, 3 * time.Hour}, false},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.signIn(f.browser)
			var err error
			for _, step := range test.steps {
				f.clock.Add(int64(step))
				_, _, err = f.lookUpSession(f.browser)
			}
			if alive := err == nil; alive != test.alive || (!alive && !errors.Is(err, ErrNoSession)) {
				t.Errorf("session lookup = %v, want alive = %v and otherwise ErrNoSession", err, test.alive)
			}
		})
	}
}

func TestBrowserSessionIsRenewedAtMostOncePerInterval(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser)
	before := f.state.Applied()
	for range 10 {
		if _, _, err := f.lookUpSession(f.browser); err != nil {
			t.Fatal(err)
		}
	}
	if f.state.Applied() != before {
		t.Error("a new session was extended, want no write")
	}
	f.clock.Add(int64(extendInterval + time.Second))
	for range 10 {
		if _, _, err := f.lookUpSession(f.browser); err != nil {
			t.Fatal(err)
		}
	}
	if n := f.state.Applied() - before; n != 1 {
		t.Errorf("%d writes, want 1", n)
	}
	f.clock.Add(int64(extendInterval + time.Second))
	f.store = broken{f.state}
	if _, _, err := f.lookUpSession(f.browser); err != nil {
		t.Errorf("a session whose extension failed got %v, want it to stay valid", err)
	}
}

// ending is a store that deletes a session just before the session is extended.
type ending struct{ *statetest.State }

// Apply implements Store.
func (e ending) Apply(ctx context.Context, c raftfsm.Command) (raftfsm.Result, error) {
	if touch, ok := c.(*raftfsm.TouchSession); ok {
		e.Must(&raftfsm.EndSession{ID: touch.ID})
	}
	return e.State.Apply(ctx, c)
}

func TestBrowserSessionIsRefusedIfItIsDeletedWhileBeingRenewed(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser)
	f.clock.Add(int64(extendInterval + time.Second))
	f.store = ending{f.state}
	if _, _, err := f.lookUpSession(f.browser); !errors.Is(err, ErrNoSession) {
		t.Errorf("session lookup = %v, want ErrNoSession", err)
	}
}

func TestInvalidSessionCookiesAreRefused(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser)
	good := f.cookie(f.browser, sessionCookie)
	for name, value := range map[string]string{
		"none": "", "another": randomText(), "cut": good[1:], "its hash": stateID(good), "odd": "****",
	} {
		t.Run(name, func(t *testing.T) {
			r := f.request(f.newBrowser())
			if value != "" {
				r.AddCookie(&http.Cookie{Name: sessionCookie, Value: value})
			}
			if _, _, err := f.Session(t.Context(), r); !errors.Is(err, ErrNoSession) {
				t.Errorf("session lookup = %v, want ErrNoSession", err)
			}
		})
	}
}

func TestCSRFTokensDifferBetweenSessions(t *testing.T) {
	f := newFixture(t)
	other := f.newBrowser()
	f.signIn(f.browser)
	f.signIn(other)
	mine, theirs := f.FormToken(f.request(f.browser)), f.FormToken(f.request(other))
	if mine == "" || mine == theirs || mine != f.FormToken(f.request(f.browser)) || mine == f.cookie(f.browser, sessionCookie) {
		t.Errorf("form tokens = %q and %q, want them stable, distinct, non-empty and unlike the cookie", mine, theirs)
	}
	if token := f.FormToken(f.request(f.newBrowser())); token != "" {
		t.Errorf("form token %q without a session, want none", token)
	}
}

func TestSignOutAppliesAtTheGatewayAndTheProvider(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser)
	s, _, err := f.lookUpSession(f.browser)
	if err != nil {
		t.Fatal(err)
	}
	elsewhere, cookie, err := f.End(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	if cookie.Name != sessionCookie || cookie.MaxAge >= 0 || cookie.Value != "" || !cookie.Secure {
		t.Errorf("cookie = %s, want a secure deletion of the session cookie", cookie)
	}
	if _, _, err := f.lookUpSession(f.browser); !errors.Is(err, ErrNoSession) {
		t.Errorf("session lookup after End = %v, want ErrNoSession", err)
	}
	if _, ok := f.state.Read().Secret(raftfsm.SessionSecret(s.ID)); ok {
		t.Error("the ID token outlived its session")
	}
	var got url.Values
	f.provider.Behave(oauthtest.Behaviour{Logout: func(v url.Values) { got = v }})
	resp := f.get(f.browser, elsewhere)
	if back := resp.Request.URL.String(); back != f.gateway.URL+"/logout" {
		t.Errorf("the provider redirected to %s, want the gateway's /logout", back)
	}
	if got.Get("client_id") != oauthtest.ClientID || len(got.Get("id_token_hint")) < 100 {
		t.Errorf("logout parameters = %v, want the client id and an id_token_hint", got)
	}
	if _, _, err := f.End(t.Context(), s); err != nil {
		t.Errorf("ending the session again got %v, want no error", err)
	}
}

func TestSignOutWorksWithoutALogoutEndpoint(t *testing.T) {
	f := newFixture(t)
	f.provider.Behave(oauthtest.Behaviour{Metadata: func(m map[string]any) { delete(m, "end_session_endpoint") }})
	f.signIn(f.browser)
	s, _, err := f.lookUpSession(f.browser)
	if err != nil {
		t.Fatal(err)
	}
	if elsewhere, _, err := f.End(t.Context(), s); err != nil || elsewhere != "" {
		t.Errorf("End = %q, %v, want no redirect and no error", elsewhere, err)
	}
}

func TestSignOutReportsAFailedWrite(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser)
	s, _, err := f.lookUpSession(f.browser)
	if err != nil {
		t.Fatal(err)
	}
	f.store = broken{f.state}
	if _, _, err := f.End(t.Context(), s); err == nil {
		t.Error("End succeeded although the write failed, want an error")
	}
}

// Two browser tabs start to connect an upstream account at the same time. Both must get the same cookie, or the second would overwrite the
// first and break its OAuth callback.
func TestConcurrentBrowserTabsGetTheSameOAuthFlowCookie(t *testing.T) {
	f := newFixture(t)
	ask := func(session string) [32]byte {
		r := httptest.NewRequest(http.MethodPost, "/connect/crm", nil)
		if session != "" {
			r.AddCookie(&http.Cookie{Name: sessionCookie, Value: session})
		}
		return f.BindBrowser(httptest.NewRecorder(), r)
	}
	session := randomText()
	if first, second := ask(session), ask(session); first != second {
		t.Error("two tabs of one browser got different flow cookies")
	}
	if first, second := ask(""), ask(""); first == second || first == ask(randomText()) {
		t.Error("two browsers got the same flow cookie")
	}
}

func TestSessionIsRefusedOnceTheUsersEmailMatchesADeactivatedAccount(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser)
	f.state.Must(&raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: "ac", IdP: "corp", UserName: "left@corp"}})
	f.state.Must(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#alice", IdP: "corp", Subject: "alice", Email: "left@corp"}})
	if _, _, err := f.lookUpSession(f.browser); !errors.Is(err, ErrNoSession) {
		t.Errorf("a user whose new address is that of an inactive account got %v, want ErrNoSession", err)
	}
}
