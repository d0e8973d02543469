package identity

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	gateway = "https://gateway.example"
	login   = "https://login.example"
)

// signed is a stub verifier that returns a token's claims without checking its signature.
type signed struct {
	asked            int
	introspectionErr error
}

func (s *signed) VerifyWithin(_ context.Context, _ *raftfsm.IdentityProvider, raw string, _ time.Duration) (*issuer.Token, error) {
	s.asked++
	var claims struct {
		Subject string `json:"sub"`
		Type    string `json:"type"`
	}
	payload, err := base64.RawURLEncoding.DecodeString(raw[2 : len(raw)-2])
	if err != nil {
		return nil, err
	}
	t := &issuer.Token{Audience: []string{gateway}, Issued: time.Now(), Expires: time.Now().Add(time.Hour)}
	err = errors.Join(json.Unmarshal(payload, &claims), json.Unmarshal(payload, &t.Claims))
	t.Subject, t.Type, t.WorkloadsOnly = claims.Subject, claims.Type, t.String("unattended") != ""
	if realm := t.String("realm"); realm != "" {
		t.Issuer = login + "/realms/" + realm
	}
	if aud := t.String("aud"); aud != "" {
		t.Audience = []string{gateway, aud}
	}
	return t, err
}

func (s *signed) Active(context.Context, *raftfsm.IdentityProvider, string) (bool, error) {
	return s.introspectionErr == nil, s.introspectionErr
}

// token returns a request header with an identity provider's token that has the given claims.
func token(t *testing.T, claims map[string]string) http.Header {
	t.Helper()
	claims["iss"] = login
	payload, err := json.Marshal(claims)
	if err != nil {
		t.Fatal(err)
	}
	return http.Header{"Authorization": {"Bearer a." + base64.RawURLEncoding.EncodeToString(payload) + ".c"}}
}

// newCompany returns a gateway with the identity provider corp.
func newCompany(t *testing.T) (*store, *Authenticator, *signed) {
	t.Helper()
	s, provider := newStore(t), new(signed)
	s.do(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: gateway}})
	s.do(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: login, ClientID: "sallyport"}})
	a := New(Config{
		State: s, Providers: provider,
		Own: func(string) (*Issued, error) { return nil, errors.New("no token of this gateway") },
	})
	return s, a, provider
}

func TestReplacedTokensLeaveTheCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, _ := newCompany(t)
		const current = 5
		for i := range 10 * current {
			time.Sleep(reverifyInterval / current)
			header := token(t, map[string]string{"sub": "alice", "jti": strconv.Itoa(i)})
			if _, err := a.Authenticate(t.Context(), header, "/mcp/x"); err != nil {
				t.Fatal(err)
			}
		}
		if got := a.jwts.Len(); got != current {
			t.Errorf("the cache holds %d verifications, want the %d that are still valid", got, current)
		}
	})
}

func TestIntrospectedTokensStopWithinAMinuteOfAnOutage(t *testing.T) {
	for introspect, want := range map[bool]error{false: nil, true: ErrUnavailable} {
		s, a, provider := newCompany(t)
		s.do(&raftfsm.PutIdentityProvider{
			Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: login, ClientID: "sallyport", Introspect: introspect},
		})
		now, header := time.Now(), token(t, map[string]string{"sub": "alice"})
		a.now = func() time.Time { return now }
		if _, err := a.Authenticate(t.Context(), header, "/mcp/x"); err != nil {
			t.Fatal(err)
		}
		provider.introspectionErr, now = errors.New("connection refused"), now.Add(time.Minute)
		if _, err := a.Authenticate(t.Context(), header, "/mcp/x"); !errors.Is(err, want) {
			t.Errorf("a minute into the outage, with introspect %t, the token got %v, want %v", introspect, err, want)
		}
		provider.introspectionErr, now = nil, now.Add(time.Minute)
		if _, err := a.Authenticate(t.Context(), header, "/mcp/x"); err != nil {
			t.Errorf("after the outage, with introspect %t, the token got %v, want no error", introspect, err)
		}
	}
}

