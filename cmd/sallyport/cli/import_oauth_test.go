package cli

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/importer"
	"github.com/sallyport-gateway/sallyport/crypto"
)

func TestDetectOAuthFindsBearerChallenges(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/login" && r.Header.Get("Authorization") == "" && !r.URL.Query().Has("key"):
			w.Header().Set("WWW-Authenticate", `Bearer resource_metadata="https://a.example"`)
			w.WriteHeader(http.StatusUnauthorized)
		case r.URL.Path == "/cloudflare":
			w.Header().Set("WWW-Authenticate", `Cloudflare-Access resource_metadata="https://a.example"`)
			http.Redirect(w, r, "/open", http.StatusFound)
		case r.URL.Path == "/api-gateway":
			w.Header().Set("X-Amzn-Remapped-WWW-Authenticate", "Bearer")
			w.WriteHeader(http.StatusUnauthorized)
		case r.URL.Path == "/moved":
			http.Redirect(w, r, "/login", http.StatusTemporaryRedirect)
		case r.URL.Path == "/basic":
			w.Header().Set("WWW-Authenticate", "Basic")
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	defer server.Close()
	keyed := map[string]crypto.Secret{"Authorization": crypto.SecretString("canary")}
	all := []importer.Upstream{
		{URL: server.URL + "/login"},
		{URL: server.URL + "/login?project=a"},
		{URL: server.URL + "/cloudflare"},
		{URL: server.URL + "/api-gateway"},
		{URL: server.URL + "/moved"},
		{URL: server.URL + "/login", Headers: keyed},
		{URL: server.URL + "/login?key=canary"},
		{URL: server.URL + "/open"},
		{URL: server.URL + "/basic"},
		{URL: "http://127.0.0.1:1/"},
	}
	detectOAuth(t.Context(), all)
	for i, u := range all {
		if u.OAuth != (i < 5) {
			t.Errorf("%s: OAuth = %v, want the opposite", u.URL, u.OAuth)
		}
	}
}
