package raftfsm

import (
	"bytes"
	"runtime"
	"testing"
	"weak"
)

const (
	annIdentity = "@corp:user/corp#ann"
	annFiles    = "files:user/corp#ann"
)

// identity returns a command that signs the user ann in, and stores her tokens from the identity provider under the given version number
// (generation). If the parameter refresh is empty, she gets no refresh token.
func identity(id string, h byte, flow string, generation uint64, refresh string) *PutSession {
	c := session(id, h, flow, "code "+flow)
	c.Identity = &Credential{
		ID: annIdentity, Upstream: "@corp", Subject: UserSubject(ann), State: CredentialActive, Generation: generation, ExpireTime: 900,
		RefreshTime: 700,
		Issuer:      "https://corp.example", TokenURL: "https://corp.example/token", RevocationURL: "https://corp.example/revoke",
		ClientID: "sallyport",
	}
	c.IdentityTokens = sealed(controlKey, "tokens")
	if refresh != "" {
		c.Identity.RefreshHash, c.RefreshToken = refreshHash(refresh), sealed(controlKey, refresh)
	}
	return c
}

func signIn(name string, h byte, generation uint64, refresh string) []Command {
	return []Command{loginFlow(name, "corp"), take(name, "code "+name), identity("bs-"+name, h, name, generation, refresh)}
}

// identified returns the fixture signedIn with two additions: ann's tokens from the identity provider, and the upstream "files", which is
// called with tokens exchanged on a user's behalf.
func identified(t testing.TB) *replica {
	t.Helper()
	r := signedIn(t)
	r.must(signIn("first", 8, 1, "sign-in 1")...)
	r.must(&PutUpstream{Time: 60, Upstream: Upstream{
		Name: "files", URL: "https://files.example/mcp", Grant: GrantTokenExchange, Issuer: issuer,
	}})
	return r
}

func exchanged(r *replica, subject string, generation uint64) *PutCredential {
	u, _ := r.Read().Upstream("files")
	return &PutCredential{Time: 70, Credential: Credential{
		ID: CredentialID("files", subject), Upstream: "files", Subject: subject, Grant: GrantTokenExchange, State: CredentialActive,
		Generation: generation,
		Sealed:     regional("exchanged"), UpstreamIndex: u.ModifyIndex,
	}}
}

func TestSignInStoresTheIdentityProvidersTokensAsACredential(t *testing.T) {
	r := identified(t)
	c, ok := r.Read().Credential(annIdentity)
	if !ok || !c.IsIdentity() || c.Generation != 1 || len(c.Sealed) != 0 || c.UpstreamIndex == 0 {
		t.Fatalf("the identity is %+v, want generation 1 of an identity credential without Sealed", c)
	}
	first, _ := r.Read().Secret(IdentitySecret(annIdentity, 1))
	if first == nil || !bytes.Equal(first.Sealed, sealed(controlKey, "tokens")) {
		t.Fatalf("the sign-in's secret = %+v, want its sealed tokens", first)
	}
	r.must(signIn("second", 9, 2, "sign-in 2")...)
	if _, ok := r.Read().Secret(IdentitySecret(annIdentity, 1)); ok {
		t.Error("the tokens of the previous sign-in are still stored")
	}
	// This sign-in has lost a race: newer tokens are already stored as version (generation) 2. It must still create a session, but must not
	// overwrite the stored tokens.
	r.must(signIn("late", 10, 2, "sign-in 3")...)
	if c, _ := r.Read().Credential(annIdentity); c.Generation != 2 || !bytes.Equal(c.RefreshHash, refreshHash("sign-in 2")) {
		t.Errorf("credential after a late sign-in = %+v, want that of sign-in 2", c)
	}
	if _, ok := r.Read().SessionByHash(hashOf(10)); !ok {
		t.Error("the sign-in created no session")
	}

	r.must(
		&BeginRefresh{Time: 100, Credential: annIdentity, Generation: 2, Attempt: "a", Node: "node-a", Deadline: 160},
		&CompleteRefresh{Time: 110, Credential: annIdentity, Attempt: "a", Outcome: RefreshRenewed, Renewed: &Renewed{
			Generation: 3, Identity: sealed(controlKey, "tokens 3"), RefreshToken: sealed(controlKey, "sign-in 4"),
			RefreshHash: refreshHash("sign-in 4"), RefreshTime: 1700,
		}},
	)
	if s, ok := r.Read().Secret(IdentitySecret(annIdentity, 3)); !ok || !bytes.Equal(s.Sealed, sealed(controlKey, "tokens 3")) {
		t.Errorf("the renewed tokens are %+v, want those of generation 3", s)
	}
	r.must(&Revoke{Time: 120, Revocation: Revocation{ID: "r9", Kind: RevokeCredential, Subject: annIdentity}})
	if _, ok := r.Read().Secret(IdentitySecret(annIdentity, 3)); ok {
		t.Error("the sign-in's tokens are still stored after their revocation")
	}
	waiting := 0
	for d := range r.Read().PendingTokenRevocations() {
		waiting++
		if d.Upstream != "@corp" || d.RevocationURL != "https://corp.example/revoke" {
			t.Errorf("pending revocation = %+v, want it for @corp at its revocation URL", d)
		}
	}
	if waiting != 1 {
		t.Errorf("%d refresh tokens are queued for revocation, want 1", waiting)
	}
}

