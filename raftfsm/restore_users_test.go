package raftfsm

import (
	"errors"
	"testing"
)

func TestRestoreRevertsResourcesButKeepsUsersSessionsAndAccounts(t *testing.T) {
	r := connected(t)
	forAnn := token("t2", "FinanceAgent", 2)
	forAnn.Token.User = ann
	r.must(forAnn, loginFlow("open", "corp"))
	archive := snapshotOf(t, r.State)
	r.must(
		provider("corp", 2), provider("later", 1), &PutUser{User: userOf("later", "zoe")}, &PutUser{User: userOf("corp", "carol")},
		registration("again", 2),
		&PutSettings{Settings: Settings{Name: SettingsName, PublicURL: "https://later.example"}},
		loginFlow("login2", "corp"), take("login2", "c2"), session("s2", 2, "login2", "c2"),
	)
	r.must(connectInNewFlow("bob", bob, 1, "bob's")...)
	v := restore(t, r, archive, true).Read()
	if n := count(v.Sessions()); n != 2 {
		t.Errorf("the merge kept %d sessions, want 2", n)
	}
	if s, ok := v.Settings(); !ok || s.PublicURL != "https://gateway.example" {
		t.Errorf("settings %+v, want the archive's public URL", s)
	}
	if p, _ := v.IdentityProvider("corp"); p.SecretGeneration != 1 || count(v.IdentityProviders()) != 2 {
		t.Errorf("%d identity providers with corp = %+v, want 2, and corp's secret in generation 1", count(v.IdentityProviders()), p)
	}
	if g, _ := v.Registration(issuer); g.ClientID != "again" {
		t.Errorf("registration %+v, want the current client id", g)
	}
	if _, ok := v.User("corp#carol"); !ok || count(v.Users()) != 3 {
		t.Errorf("got %d users, want 3, including carol", count(v.Users()))
	}
	if x, _ := v.GatewayToken("t2"); x.User != ann || !usable(v, "t2") {
		t.Errorf("token %+v, want a usable token for ann", x)
	}
	for _, id := range []string{annLedger, bobLedger} {
		if got, want := summaryOf(v, id), summaryOf(r.Read(), id); got != want || !wouldSendToken(v, id) {
			t.Errorf("%s is %q, want %q with a refresh token that may be sent", id, got, want)
		}
	}
}

func TestRestoreThatRevertsAnIssuerChangeRemovesTheNewIssuersUsers(t *testing.T) {
	r := connected(t)
	forAnn := token("t2", "FinanceAgent", 2)
	forAnn.Token.User = ann
	r.must(forAnn)
	archive := snapshotOf(t, r.State)
	r.must(elsewhere(provider("corp", 2)), &PutUser{User: userOf("corp", "eve")})
	v := restore(t, r, archive, true).Read()
	if _, ok := v.User("corp#eve"); ok || count(v.Users()) != 2 {
		t.Errorf("got %d users, want 2, without eve", count(v.Users()))
	}
	if usable(v, "t2") {
		t.Error("the merge restored a token that was revoked with its user")
	}
}

// A refresh token is waiting to be revoked at its authorization server when a backup is restored. It must stay in the queue, and no new
// token may reuse its version number (generation).
func TestRestoreKeepsPendingTokenRevocations(t *testing.T) {
	r := connected(t)
	archive := snapshotOf(t, r.State)
	r.must(connectInNewFlow("second", ann, 2, "2nd")...)
	// Moving the upstream to another host discards ann's second refresh token, and queues it for revocation.
	r.must(moved())
	m := restore(t, r, archive, true)
	if got := summaryOf(m.Read(), annLedger); got != "uncertain 1 due 0 failures 0" || count(m.Read().PendingTokenRevocations()) != 1 {
		t.Fatalf("credential = %q with %d pending revocations, want it uncertain with 1", got, count(m.Read().PendingTokenRevocations()))
	}
	m.refuses(ErrConflict, begin("a2"))
	if next := m.Read().NextGeneration(annLedger); next != 3 {
		t.Fatalf("the next generation is %d, want 3", next)
	}
	m.must(connectInNewFlow("third", ann, 3, "3rd")...)
	m.must(&EndPendingTokenRevocation{ID: RefreshSecret(annLedger, 2)})
	if got := summaryOf(m.Read(), annLedger); got != "active 3 refresh 3rd due 700 failures 0" {
		t.Fatalf("credential = %q, want \"active 3 refresh 3rd due 700 failures 0\"", got)
	}
}

