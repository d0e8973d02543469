package credential

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// In MCP revision 2025-03-26, an MCP server is its own authorization server, and may publish no OAuth metadata at all.
func TestAccountsCanBeConnectedAtUpstreamsWithoutResourceMetadata(t *testing.T) {
	for name, test := range map[string]struct {
		paths string // the paths that the upstream serves besides its token endpoints
		page  string // the response body for paths that the upstream does not serve, or empty for status 404
		token string // the path at which the code must be redeemed
		says  string
	}{
		"metadata at the root": {paths: "/.well-known/oauth-authorization-server /start", token: "/exchange"},
		"no metadata":          {paths: "/authorize", token: "/token"},
		"a page for people":    {paths: "/authorize", page: "<html>", token: "/token"},
		"no authorization":     {says: "set spec.credential.issuer"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.setUpAccounts(newAuthority(t))
			var s *httptest.Server
			var redeemed string
			s = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Content-Type", "application/json")
				switch {
				case r.URL.Path == "/register" || r.URL.Path == "/clients":
					asked, _ := io.ReadAll(r.Body)
					w.WriteHeader(http.StatusCreated)
					fmt.Fprintf(w, `{"client_id":"registered","client_secret":"s",%s`, strings.TrimPrefix(string(asked), "{"))
				case r.URL.Path == "/token" || r.URL.Path == "/exchange":
					redeemed = r.URL.Path
					fmt.Fprint(w, `{"access_token":"a","token_type":"Bearer","expires_in":3600}`)
				case r.URL.Path == "/mcp":
					w.WriteHeader(http.StatusUnauthorized)
				case strings.HasPrefix(r.URL.Path, "/.well-known/oauth-authorization-server") && strings.Contains(test.paths, r.URL.Path):
					fmt.Fprintf(w, `{"issuer":%q,"authorization_endpoint":%q,"token_endpoint":%q,"registration_endpoint":%q,`+
						`"code_challenge_methods_supported":["S256"]}`,
						s.URL+"/", s.URL+"/start", s.URL+"/exchange", s.URL+"/clients")
				case r.URL.Path == "/authorize" && strings.Contains(test.paths, r.URL.Path):
					w.WriteHeader(http.StatusBadRequest)
				case test.page != "":
					w.Header().Set("Content-Type", "text/html")
					fmt.Fprint(w, test.page)
				default:
					http.NotFound(w, r)
				}
			}))
			t.Cleanup(s.Close)
			f.putOAuthCRM(raftfsm.Upstream{URL: s.URL + "/mcp"})
			to, err := f.Connect(t.Context(), ConnectRequest{User: ann, Upstream: "crm"})
			if test.says != "" {
				if err == nil || !strings.Contains(err.Error(), test.says) {
					t.Errorf("got %v, want %q", err, test.says)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			at, err := url.Parse(to)
			if err != nil || !strings.Contains(test.paths, at.Path) || at.Query().Get("code_challenge") == "" || at.Query().Has("resource") {
				t.Errorf("authorization URL = %s, want a known endpoint with PKCE and without resource", to)
			}
			if c := f.connect(); c.ClientID != "registered" || redeemed != test.token {
				t.Errorf("the code was redeemed at %q by client %s, want %q and the registered client", redeemed, c.ClientID, test.token)
			}
		})
	}
}
