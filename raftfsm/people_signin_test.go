package raftfsm

import (
	"bytes"
	"testing"
)

const (
	ann    = "corp#ann"
	bob    = "corp#bob"
	issuer = "https://as.example"
)

func userOf(idp, subject string) User {
	return User{ID: UserID(idp, subject), IdP: idp, Subject: subject, Name: subject}
}

// provider returns a command that stores an identity provider. The parameter generation is the version number of the provider's client
// secret, or 0 for no secret.
func provider(name string, generation uint64) *PutIdentityProvider {
	c := &PutIdentityProvider{Time: 20, Provider: IdentityProvider{
		Name: name, Issuer: "https://" + name + ".example", SecretGeneration: generation,
	}}
	if generation > 0 {
		c.Secret = sealed(controlKey, "client secret of "+name)
	}
	return c
}

func registration(client string, generation uint64) *PutRegistration {
	c := &PutRegistration{Time: 20, Registration: Registration{
		Issuer: issuer, ClientID: client, RedirectURI: "https://gateway.example/callback", SecretGeneration: generation,
	}}
	if generation > 0 {
		c.Secret = sealed(controlKey, "secret of "+client)
	}
	return c
}

// loginFlow returns a command that begins a sign-in flow, which expires at time 1000.
func loginFlow(id, idp string) *PutFlow {
	f := Flow{ID: id, Kind: FlowLogin, IdP: idp, Issuer: "https://" + idp + ".example", Browser: hashOf(3), ExpireTime: 1000}
	return &PutFlow{Time: 30, Flow: f, Sealed: sealed(controlKey, "verifier of "+id)}
}

func take(flow, attempt string) *TakeFlow {
	return &TakeFlow{Time: 40, ID: flow, Attempt: Attempt{ID: attempt, Node: "node-a"}}
}

// session returns a command that signs ann in. The session expires at time 500, or at 200 if it is idle.
func session(id string, h byte, flow, attempt string) *PutSession {
	return &PutSession{
		Time: 50, Session: Session{ID: id, Hash: hashOf(h), User: ann, IdleTime: 200, ExpireTime: 500}, IDToken: sealed(controlKey, "id token"),
		Flow: flow, Attempt: attempt, User: userOf("corp", "ann"),
	}
}

// signedIn returns a state with the identity providers "corp" and "other", the users ann and bob at "corp", the cluster's settings, an
// OAuth client registration, and a browser session of ann.
func signedIn(t testing.TB) *replica {
	t.Helper()
	r := populated(t)
	r.must(
		provider("corp", 1), provider("other", 0),
		&PutUser{Time: 21, User: userOf("corp", "ann")}, &PutUser{Time: 21, User: userOf("corp", "bob")},
		&PutSettings{Time: 22, Settings: Settings{Name: SettingsName, PublicURL: "https://gateway.example"}},
		registration("client", 1),
		loginFlow("login", "corp"), take("login", "code"), session("s1", 1, "login", "code"),
	)
	return r
}

func TestSettingsCommandsMaintainASingleRecord(t *testing.T) {
	zero := uint64(0)
	put := &PutSettings{Settings: Settings{Name: SettingsName, PublicURL: "https://other.example"}}
	runAttempts(t, signedIn, []attempt{
		{"replaced", nil, put, nil},
		{"another name", nil, &PutSettings{Settings: Settings{Name: "second"}}, ErrInvalid},
		{"expected none", nil, &PutSettings{Settings: put.Settings, Expect: &zero}, ErrConflict},
		{"deleted", nil, &DeleteSettings{Name: SettingsName}, nil},
		{"deleted twice", []Command{&DeleteSettings{Name: SettingsName}}, &DeleteSettings{Name: SettingsName}, ErrNotFound},
		{"made again", []Command{&DeleteSettings{Name: SettingsName}}, &PutSettings{Settings: put.Settings, Expect: &zero}, nil},
	})
}