// A sign-out at the identity provider revokes the provider's tokens of that session, and the tokens that agents obtained with them.
func TestSignOutRevokesTheTokensOfTheSession(t *testing.T) {
	s, a, _ := newCompany(t)
	s.do(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#alice", IdP: "corp", Subject: "alice"}})
	ended, other := token(t, map[string]string{"sub": "alice", "sid": "one"}), token(t, map[string]string{"sub": "alice", "sid": "two"})
	c, err := a.Authenticate(t.Context(), ended, "/mcp/x")
	if err != nil {
		t.Fatal(err)
	}
	delegated := &verifiedToken{id: "t", origins: nil, session: "corp#one", agent: "A", user: "corp#alice", index: s.Read().Index()}
	if _, err := a.resolveCaller(delegated, 0); err != nil {
		t.Fatalf("a delegated token got %v, want no error", err)
	}
	signOut(s, "corp#one")
	if _, err := a.resolveCaller(delegated, 0); !errors.Is(err, ErrRevoked) {
		t.Errorf("a delegated token of the ended session got %v, want ErrRevoked", err)
	}
	if s.Read().Index() == delegated.index {
		t.Fatal("ending the session did not advance the state's index")
	}
	if _, err := a.Authenticate(t.Context(), ended, "/mcp/x"); !errors.Is(err, ErrRevoked) || !errors.Is(a.currentErr(c), ErrRevoked) {
		t.Errorf("the provider's token of the ended session got %v, want ErrRevoked", err)
	}
	// Another token of the signed-out session must be refused too, although this node has never seen or cached it.
	if _, err := a.Authenticate(t.Context(), token(t, map[string]string{
		"sub": "alice", "sid": "one", "jti": "x",
	}), "/mcp/x"); !errors.Is(err, ErrRevoked) {
		t.Errorf("another token of the ended session got %v, want ErrRevoked", err)
	}
	if _, err := a.Subject(t.Context(), ended.Get("Authorization")[len("Bearer "):]); !errors.Is(err, ErrRevoked) {
		t.Errorf("exchanging a token of the ended session = %v, want ErrRevoked", err)
	}
	if _, err := a.Authenticate(t.Context(), other, "/mcp/x"); err != nil {
		t.Errorf("a token of another session got %v, want no error", err)
	}
}

// signOut records that alice signed in at the gateway from the given provider session, and then revokes that session.
func signOut(s *store, session string) {
	now := time.Now().UnixMilli()
	attempt := raftfsm.Attempt{ID: "code", Node: "node"}
	s.do(&raftfsm.PutFlow{
		Time: now, Flow: raftfsm.Flow{ID: "f", Kind: raftfsm.FlowLogin, IdP: "corp", Issuer: login, ExpireTime: now + 1},
		Sealed: []byte("verifier"),
	})
	s.do(&raftfsm.TakeFlow{Time: now, ID: "f", Attempt: attempt})
	s.do(&raftfsm.PutSession{
		Time: now, Flow: "f", Attempt: attempt.ID, User: raftfsm.User{ID: "corp#alice", IdP: "corp", Subject: "alice"},
		Session: raftfsm.Session{ID: "bs", Hash: [32]byte{1}, User: "corp#alice", IdleTime: now + 1e9, ExpireTime: now + 1e9, Provider: session},
	})
	s.do(&raftfsm.Revoke{Time: now, Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeSession, Subject: session}})
}

// An agent may have a token for a user who has never signed in at the gateway. That token must stop working when the user is revoked, and
// when the provider's issuer changes, because the same user id could then belong to another person.
func TestDelegatedTokensOfUnknownUsersCanBeRevoked(t *testing.T) {
	s, a, _ := newCompany(t)
	delegated := &verifiedToken{id: "t", agent: "A", user: "corp#carol", index: s.Read().Index()}
	c, err := a.resolveCaller(delegated, 0)
	if err != nil || c.UserID() != "corp#carol" {
		t.Fatalf("got the user %q (error %v), want the token's user", c.UserID(), err)
	}
	s.do(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://other.example"}})
	if _, err := a.resolveCaller(delegated, 0); !errors.Is(err, ErrRevoked) {
		t.Errorf("a token from before the issuer changed got %v, want ErrRevoked", err)
	}
	delegated = &verifiedToken{id: "t", agent: "A", user: "corp#carol", index: s.Read().Index()}
	s.do(&raftfsm.Revoke{Time: 1, Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeUser, Subject: "corp#carol"}})
	if _, err := a.resolveCaller(delegated, 0); !errors.Is(err, ErrRevoked) {
		t.Errorf("a token from before the revocation got %v, want ErrRevoked", err)
	}
}

// A token is verified again only when its provider's configuration changes.
func TestVerifiedJWTsAreCached(t *testing.T) {
	s, a, provider := newCompany(t)
	s.do(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: login, GroupsClaim: "team"}})
	h := token(t, map[string]string{"sub": "alice", "team": "staff", "unit": "sales"})
	groups := func(want ...string) {
		t.Helper()
		for range 3 {
			c, err := a.Authenticate(t.Context(), h, "/mcp/x")
			if err != nil || !slices.Equal(c.Groups, want) {
				t.Fatalf("groups %v, %v; want %v", c.Groups, err, want)
			}
		}
	}
	groups("corp#staff")
	s.do(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: login, GroupsClaim: "unit"}})
	groups("corp#sales")
	if provider.asked != 2 {
		t.Errorf("the token was verified %d times, want the cached result to be used", provider.asked)
	}
	a.now = func() time.Time { return time.Now().Add(reverifyInterval) }
	if groups("corp#sales"); provider.asked != 3 {
		t.Error("the token was not verified again after reverifyInterval")
	}
	s.do(&raftfsm.DeleteIdentityProvider{Name: "corp"})
	if _, err := a.Authenticate(t.Context(), h, "/mcp/x"); !errors.Is(err, ErrToken) {
		t.Errorf("a token of a deleted provider got %v, want a refusal", err)
	}
}

