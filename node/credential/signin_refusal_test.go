package credential

import (
	"net/http"
	"net/url"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/storetest"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestDemandToSignInKeepsItsOldEffectUntilTheUpgradeIsFinished(t *testing.T) {
	r := signInRefresh{
		endpoint: endpoint{&Manager{store: &store{Store: storetest.New(t)}}},
		provider: &raftfsm.IdentityProvider{}, signIn: &raftfsm.Credential{Scope: raftfsm.ScopeOffline},
	}
	for code, want := range map[string]bool{"invalid_grant": true, "interaction_required": false} {
		demand := &tokenclient.Error{Outcome: tokenclient.Refused, Verdict: provider.InvalidToken, Code: code, Description: "AADSTS50076"}
		if got := r.explainFailure(t.Context(), demand); !got.Expired || got.IsDemand || got.RefusesUser != want {
			t.Errorf("%s gives %+v, want an expiry without a demand that refuses the user: %t", code, got, want)
		}
	}
}

func TestRefreshesOfASignInRepeatItsScopesAfterTheProviderIsEdited(t *testing.T) {
	f := newFixture(t)
	s := newBothServers(t)
	s.signInPath = "/oauth2/v2.0/token"
	s.setTokenHandler(func(url.Values) (int, string) { return http.StatusOK, `{"access_token":"new","expires_in":3600}` })
	p := raftfsm.IdentityProvider{Name: "corp", Issuer: s.URL, ClientID: "at corp", Scopes: []string{"profile", raftfsm.ScopeOffline}}
	f.must(&raftfsm.PutIdentityProvider{Provider: p})
	f.signIn(s, "s1", IdentityTokens{Access: crypto.SecretString("old")}, "refresh", time.Now().Add(time.Hour))
	p.Scopes = []string{"GroupMember.Read.All", raftfsm.ScopeOffline}
	f.must(&raftfsm.PutIdentityProvider{Provider: p})
	for range 2 {
		c, _ := identityOf(f.store.Read(), ann)
		if err := f.refresh.Renew(t.Context(), c.ID, c.Generation); err != nil {
			t.Fatal(err)
		}
		sent, _ := s.requests()
		if got, want := sent[len(sent)-1].Get("scope"), "openid profile offline_access"; got != want {
			t.Errorf("the refresh names the scopes %q, want %q", got, want)
		}
	}
}
