package credential

import (
	"net/url"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestSignInSurvivesA502AtRefreshOnlyIfTheProviderAllowsTokenReuse(t *testing.T) {
	for reuse, want := range map[string]raftfsm.CredentialState{"": raftfsm.CredentialUncertain, "overlapping": raftfsm.CredentialActive} {
		f, s := newFixture(t), newBothServers(t)
		f.putOnBehalfUpstream(s, raftfsm.GrantTokenExchange, nil)
		f.signIn(s, "s1", IdentityTokens{Access: crypto.SecretString("old")}, "refresh 1", time.Now().Add(time.Hour))
		stored, _ := f.store.Read().IdentityProvider("corp")
		changed := *stored
		changed.Reuse = reuse
		f.must(&raftfsm.PutIdentityProvider{Provider: changed})
		s.setTokenHandler(func(url.Values) (int, string) { return 502, "" })
		before, _ := identityOf(f.store.Read(), ann)
		err := f.refresh.Renew(t.Context(), before.ID, before.Generation)
		if c, _ := identityOf(f.store.Read(), ann); err == nil || c.State != want {
			t.Errorf("reuse %q: after a 502 the sign-in is %s (err %v), want %s and an error", reuse, c.State, err, want)
		}
	}
}

func TestRefreshTokenOfAGoogleSignInIsTreatedAsNonRotating(t *testing.T) {
	c := &raftfsm.Credential{
		Upstream: raftfsm.IdentityUpstream("corp"), Issuer: "https://accounts.google.com", TokenURL: "https://oauth2.googleapis.com/token",
	}
	f := newFixture(t)
	f.must(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: c.Issuer}})
	if got := credentialProfile(f.store.Read(), c).Reuse; got.Rule != raftfsm.ReuseNonRotating {
		t.Errorf("a sign-in at Google has the reuse rule %s, want non-rotating", got)
	}
}
