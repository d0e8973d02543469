package cli

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/importer"
	"github.com/sallyport-gateway/sallyport/crypto"
)

func TestImportDetectsWhichServersRequireOAuth(t *testing.T) {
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
		case r.URL.Path == "/portal":
			http.Redirect(w, r, "/open", http.StatusFound)
		case r.URL.Path == "/down":
			panic(http.ErrAbortHandler)
		case r.URL.Path == "/busy":
			w.WriteHeader(http.StatusServiceUnavailable)
		case r.URL.Path == "/page":
			w.Header().Set("Content-Type", "text/html")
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
		{URL: server.URL + "/down?key=canary"},
		{URL: server.URL + "/busy"},
		{URL: server.URL + "/page"},
		{URL: server.URL + "/portal"},
	}
	detectOAuth(t.Context(), all)
	for i, u := range all {
		if u.OAuth != (i < 5) {
			t.Errorf("%s: OAuth = %v, want the opposite", u.URL, u.OAuth)
		}
		notes := strings.Join(u.Notes, " ")
		if wantNote := i >= 8; strings.Contains(notes, "could not find out") != wantNote || strings.Contains(notes, "canary") {
			t.Errorf("%s: the notes are %q, want one that the probe failed: %t, and no key", u.URL, notes, wantNote)
		}
	}
}
