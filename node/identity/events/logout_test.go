package events

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// logoutClaims returns the claims of a standard logout token.
func (f *fixture) logoutClaims() map[string]any {
	return map[string]any{
		"iss": f.provider.Issuer(), "sub": "alice", "sid": "s1", "aud": oauthtest.ClientID, "iat": f.clock.Load(), "exp": f.clock.Load() + 120,
		"jti":    "j1",
		"events": map[string]any{logoutEvent: map[string]any{}},
	}
}

func (f *fixture) logout(node *Server, raw string) *httptest.ResponseRecorder {
	f.t.Helper()
	return f.post(node.Logout, "application/x-www-form-urlencoded", "", url.Values{"logout_token": {raw}}.Encode())
}

// signIn signs a user in from the given session at the identity provider, and authorizes a client for that user.
func (f *fixture) signIn(user, session string) {
	f.t.Helper()
	now := f.now().UnixMilli()
	f.must(statetest.SignIn(f.provider.Issuer(), user, session, now)...)
	f.must(&raftfsm.PutCode{Time: now, Code: raftfsm.Code{ID: "code " + session, ExpireTime: now + 1000, Authorization: raftfsm.Authorization{
		ID: "az " + session, Client: "c", Agent: raftfsm.AgentInteractive, User: user, Session: session,
	}}}, &raftfsm.TakeCode{Time: now, ID: "code " + session, ExpireTime: now + 1e9})
}

// browsers counts the browser sessions.
func (f *fixture) browsers() (count int) {
	for range f.store.Read().Sessions() {
		count++
	}
	return count
}

func TestLogoutRevokesAdminSignIns(t *testing.T) {
	for name, c := range map[string]struct {
		changes map[string]any
		want    []string
	}{
		"one session":  {nil, []string{"token at-s1"}},
		"all sessions": {map[string]any{"sid": nil}, []string{"token at-s1", "token at-s2"}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.signIn("corp#alice", "corp#s1")
			for i, token := range []raftfsm.AdminToken{
				{ID: "at-s1", Session: "corp#s1"}, {ID: "at-s2", Session: "corp#s2"}, {ID: "at-issued", SignIn: "bs-1", IssuedBy: "at-s1"},
			} {
				token.Role = "owner"
				token.User = "corp#alice"
				token.Hash = [32]byte{1, byte(i)}
				f.must(&raftfsm.PutAdminToken{Token: token, CheckedIndex: f.store.Read().Index()})
			}
			f.want(f.logout(f.Server, f.provider.Sign("logout+jwt", claims(f.logoutClaims(), c.changes))), http.StatusOK, c.want...)
		})
	}
}

// A back-channel logout from the identity provider closes the user's browser sessions. With the provider's setting LogoutEndsUser, it also
// revokes all of the user's access.
func TestLogoutClosesBrowserSessions(t *testing.T) {
	endsUser := func(p *raftfsm.IdentityProvider) { p.LogoutEndsUser = true }
	for _, c := range []struct {
		name    string
		typ     string
		changes map[string]any
		record  func(*raftfsm.IdentityProvider)
		// left is how many of the user's two browser sessions must remain after the logout.
		left int
		want []string
	}{
		{name: "session", typ: "logout+jwt", left: 1},
		{name: "as Keycloak types it", typ: "JWT", changes: map[string]any{"typ": "Logout"}, left: 1},
		{name: "session alone", changes: map[string]any{"sub": nil}, left: 1},
		{name: "user", changes: map[string]any{"sid": nil, "exp": nil}},
		{name: "every logout ends the user", want: []string{"session corp#s1", "user corp#alice"}, record: endsUser},
		{
			name: "every logout ends the user, who is not named", changes: map[string]any{"sub": nil},
			want: []string{"session corp#s1", "user corp#alice"}, record: endsUser,
		},
		{
			name: "user by another claim", changes: map[string]any{"sid": nil, "sub": "pairwise", "oid": "alice"},
			record: func(p *raftfsm.IdentityProvider) { p.UserClaim = "oid" },
		},
		{name: "unknown session", changes: map[string]any{"sid": "s3"}, left: 2},
		{name: "user whom nobody knows", changes: map[string]any{"sid": nil, "sub": "carol"}, left: 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t)
			f.signIn("corp#alice", "corp#s1")
			f.signIn("corp#alice", "corp#s2")
			if c.record != nil {
				f.configure(c.record)
			}
			f.want(f.logout(f.Server, f.provider.Sign(c.typ, claims(f.logoutClaims(), c.changes))), http.StatusOK, c.want...)
			if left := f.browsers(); left != c.left {
				t.Errorf("%d browsers are signed in, want %d", left, c.left)
			}
		})
	}
}