func TestInvalidWritesOfAUsersSignInTokensAreRefused(t *testing.T) {
	change := func(f func(*PutSession)) Command {
		c := identity("bs-x", 9, "x", 2, "sign-in 2")
		f(c)
		return c
	}
	begun := []Command{loginFlow("x", "corp"), take("x", "code x")}
	renewal := func(n Renewed) Command {
		return &CompleteRefresh{Time: 110, Credential: annIdentity, Attempt: "a", Outcome: RefreshRenewed, Renewed: &n}
	}
	refreshing := []Command{&BeginRefresh{Time: 100, Credential: annIdentity, Generation: 1, Attempt: "a", Node: "node-a", Deadline: 160}}
	runAttempts(t, identified, []attempt{
		{"good", begun, change(func(*PutSession) {}), nil},
		{"without a refresh token", begun, change(func(c *PutSession) { c.RefreshToken, c.Identity.RefreshHash = nil, nil }), nil},
		{
			"of another provider", begun, change(func(c *PutSession) { c.Identity.Upstream, c.Identity.ID = "@other", "@other:user/corp#ann" }),
			ErrInvalid,
		},
		{
			"of another user", begun, change(func(c *PutSession) { c.Identity.Subject, c.Identity.ID = UserSubject(bob), "@corp:user/corp#bob" }),
			ErrInvalid,
		},
		{"with a token for upstreams", begun, change(func(c *PutSession) { c.Identity.Sealed = regional("x") }), ErrInvalid},
		{"without tokens", begun, change(func(c *PutSession) { c.IdentityTokens = nil }), ErrInvalid},
		{"under a retired key", begun, change(func(c *PutSession) { c.IdentityTokens = sealed(99, "x") }), ErrConflict},
		{"renewed as if it were for an upstream", refreshing, renewal(Renewed{Generation: 2, Sealed: regional("x")}), ErrInvalid},
		{"renewed without tokens", refreshing, renewal(Renewed{Generation: 2}), ErrInvalid},
		{
			"an upstream's, renewed as an identity",
			[]Command{},
			&CompleteRefresh{
				Credential: annIdentity, Attempt: "none", Outcome: RefreshRenewed, Renewed: &Renewed{Generation: 2, Identity: []byte("x")},
			},
			ErrConflict,
		},
	})
}