func TestIdentityProviderCommandsRefuseInvalidOrConflictingWrites(t *testing.T) {
	zero := uint64(0)
	change := func(f func(*PutIdentityProvider)) *PutIdentityProvider {
		c := provider("corp", 2)
		f(c)
		return c
	}
	runAttempts(t, signedIn, []attempt{
		{"new secret", nil, provider("corp", 2), nil},
		{"same secret", nil, change(func(c *PutIdentityProvider) { c.Provider.SecretGeneration, c.Secret = 1, nil }), nil},
		{"no secret any more", nil, provider("corp", 0), nil},
		{"a secret after none", nil, provider("other", 1), nil},
		{"a secret under the stored generation", nil, provider("corp", 1), ErrConflict},
		{"a generation skipped", nil, provider("corp", 3), ErrConflict},
		{"a generation without its secret", nil, change(func(c *PutIdentityProvider) { c.Secret = nil }), ErrInvalid},
		{"a secret of no generation", nil, change(func(c *PutIdentityProvider) { c.Provider.SecretGeneration = 0 }), ErrConflict},
		{"a secret that is too large", nil, change(func(c *PutIdentityProvider) { c.Secret = make([]byte, maxSecretBytes+1) }), ErrInvalid},
		{"a secret under a retired key", nil, change(func(c *PutIdentityProvider) { c.Secret = sealed(99, "x") }), ErrConflict},
		{"no name", nil, provider("", 0), ErrInvalid},
		{"a name that could end in another's user ids", nil, provider("corp#x", 0), ErrInvalid},
		{"expected none", nil, change(func(c *PutIdentityProvider) { c.Expect = &zero }), ErrConflict},
		{"deleted", nil, &DeleteIdentityProvider{Name: "corp"}, nil},
		{"unknown deleted", nil, &DeleteIdentityProvider{Name: "none"}, ErrNotFound},
	})
}

func TestUsersAndTokensWithInvalidReferencesAreRefused(t *testing.T) {
	user := func(change func(*User)) *PutUser {
		u := userOf("corp", "carol")
		change(&u)
		return &PutUser{Time: 30, User: u}
	}
	forUser := func(user string) *PutGatewayToken {
		c := token("t2", "FinanceAgent", 2)
		c.Token.User = user
		return c
	}
	runAttempts(t, signedIn, []attempt{
		{"new", nil, user(func(*User) {}), nil},
		{"known", nil, &PutUser{User: userOf("corp", "ann")}, nil},
		{"of no provider", nil, user(func(u *User) { *u = userOf("none", "carol") }), ErrNotFound},
		{"without a subject", nil, user(func(u *User) { *u = userOf("corp", "") }), ErrInvalid},
		{"under the id of another", nil, user(func(u *User) { u.ID = ann }), ErrInvalid},
		{"token for a user", nil, forUser(ann), nil},
		{"token for nobody known", nil, forUser("corp#carol"), ErrNotFound},
		{"token for a user whose provider is gone", []Command{&DeleteIdentityProvider{Name: "corp"}}, forUser(ann), ErrNotFound},
	})
}

func TestSessionCommandsRefuseInvalidOrConflictingWrites(t *testing.T) {
	second := []Command{loginFlow("login2", "corp"), take("login2", "code2")}
	change := func(f func(*PutSession)) *PutSession {
		c := session("s2", 2, "login2", "code2")
		f(c)
		return c
	}
	touch := func(now int64) *TouchSession { return &TouchSession{Time: now, ID: "s1", IdleTime: now + 150} }
	runAttempts(t, signedIn, []attempt{
		{"signed in", second, change(func(*PutSession) {}), nil},
		{"signed in without an ID token", second, change(func(c *PutSession) { c.IDToken = nil }), nil},
		{
			"signed in for the first time", second, change(func(c *PutSession) { c.User, c.Session.User = userOf("corp", "carol"), "corp#carol" }),
			nil,
		},
		{"twice by one flow", nil, session("s2", 2, "login", "code"), ErrConflict},
		{"by an attempt that did not take the flow", second, change(func(c *PutSession) { c.Attempt = "code" }), ErrConflict},
		{"by a flow that was not taken", second[:1], change(func(*PutSession) {}), ErrConflict},
		{"by no flow", nil, change(func(*PutSession) {}), ErrNotFound},
		{
			"by a flow to another provider",
			[]Command{loginFlow("login2", "other"), take("login2", "code2")},
			change(func(*PutSession) {}),
			ErrConflict,
		},
		{
			"by a flow to a provider that is gone", append(second[:2:2], &DeleteIdentityProvider{Name: "corp"}), change(func(*PutSession) {}),
			ErrNotFound,
		},
		{"by a flow that connects", []Command{connectFlow("login2", bob), take("login2", "code2")}, change(func(*PutSession) {}), ErrConflict},
		{"as another than the user of the flow", second, change(func(c *PutSession) { c.Session.User = bob }), ErrInvalid},
		{"under the id of another", second, change(func(c *PutSession) { c.Session.ID = "s1" }), ErrExists},
		{"with the cookie of another", second, change(func(c *PutSession) { c.Session.Hash = hashOf(1) }), ErrExists},
		{"without a cookie", second, change(func(c *PutSession) { c.Session.Hash = hashOf(0) }), ErrInvalid},
		{"without an end", second, change(func(c *PutSession) { c.Session.ExpireTime = 0 }), ErrInvalid},
		{"with an ID token under a retired key", second, change(func(c *PutSession) { c.IDToken = sealed(99, "x") }), ErrConflict},
		{"used", nil, touch(200), nil},
		{"used and used", []Command{touch(200)}, touch(350), nil},
		{"used after it ended for lack of use", nil, touch(201), ErrExpired},
		{"used after its end", []Command{touch(200), touch(350), touch(500)}, touch(501), ErrExpired},
		{"unknown used", nil, &TouchSession{ID: "s9"}, ErrNotFound},
		{"signed out", nil, &EndSession{ID: "s1"}, nil},
		{"signed out twice", []Command{&EndSession{ID: "s1"}}, &EndSession{ID: "s1"}, ErrNotFound},
	})
}

