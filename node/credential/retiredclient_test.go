package credential

import (
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestFormerOAuthClientOfAnUpstreamRevokesTokensOnlyAtItsOwnEndpoint(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	u := *f.setUpAccounts(a)
	secret, err := f.held.Named(raftfsm.KeyringControl).Seal(crypto.SecretString("old"), crypto.ClientSecretBinding(u.Name, 1))
	if err != nil {
		t.Fatal(err)
	}
	u.ClientSecret, u.SecretGeneration = secret, 1
	f.putOAuthCRM(u)
	f.connect()
	f.apply(&raftfsm.DeleteUpstream{Name: u.Name})
	d := *slices.Collect(f.store.Read().PendingTokenRevocations())[0]
	for address, want := range map[string]string{d.RevocationURL: "old", a.URL + "/other": ""} {
		d.RevocationURL = address
		if _, auth, err := (endpoint{f.Manager}).revokingClient(&d); err != nil || auth.Secret.ExposeString() != want {
			t.Errorf("the secret for %s is %q (err %v), want %q", address, auth.Secret.ExposeString(), err, want)
		}
	}
	if left := f.sendRevocations(); len(left) != 0 || len(a.revokedTokens()) != 1 {
		t.Errorf("pending = %v, revoked = %q; want none pending and one revoked", left, a.revokedTokens())
	}
}

func TestSignInTokensAreRevokedWithTheIdentityProvidersFormerOAuthClient(t *testing.T) {
	s := newBothServers(t)
	put := func(issuer, client string) raftfsm.Command {
		return &raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: issuer, ClientID: client}}
	}
	revokeAnn := &raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeUser, Subject: ann}}
	for name, commands := range map[string][]raftfsm.Command{
		"deleted":        {&raftfsm.DeleteIdentityProvider{Name: "corp"}},
		"another issuer": {put(s.URL+"/other", "at corp")},
		"another client": {put(s.URL, "other"), &raftfsm.Purge{}, revokeAnn},
	} {
		f := newFixture(t)
		// Add an upstream that uses token exchange, because the gateway would otherwise have no reason to store the tokens of ann's sign-in.
		f.putOnBehalfUpstream(s, raftfsm.GrantTokenExchange, nil)
		f.signIn(s, "first", IdentityTokens{Access: crypto.SecretString("access")}, "refresh", time.Now().Add(time.Hour))
		s.setTokenHandler(func(url.Values) (int, string) { return 200, "{}" })
		f.must(commands...)
		left := f.sendRevocations()
		if _, clients := s.requests(); len(left) != 0 || !slices.Equal(clients, []string{"/revoke at+corp"}) {
			t.Errorf("%s: pending = %v, requests = %q; want one authenticated revocation", name, left, clients)
		}
	}
}
