package credential

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/node/credential/discovery"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// An MCP server without event streams answers GET with 405 before it checks for a token, so only POST gets its WWW-Authenticate header.
func TestUpstreamsAuthenticationChallengeIsRequestedWithPOST(t *testing.T) {
	f := newFixture(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost || r.Header.Get("Mcp-Method") != "tools/list" || r.Header.Get("Authorization") != "" {
			w.WriteHeader(http.StatusMethodNotAllowed)
			return
		}
		w.Header().Set("WWW-Authenticate", `Bearer resource_metadata="https://u.example/prm", scope="read write"`)
		w.WriteHeader(http.StatusUnauthorized)
	}))
	defer server.Close()
	got, _ := f.challenge(t.Context(), &raftfsm.Upstream{Name: "u", URL: server.URL + "/mcp"})
	if got.ResourceMetadata != "https://u.example/prm" || !slices.Equal(got.Scopes, []string{"read", "write"}) {
		t.Errorf("got %+v, want the metadata URL and the scopes of the challenge", got)
	}
}

func TestDynamicClientRegistrationPrefersAClientSecret(t *testing.T) {
	const basic, post = discovery.AuthClientSecretBasic, discovery.AuthClientSecretPost
	const none, jwt = discovery.AuthNone, discovery.AuthPrivateKeyJWT
	for _, test := range []struct {
		offered []string
		want    string
	}{
		{nil, basic},
		{[]string{none, basic, post}, post},
		{[]string{none, post}, post},
		{[]string{jwt, none}, none},
		{[]string{jwt}, basic},
	} {
		if got := authMethods(discovery.ServerMetadata{TokenEndpointAuthMethodsSupported: test.offered})[0]; got != test.want {
			t.Errorf("of %q: %s, want %s", test.offered, got, test.want)
		}
	}
}

func TestOfflineAccessPromptsForConsentUnlessAPromptIsConfigured(t *testing.T) {
	for _, test := range []struct {
		scope  string
		params map[string]string
		want   string
	}{
		{"offline_access", nil, "consent"},
		{"offline_access", map[string]string{"prompt": "login"}, "login"},
		{"read", nil, ""},
	} {
		f, a := newFixture(t), newAuthority(t)
		f.setUpAccounts(a)
		f.putOAuthCRM(raftfsm.Upstream{
			URL: "https://crm.example/mcp", Issuer: a.URL, ClientID: "me", Scopes: []string{test.scope}, AuthorizeParams: test.params,
		})
		to, err := f.Connect(t.Context(), ConnectRequest{User: ann, Upstream: "crm"})
		if err != nil {
			t.Fatal(err)
		}
		if at, err := url.Parse(to); err != nil || at.Query().Get("prompt") != test.want {
			t.Errorf("%s, %v: sent to %s, want the prompt %q", test.scope, test.params, to, test.want)
		}
	}
}