func TestUserCanReplaceARevokedCredentialBySigningInOrEnteringAKeyAgain(t *testing.T) {
	r := identified(t)
	r.refuses(ErrInvalid, exchanged(r, SubjectGateway, 1))
	r.must(exchanged(r, UserSubject(ann), 1), exchanged(r, UserSubject(ann), 2))
	r.refuses(ErrConflict, exchanged(r, UserSubject(ann), 2))
	r.must(&Revoke{Time: 80, Revocation: Revocation{ID: "r8", Kind: RevokeCredential, Subject: annFiles}})
	r.refuses(ErrConflict, exchanged(r, UserSubject(ann), 4))
	// After ann signs in again, tokens that are exchanged on her behalf may be stored again despite the earlier revocation.
	r.must(signIn("again", 9, 2, "sign-in 2")...)
	r.must(exchanged(r, UserSubject(ann), 4))

	// At an upstream where each user enters a personal API key, a user whose key was revoked may enter a key again.
	r.must(&PutUpstream{Time: 85, Upstream: Upstream{Name: "keys", Grant: GrantStatic, Header: "X-Api-Key", EachUser: true}})
	entered := func(generation uint64, subject string) *PutCredential {
		k, _ := r.Read().Upstream("keys")
		return &PutCredential{Time: 86, Credential: Credential{
			ID: CredentialID("keys", subject), Upstream: "keys", Subject: subject, Grant: GrantStatic, State: CredentialActive,
			Generation: generation, Sealed: regional("key"),
			UpstreamIndex: k.ModifyIndex,
		}}
	}
	r.refuses(ErrInvalid, entered(1, SubjectGateway))
	r.must(
		entered(1, UserSubject(bob)), &Revoke{Time: 87, Revocation: Revocation{ID: "r10", Kind: RevokeCredential, Subject: "keys:user/corp#bob"}},
		entered(3, UserSubject(bob)),
	)
	if c, _ := r.Read().Credential("keys:user/corp#bob"); c.State != CredentialActive || c.RevokedIndex == 0 {
		t.Errorf("credential after entering the key again = %+v, want it active with its RevokedIndex", c)
	}
	r.must(&PutUpstream{Time: 88, Upstream: Upstream{Name: "keys", Grant: GrantStatic, Header: "Authorization", EachUser: true}})
	if c, _ := r.Read().Credential("keys:user/corp#bob"); c.State != CredentialEmpty {
		t.Errorf("credential after the header changed = %+v, want it empty", c)
	}

	// An exchanged token is issued for one audience, so changing the upstream's audience must discard the stored token.
	u, _ := r.Read().Upstream("files")
	next := *u
	next.Audience = "elsewhere"
	r.must(&PutUpstream{Time: 90, Upstream: next})
	if c, _ := r.Read().Credential(annFiles); c.State != CredentialEmpty || len(c.Sealed) > 0 {
		t.Errorf("credential after the audience changed = %+v, want it empty", c)
	}
	r.refuses(ErrConflict, &PutCredential{Time: 95, Credential: exchanged(r, UserSubject(ann), 9).Credential})
}

// Without the scope offline_access, a refresh token expires with the user's session at the identity provider. Such an expiry does not mean
// that the user has left the organization.
func TestExpiredSignInDoesNotRevokeTheUser(t *testing.T) {
	r := identified(t)
	r.must(&BeginRefresh{Time: 100, Credential: annIdentity, Generation: 1, Attempt: "a1", Node: "node-a", Deadline: 200})
	r.must(&CompleteRefresh{Time: 110, Credential: annIdentity, Attempt: "a1", Outcome: RefreshExpired})
	v := r.Read()
	if c, _ := v.Credential(annIdentity); c.State != CredentialEnded || len(c.RefreshHash) > 0 {
		t.Errorf("the identity is %+v, want it ended, without a refresh token", c)
	}
	u, _ := v.User(ann)
	if _, dismissed := v.Revocation("idp-a1"); dismissed || u.RevokedIndex != 0 {
		t.Errorf("the user is %+v, want no revocation", u)
	}
}

func TestSignInRejectedByTheProviderRevokesTheUser(t *testing.T) {
	r := identified(t)
	r.must(exchanged(r, UserSubject(ann), 1))
	forAnn := token("t9", "FinanceAgent", 99)
	forAnn.Token.User = ann
	r.must(forAnn, &BeginRefresh{Time: 100, Credential: annIdentity, Generation: 1, Attempt: "a1", Node: "node-a", Deadline: 200})
	r.must(&CompleteRefresh{Time: 110, Credential: annIdentity, Attempt: "a1", Outcome: RefreshEnded})
	v := r.Read()
	u, _ := v.User(ann)
	e, ok := v.Revocation("idp-a1")
	if u.RevokedIndex != v.Index() || !ok || e.Kind != RevokeUser || e.Subject != ann {
		t.Errorf("user = %+v, revocation = %+v; want the user revoked at this index", u, e)
	}
	if c, _ := v.Credential(annFiles); c.State != CredentialRevoked {
		t.Errorf("the user's credential = %+v, want it revoked", c)
	}
	if c, _ := v.Credential(annIdentity); c.State != CredentialEnded {
		t.Errorf("the identity is %+v, want it ended", c)
	}
	for s := range v.Sessions() {
		if s.User == ann {
			t.Errorf("the user still has a session: %+v", s)
		}
	}
}

func TestReplacedSignInCredentialIsGarbageCollectedWhileItsSessionExists(t *testing.T) {
	r := identified(t)
	credential, _ := r.Read().Credential(annIdentity)
	replaced := weak.Make(credential)
	r.must(signIn("second", 9, 2, "sign-in 2")...)
	runtime.GC()
	if _, hasSession := r.Read().SessionByHash(hashOf(8)); !hasSession || replaced.Value() != nil {
		t.Errorf("the first session exists: %v, and its credential is in memory: %v; want true and false", hasSession, replaced.Value() != nil)
	}
}
