package credential

import (
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// bindByHand stores the upstream "crm" with a client secret and explicit OAuth endpoints, so that no metadata has to be fetched.
func (f *fixture) bindByHand(a *authority, issuer string) *raftfsm.Upstream {
	f.t.Helper()
	secret := must(f.held.Named(raftfsm.KeyringControl).Seal(crypto.SecretString("secret"), crypto.ClientSecretBinding("crm", 1)))
	return f.putOAuthCRM(raftfsm.Upstream{
		URL: "https://crm.example/mcp", Issuer: issuer, AuthorizeURL: "https://app.example/authorize.nl?company=1", TokenURL: a.URL + "/token",
		ClientID: "me", ClientSecret: secret, SecretGeneration: 1, Scopes: []string{"mcp"}, TokenHeader: "X-Token", TokenScheme: "Bearer",
	})
}

// The fake authorization server follows NetSuite's documentation: its authorization and token endpoints are on different hosts, it uses
// PKCE and Basic authentication, and it sends expires_in as a string.
func TestConfiguredOAuthEndpointsNeedNoMetadata(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	f.setUpAccounts(a)
	u := f.bindByHand(a, "")
	a.setTokenHandler(func(w http.ResponseWriter, r *http.Request) {
		if id, secret, _ := r.BasicAuth(); id != "me" || secret != "secret" {
			respondWith(http.StatusUnauthorized, `{"error":"invalid_client"}`)(w, r)
			return
		}
		grant(w, r.FormValue("grant_type"), `,"refresh_token":"after-`+r.FormValue("grant_type")+`","expires_in":"3600"`)
	})
	to, err := f.Connect(t.Context(), ConnectRequest{User: ann, Upstream: "crm"})
	if !strings.HasPrefix(to, "https://app.example/authorize.nl?") || !strings.Contains(to, "=S256&company=1") {
		t.Errorf("Connect = %s, %v; want authorizeURL with its query and PKCE", to, err)
	}
	if err := f.Finish(t.Context(), f.begin(), url.Values{"code": {"code"}, "role": {"3"}}); err != nil {
		t.Fatal(err)
	}
	first, _ := f.Credential(t.Context(), u, ann)
	second, err := f.Rejected(t.Context(), u, ann, first)
	if err != nil || sent(first) != "Bearer authorization_code" || sent(second) != "Bearer refresh_token" ||
		second.Header[0].Name != "X-Token" {
		t.Errorf("got %v and then %v (err %v), want both tokens in X-Token", first.Authorization(), second.Authorization(), err)
	}
	if a.strays != 0 {
		t.Errorf("the authorization server got %d requests for metadata, want none", a.strays)
	}
}

func TestExplicitOAuthEndpointsAcceptOnlyTheConfiguredIssuer(t *testing.T) {
	for issuer, want := range map[string]error{"https://as.example": nil, "https://other.example": ErrIssuer, "": ErrIssuer} {
		f, a := newFixture(t), newAuthority(t)
		f.setUpAccounts(a)
		f.bindByHand(a, issuer)
		if err := f.Finish(t.Context(), f.begin(), url.Values{"code": {"code"}, "iss": {"https://as.example"}}); !isOne(err, want) {
			t.Errorf("issuer %q: Finish = %v, want %v", issuer, err, want)
		}
	}
}

func TestClientSecretIsNotSentToAnUpstreamsFormerTokenURL(t *testing.T) {
	f, earlier := newFixture(t), newAuthority(t)
	f.setUpAccounts(earlier)
	f.bindByHand(earlier, "https://as.example")
	if err := f.Finish(t.Context(), f.begin(), url.Values{"code": {"code"}}); err != nil {
		t.Fatal(err)
	}
	issuer := f.annsAccount().Issuer
	u := f.bindByHand(newAuthority(t), "https://as.example")
	if _, err := f.clientAuth(f.store.Read(), u, issuer, "me"); !errors.Is(err, ErrClientUnknown) {
		t.Errorf("the client for the earlier token endpoint: got %v, want ErrClientUnknown", err)
	}
}