func TestSignInFlowCommandsRefuseInvalidInput(t *testing.T) {
	put := func(change func(*PutFlow)) *PutFlow {
		c := loginFlow("new", "corp")
		change(c)
		return c
	}
	taken := func(change func(*TakeFlow)) *TakeFlow {
		c := take("new", "code2")
		change(c)
		return c
	}
	fresh := []Command{loginFlow("new", "corp")}
	runAttempts(t, signedIn, []attempt{
		{"login", nil, put(func(*PutFlow) {}), nil},
		{"connect", nil, connectFlow("new", ann), nil},
		{"login to nowhere", nil, put(func(c *PutFlow) { c.Flow.IdP = "" }), ErrInvalid},
		{"login at a provider that is gone", []Command{&DeleteIdentityProvider{Name: "corp"}}, put(func(*PutFlow) {}), ErrNotFound},
		{"login at the issuer of before", []Command{elsewhere(provider("corp", 2))}, put(func(*PutFlow) {}), ErrNotFound},
		{"connect of nobody", nil, connectFlow("new", ""), ErrInvalid},
		{"connect of nobody known", nil, connectFlow("new", "corp#carol"), ErrNotFound},
		{"connect of nothing", nil, put(func(c *PutFlow) { c.Flow.Kind, c.Flow.User = FlowConnect, ann }), ErrInvalid},
		{"of no kind", nil, put(func(c *PutFlow) { c.Flow.Kind = "" }), ErrInvalid},
		{"without an end", nil, put(func(c *PutFlow) { c.Flow.ExpireTime = 0 }), ErrInvalid},
		{"without a secret", nil, put(func(c *PutFlow) { c.Sealed = nil }), ErrInvalid},
		{"taken before it is made", nil, put(func(c *PutFlow) { c.Flow.Attempt = &Attempt{ID: "x"} }), ErrInvalid},
		{"done before it is made", nil, put(func(c *PutFlow) { c.Flow.Done = true }), ErrInvalid},
		{"the state of another", nil, put(func(c *PutFlow) { c.Flow.ID = "login" }), ErrExists},
		{"taken", fresh, taken(func(*TakeFlow) {}), nil},
		{"taken in its last moment", fresh, taken(func(c *TakeFlow) { c.Time = 1000 }), nil},
		{"taken too late", fresh, taken(func(c *TakeFlow) { c.Time = 1001 }), ErrExpired},
		{"taken twice", append(fresh[:1:1], take("new", "first")), taken(func(*TakeFlow) {}), ErrUsed},
		{"taken twice by one attempt", append(fresh[:1:1], take("new", "code2")), taken(func(*TakeFlow) {}), ErrUsed},
		{"taken after it is done", nil, take("login", "code2"), ErrUsed},
		{"taken by no attempt", fresh, taken(func(c *TakeFlow) { c.Attempt.ID = "" }), ErrInvalid},
		{"taken by no node", fresh, taken(func(c *TakeFlow) { c.Attempt.Node = "" }), ErrInvalid},
		{"unknown taken", nil, taken(func(*TakeFlow) {}), ErrNotFound},
	})
}