// The gateway is configured to identify users by the email claim, but a logout token has only the sub claim. The logout must
// still find the right user.
func TestLogoutFindsTheUserBySubEvenIfUsersAreIdentifiedByEmail(t *testing.T) {
	f := newFixture(t)
	f.configure(func(p *raftfsm.IdentityProvider) { p.UserClaim = "email" })
	signIn := func(session string) {
		f.signIn("corp#al@x", session)
		f.must(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#al@x", IdP: "corp", Subject: "al@x", Sub: "0815"}})
	}
	signIn("corp#s1")
	logout := func(sub, sid string) *httptest.ResponseRecorder {
		return f.logout(
			f.Server, f.provider.Sign("logout+jwt", claims(f.logoutClaims(), map[string]any{"jti": sub + sid, "sub": sub, "sid": sid})),
		)
	}
	disable := func(sub string) *httptest.ResponseRecorder {
		return f.push(
			f.Server, f.event(risc+"account-disabled", map[string]any{"format": "iss_sub", "iss": f.provider.Issuer(), "sub": sub}, nil),
		)
	}
	f.want(disable("0815"), http.StatusAccepted, "user corp#al@x")
	f.want(disable("0816"), http.StatusBadRequest)
	f.want(logout("0815", ""), http.StatusOK)
	f.want(logout("0816", ""), http.StatusBadRequest)
	f.want(logout("0816", "s1"), http.StatusOK)

	f.configure(func(p *raftfsm.IdentityProvider) { p.LogoutEndsUser = true })
	f.must(&raftfsm.PutAccess{User: "corp#al@x"})
	signIn("corp#s2")
	f.want(logout("0815", "s3"), http.StatusOK, "session corp#s3", "user corp#al@x")
	signIn("corp#s4")
	f.want(logout("0816", "s4"), http.StatusOK, "session corp#s4", "user corp#al@x")
	f.want(logout("0816", "s5"), http.StatusBadRequest, "session corp#s5")

	unknown := `{"sub_id":{"format":"iss_sub","iss":"` + f.provider.Issuer() + `","sub":"0816"}}`
	f.want(f.post(f.Revoke, "application/json", f.revocation(nil), unknown), http.StatusNotFound)
}

func TestInvalidLogoutTokensAreRefused(t *testing.T) {
	f := newFixture(t)
	now := f.clock.Load()
	signed := func(changes map[string]any) string {
		return f.provider.Sign("logout+jwt", claims(f.logoutClaims(), changes))
	}
	for name, raw := range map[string]string{
		"no token": "",
		"ID token": signed(map[string]any{"events": nil}),
		"nonce":    signed(map[string]any{"nonce": "n"}),
		"another event": signed(map[string]any{"events": map[string]any{
			"https://schemas.openid.net/secevent/caep/event-type/session-revoked": map[string]any{},
		}}),
		"event that is a text": signed(map[string]any{"events": map[string]any{logoutEvent: ""}}),
		"list of events":       signed(map[string]any{"events": []string{logoutEvent}}),
		"another client":       signed(map[string]any{"aud": "other"}),
		"another issuer":       signed(map[string]any{"iss": "https://other.example"}),
		"nobody":               signed(map[string]any{"sub": nil, "sid": nil}),
		"no jti":               signed(map[string]any{"jti": nil}),
		"no iat":               signed(map[string]any{"iat": nil}),
		"expired":              signed(map[string]any{"exp": now - 60}),
		"old, without exp":     signed(map[string]any{"exp": nil, "iat": now - 361}),
		"old, with a far exp":  signed(map[string]any{"exp": now + 1e6, "iat": now - 3700}),
		"type of an event":     f.provider.Sign("secevent+jwt", f.logoutClaims()),
		"oversized":            strings.Repeat("x", maxBodyBytes),
	} {
		t.Run(name, func(t *testing.T) {
			w := f.logout(f.Server, raw)
			f.want(w, http.StatusBadRequest)
			if !strings.HasPrefix(w.Body.String(), `{"error":"invalid_request","error_description":`) {
				t.Errorf("body = %s, want an invalid_request error with a description", w.Body)
			}
		})
	}
	two := url.Values{"logout_token": {signed(nil), signed(nil)}}.Encode()
	f.want(f.post(f.Logout, "application/x-www-form-urlencoded", "", two), http.StatusBadRequest)
}

func TestLogoutTokenCannotBeReplayedAfterItSucceeds(t *testing.T) {
	f := newFixture(t)
	f.configure(func(p *raftfsm.IdentityProvider) { p.LogoutEndsUser = true })
	f.signIn("corp#alice", "corp#s1")
	raw := f.provider.Sign("logout+jwt", f.logoutClaims())

	f.fail = errors.New("a node does not answer")
	w := f.logout(f.Server, raw)
	f.want(w, http.StatusBadRequest, "session corp#s1")
	if !strings.Contains(w.Body.String(), "temporarily_unavailable") {
		t.Errorf("body = %s, want temporarily_unavailable", w.Body)
	}
	f.fail = nil
	f.want(f.logout(f.Server, raw), http.StatusOK, "session corp#s1", "user corp#alice")
	f.want(f.logout(f.Server, raw), http.StatusBadRequest)

	other := f.newNode()
	f.want(f.logout(other, raw), http.StatusBadRequest)
	f.pass(time.Hour)
	f.want(f.logout(other, raw), http.StatusBadRequest)
}

func TestEndpointsOfAnUnknownProviderReturn404(t *testing.T) {
	f := newFixture(t)
	f.must(&raftfsm.DeleteIdentityProvider{Name: "corp"})
	for _, endpoint := range []http.HandlerFunc{f.Logout, f.Events, f.Revoke} {
		f.want(f.post(endpoint, "", "", ""), http.StatusNotFound)
	}
}