func TestRestoreDoesNotReactivateRevokedOrBrokenUserCredentials(t *testing.T) {
	for _, c := range []struct {
		name          string
		before, since []Command
		want          string
	}{
		{"nothing since", nil, nil, "active 1 refresh first due 700 failures 0"},
		{
			"uncertain before",
			[]Command{begin("a1"), complete("a1", RefreshUncertain)},
			nil,
			"uncertain 1 refresh first attempt a1 due 0 failures 1",
		},
		{"ended before", []Command{begin("a1"), complete("a1", RefreshEnded)}, nil, "ended 2 due 0 failures 1"},
		{"revoked before", []Command{revokeLedger("rc")}, nil, "revoked 2 due 0 failures 0"},
		{"revoked since", nil, []Command{revokeLedger("rc")}, "revoked 2 due 0 failures 0"},
		{"revoked since, and purged", nil, []Command{revokeLedger("rc"), &Purge{RecordedBefore: 900}}, "revoked 2 due 0 failures 0"},
		{
			"revoked since, and connected anew", nil, append([]Command{revokeLedger("rc")}, connectInNewFlow("again", ann, 3, "other")...),
			"active 3 refresh other due 700 failures 0",
		},
		{"upstream deleted since", nil, []Command{&DeleteUpstream{Name: "ledger"}}, "uncertain 1 due 0 failures 0"},
		{"upstream deleted since, then the user revoked", nil, []Command{
			&DeleteUpstream{Name: "ledger"}, &Revoke{Time: 90, Revocation: Revocation{ID: "ru", Kind: RevokeUser, Subject: ann}},
		}, "revoked 2 due 0 failures 0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := connected(t)
			r.must(c.before...)
			archive := snapshotOf(t, r.State)
			r.must(c.since...)
			if got := summaryOf(restore(t, r, archive, true).Read(), annLedger); got != c.want {
				t.Errorf("credential = %q, want %q", got, c.want)
			}
		})
	}
}

// If a backup's secrets cannot be decrypted, an identity provider is restored without its client secret. A dynamic OAuth client
// registration is dropped instead, so that the gateway registers again.
func TestRestoreWithUnreadableSecretsKeepsIdentityProvidersButNotOAuthRegistrations(t *testing.T) {
	r := connected(t)
	nothing := func(SealedValue) (map[string][]byte, error) { return nil, nil }
	s, err := Merge(newCluster(t).State, r.State, MergeOptions{Reseal: nothing})
	if err != nil {
		t.Fatal(err)
	}
	m := restored(t, written(t, s))
	v := m.Read()
	p, _ := v.IdentityProvider("corp")
	_, registered := v.Registration(issuer)
	if n := count(v.Secrets()); n != 0 || p.SecretGeneration != 1 || registered {
		t.Errorf("%d secrets, identity provider %+v, registered = %v; want no secret, the provider kept and no registration", n, p, registered)
	}
	if got := summaryOf(v, annLedger); got != "empty 2 due 0 failures 0" {
		t.Errorf("credential = %q, want \"empty 2 due 0 failures 0\"", got)
	}
	m.must(provider("corp", 2), registration("again", 1))
}

func TestRestoreFailsIfASecretCannotBeReencrypted(t *testing.T) {
	fails := errors.New("no key")
	for name, c := range map[string]struct {
		reseal func() (map[string][]byte, error)
		want   error
	}{
		"under a retired key": {func() (map[string][]byte, error) { return map[string][]byte{"": sealed(99, "x")}, nil }, ErrConflict},
		"that fails":          {func() (map[string][]byte, error) { return nil, fails }, fails},
	} {
		r := connected(t)
		reseal := func(v SealedValue) (map[string][]byte, error) {
			if v.Place == SealedSecret {
				return c.reseal()
			}
			return sameValue(v)
		}
		_, err := Merge(r.State, r.State, MergeOptions{Reseal: reseal})
		if !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}