func TestClientRegistrationCommandsRefuseInvalidOrStaleWrites(t *testing.T) {
	zero := uint64(0)
	expecting := registration("client", 2)
	expecting.Expect = &zero
	runAttempts(t, signedIn, []attempt{
		{"anew", nil, registration("again", 2), nil},
		{"anew without a secret", nil, registration("public", 0), nil},
		{"a generation skipped", nil, registration("again", 3), ErrConflict},
		{"of no client", nil, registration("", 2), ErrInvalid},
		{"of no issuer", nil, &PutRegistration{Registration: Registration{ClientID: "c"}}, ErrInvalid},
		{"expected none", nil, expecting, ErrConflict},
		{"forgotten", nil, &DeleteRegistration{Issuer: issuer, ClientID: "client"}, nil},
		{"forgotten by who read another", nil, &DeleteRegistration{Issuer: issuer, ClientID: "old"}, ErrConflict},
		{"unknown forgotten", nil, &DeleteRegistration{Issuer: "https://none.example", ClientID: "client"}, ErrNotFound},
	})
}

func TestSecretsAreCreatedReplacedAndDeletedWithTheirRecords(t *testing.T) {
	r := signedIn(t)
	has := func(id string, generation uint64) {
		t.Helper()
		if s, ok := r.Read().Secret(id); ok != (generation > 0) || (ok && s.Generation != generation) {
			t.Fatalf("secret %s is %+v, want generation %d", id, s, generation)
		}
	}
	has(IdentityProviderSecret("corp"), 1)
	has(IdentityProviderSecret("other"), 0)
	has(RegistrationSecret(issuer), 1)
	has(SessionSecret("s1"), 1)
	// The sign-in flow "login" has finished, so its secret (the PKCE verifier) must be gone.
	has(FlowSecret("login"), 0)

	r.must(provider("corp", 2), registration("again", 2), loginFlow("open", "corp"))
	has(IdentityProviderSecret("corp"), 2)
	has(RegistrationSecret(issuer), 2)
	has(FlowSecret("open"), 1)

	r.must(take("open", "code"))
	// The callback has claimed the sign-in flow "open", but still needs the flow's secret (the PKCE verifier) to redeem the code.
	has(FlowSecret("open"), 1)
	r.must(&Purge{ExpiredBefore: 200})
	has(SessionSecret("s1"), 1)
	r.must(&Purge{ExpiredBefore: 1001})
	has(SessionSecret("s1"), 0)
	has(FlowSecret("open"), 1)
	r.must(&Purge{Time: 1000 + flowGrace})
	has(FlowSecret("open"), 1)
	r.must(&Purge{Time: 1001 + flowGrace})
	has(FlowSecret("open"), 0)
	if v := r.Read(); count(v.Sessions())+count(v.Flows()) != 0 {
		t.Fatalf("%d sessions and %d flows remain after they ended, want 0", count(v.Sessions()), count(v.Flows()))
	}

	r.must(registration("public", 0), &DeleteIdentityProvider{Name: "corp"})
	if n := count(r.Read().Secrets()); n != 0 {
		t.Fatalf("%d secrets are left, want 0", n)
	}
}

func TestDeletingAnIdentityProviderSignsOutOnlyItsOwnUsers(t *testing.T) {
	r := signedIn(t)
	other := session("s2", 2, "login2", "code2")
	other.User, other.Session.User = userOf("other", "zoe"), "other#zoe"
	r.must(loginFlow("login2", "other"), take("login2", "code2"), other)
	if s, ok := r.Read().SessionByHash(hashOf(1)); !ok || s.ID != "s1" {
		t.Fatalf("session %+v, want s1", s)
	}
	r.must(&DeleteIdentityProvider{Name: "corp"})
	v := r.Read()
	if _, ok := v.SessionByHash(hashOf(1)); ok {
		t.Error("a session outlived its identity provider")
	}
	if _, ok := v.SessionByHash(hashOf(2)); !ok {
		t.Error("deleting one identity provider ended a session of another")
	}
}

// elsewhere changes the issuer URL in a command that stores an identity provider, and returns the command.
func elsewhere(c *PutIdentityProvider) *PutIdentityProvider {
	c.Provider.Issuer = "https://other.example"
	return c
}