func TestOnlyAccessTokensGiveAccess(t *testing.T) {
	_, a, _ := newCompany(t)
	for _, claims := range []map[string]string{
		{"nonce": "n"},
		{"at_hash": "h"},
		{"c_hash": "h", "type": "jwt"},
		{"typ": "ID"},
		{"type": "logout+jwt"},
		{"type": "oauth-id-jag+jwt"},
		{"typ": "ID", "nonce": "n", "scope": "openid"},
		{"token_use": "id"},
		{"aud": "sallyport"},
		{"aud": "sallyport", "azp": "sallyport"},
	} {
		claims["sub"] = "alice"
		if _, err := a.Authenticate(t.Context(), token(t, claims), "/mcp/x"); !errors.Is(err, ErrToken) {
			t.Errorf("Authenticate with claims %v = %v, want ErrToken", claims, err)
		}
	}
	for _, claims := range []map[string]string{
		{"type": "at+jwt", "nonce": "n"},
		{"type": "jwt"},
		{"typ": "Bearer"},
		{"typ": "Bearer", "nonce": "n"},
		{"type": "jose"},
		{"aud": "sallyport", "azp": "sallyport", "scp": "access"},
		{"aud": "sallyport", "azp": "other"},
	} {
		claims["sub"] = "alice"
		if _, err := a.Authenticate(t.Context(), token(t, claims), "/mcp/x"); err != nil {
			t.Errorf("Authenticate with claims %v = %v, want success", claims, err)
		}
	}
}

// An agent's OAuth client can get a new token from the identity provider at any time, so revoking only the existing tokens is not enough.
func TestRevokedAgentIsRefusedEvenWithANewTokenFromItsIdentityProvider(t *testing.T) {
	s, a, _ := newCompany(t)
	agent := raftfsm.Agent{Name: "A", Clients: []string{"finance"}}
	s.do(&raftfsm.PutAgent{Agent: agent})
	calls := func(want error) {
		t.Helper()
		c, err := a.Authenticate(t.Context(), token(t, map[string]string{"sub": "alice", "client_id": "finance"}), "/mcp/x")
		if !errors.Is(err, want) || (err == nil && c.Agent.Name != "A") {
			t.Errorf("agent = %+v, err = %v, want error %v", c.Agent, err, want)
		}
	}
	calls(nil)
	s.do(&raftfsm.Revoke{Time: time.Now().Add(-time.Hour).UnixMilli(), Revocation: raftfsm.Revocation{
		ID: "r", Kind: raftfsm.RevokeAgent, Subject: "A",
	}})
	calls(ErrRevoked)
	s.do(&raftfsm.PutAgent{Agent: agent})
	calls(ErrRevoked)
	s.do(&raftfsm.PutAgent{Agent: agent, Admit: true})
	calls(nil)
}

// Keycloak names its service accounts "service-account-CLIENT", and may let a user choose such a name too.
func TestUsersCannotPoseAsServiceAccounts(t *testing.T) {
	s, a, _ := newCompany(t)
	s.do(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "F", Clients: []string{"claude"}}})
	for sid, user := range map[string]string{"": "", "s1": "corp#mallory"} {
		claims := map[string]string{"sub": "mallory", "azp": "claude", "typ": "Bearer", "preferred_username": "service-account-claude"}
		claims["sid"] = sid
		c, err := a.Authenticate(t.Context(), token(t, claims), "/mcp/x")
		if err != nil || c.UserID() != user {
			t.Errorf("with session %q: user = %q (err %v), want %q", sid, c.UserID(), err, user)
		}
	}
}

// An agent that authenticates with a private key has no gateway token that could be revoked. So revoking the agent itself must invalidate
// the tokens that it has delegated to other agents.
func TestRevokingADelegatingAgentRevokesDerivedTokens(t *testing.T) {
	s, a, _ := newCompany(t)
	s.do(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#alice", IdP: "corp", Subject: "alice"}})
	s.do(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "First", Clients: []string{"first"}}})
	for name, end := range map[string]raftfsm.Command{
		"agent":    &raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeAgent, Subject: "First"}},
		"provider": &raftfsm.DeleteIdentityProvider{Name: "corp"},
	} {
		p := &verifiedToken{id: "t", agent: "A", index: s.Read().Index()}
		if name == "agent" {
			p.act = []string{"A", "First"}
		} else {
			p.user = "corp#alice"
		}
		c, err := a.resolveCaller(p, 0)
		if err != nil {
			t.Fatal(err)
		}
		s.do(end)
		if err := a.currentErr(c); !errors.Is(err, ErrRevoked) {
			t.Errorf("%s: Current returned %v, want ErrRevoked", name, err)
		}
	}
}

func TestLargeTokenIsRefusedForItsSize(t *testing.T) {
	_, a, _ := newCompany(t)
	header := token(t, map[string]string{"sub": "ann", "groups": strings.Repeat("g", 20_000)})
	if _, err := a.Authenticate(t.Context(), header, "/mcp"); !errors.Is(err, ErrToken) || !strings.Contains(err.Error(), "too large") {
		t.Errorf("Authenticate = %v, want ErrToken for the token's size", err)
	}
}