// The same subject at another issuer may be another person. So users must not survive a change of their identity provider's issuer, nor its
// deletion, after which a new provider could take the name.
func TestChangingAnIdentityProvidersIssuerDeletesItsUsers(t *testing.T) {
	for name, c := range map[string]Command{
		"another issuer": elsewhere(provider("corp", 2)),
		"deleted":        &DeleteIdentityProvider{Name: "corp", Time: 90},
	} {
		t.Run(name, func(t *testing.T) {
			r := connected(t)
			forAnn, forNobody := token("t2", "FinanceAgent", 2), token("t3", "FinanceAgent", 3)
			forAnn.Token.User = ann
			zoe := loginFlow("login2", "other")
			signIn := session("s2", 2, "login2", "code2")
			signIn.User, signIn.Session.User = userOf("other", "zoe"), "other#zoe"
			r.must(
				forAnn, forNobody, loginFlow("open", "corp"), connectFlow("bob's", bob), take("bob's", "code"),
				zoe, take("login2", "code2"), signIn, connectFlow("zoe's", "other#zoe"), c,
			)
			v := r.Read()
			if _, ok := v.SessionByHash(hashOf(2)); !ok || count(v.Sessions()) != 1 || count(v.Users()) != 1 {
				t.Errorf("%d sessions and %d users remain, want only the other provider's one of each", count(v.Sessions()), count(v.Users()))
			}
			for f := range v.Flows() {
				if f.IdP == "corp" || f.User == bob {
					t.Errorf("flow %+v survived the change of issuer", f)
				}
			}
			if usable(v, "t2") || !usable(v, "t3") {
				t.Error("want token t2 revoked and t3 usable")
			}
			if got := summaryOf(v, annLedger); got != "empty 2 due 0 failures 0" || count(v.PendingTokenRevocations()) != 1 {
				t.Errorf("credential = %q with %d pending revocations, want it empty with 1", got, count(v.PendingTokenRevocations()))
			}
			r.refuses(ErrNotFound, connectInNewFlow("bob's", bob, 1, "bob's")[2])
			r.must(elsewhere(provider("corp", 0)))
			if _, ok := r.Read().User(ann); ok {
				t.Error("a user of the previous issuer still exists")
			}
		})
	}
	r := connected(t)
	same := provider("corp", 2)
	same.Provider.ClientID = "another"
	r.must(same)
	if v := r.Read(); count(v.Users()) != 2 || count(v.Sessions()) != 1 || summaryOf(v, annLedger) == "empty 2 due 0 failures 0" {
		t.Errorf("with the same issuer: %d users, %d sessions, credential %q; want 2, 1 and the credential kept",
			count(v.Users()), count(v.Sessions()), summaryOf(v, annLedger))
	}
}

// When a user connects an account, a node redeems the authorization code and may be slow to store the tokens. So Purge keeps such an OAuth
// flow longer than a sign-in flow, or a flow that never got its code.
func TestPurgeKeepsOAuthFlowsLongerIfAnAccountsTokensMayStillArrive(t *testing.T) {
	r := signedIn(t)
	r.must(connectFlow("waits", ann), connectFlow("taken", ann), take("taken", "code"), loginFlow("login2", "corp"), take("login2", "code2"))
	r.must(&Purge{Time: 1001 + flowGrace})
	if _, ok := r.Read().Flow("taken"); !ok || count(r.Read().Flows()) != 1 {
		t.Errorf("got %d flows, want only the taken one", count(r.Read().Flows()))
	}
	r.must(&Purge{Time: 1001 + flowGrace, ExpiredBefore: 1001})
	if n := count(r.Read().Flows()); n != 0 {
		t.Errorf("got %d flows, want 0", n)
	}
}

func TestSignInRecordsSurviveASnapshot(t *testing.T) {
	r := connected(t)
	r.must(connectFlow("open", bob), &Revoke{Revocation: Revocation{ID: "rc", Kind: RevokeCredential, Subject: annLedger}})
	again := restored(t, snapshotOf(t, r.State))
	if !bytes.Equal(snapshotOf(t, r.State), snapshotOf(t, again.State)) {
		t.Fatal("the state differs after a snapshot and restore")
	}
	v := again.Read()
	settings, ok := v.Settings()
	if !ok || settings.PublicURL != "https://gateway.example" {
		t.Errorf("settings %+v, want the public URL to be restored", settings)
	}
	if f, ok := v.Flow("login"); !ok || !f.Done || f.Attempt.ID != "code" {
		t.Errorf("flow %+v, want it done by the attempt code", f)
	}
	if g, ok := v.Registration(issuer); !ok || g.ClientID != "client" {
		t.Errorf("registration %+v, want its client id to be restored", g)
	}
	if p, ok := v.IdentityProvider("corp"); !ok || p.Issuer != "https://corp.example" {
		t.Errorf("restored identity provider = %+v, want the issuer https://corp.example", p)
	}
	for what, n := range map[string]int{
		"users": count(v.Users()), "sessions": count(v.Sessions()), "flows": count(v.Flows()), "pending": count(v.PendingTokenRevocations()),
		"secrets": count(v.Secrets()), "registrations": count(v.Registrations()), "identity providers": count(v.IdentityProviders()),
	} {
		if n == 0 {
			t.Errorf("the restored state has no %s", what)
		}
	}
}
