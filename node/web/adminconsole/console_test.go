package adminconsole

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin"
)

func TestUntrustedTextIsEscaped(t *testing.T) {
	for _, c := range []struct {
		do       func(string) string
		in, want string
	}{
		{within, "/console/audit?user=a%40b.c", "/console/audit?user=a%40b.c"},
		{within, "//other.example/console/", Path},
		{within, `/console/../\other.example`, Path},
		{within, "/console/%2e%2e/logout", Path},
		{noFormula, " =1+1", "' =1+1"},
		{noFormula, "a@b", "a@b"},
		{shellWord, "crm/get", "crm/get"},
		{shellWord, "a'; b", `'a'"'"'; b'`},
		{shellWord, "a’; b", `'a'"’"'; b'`},
	} {
		if got := c.do(c.in); got != c.want {
			t.Errorf("%q became %q, want %q", c.in, got, c.want)
		}
	}
}

// plainSealer is a Sealer that does not encrypt, so that tests can read and write cookies.
type plainSealer struct{}

func (plainSealer) Seal(s crypto.Secret, _ crypto.Binding) ([]byte, error) { return s.Expose(), nil }

func (plainSealer) Open(b []byte, _ crypto.Binding) (crypto.Secret, error) {
	return crypto.NewSecret(b), nil
}

func TestEveryConsoleRouteEnforcesSignInCSRFAndReadOnlyChecks(t *testing.T) {
	isPost := func(key string, _ route) bool { return strings.HasPrefix(key, "POST") }
	for _, c := range []struct {
		name               string
		applies            func(string, route) bool
		cookie, csrf, site string
		readOnly           bool
		want               int
	}{
		{"no session", func(_ string, r route) bool { return !r.public }, "", "", "same-origin", false, http.StatusSeeOther},
		{"no CSRF token", isPost, "token=t", "", "same-origin", false, http.StatusForbidden},
		{"wrong CSRF token", isPost, "csrf=a", "b", "same-origin", false, http.StatusForbidden},
		{"other origin", isPost, "csrf=a", "a", "same-site", false, http.StatusForbidden},
		{"read-only", func(k string, r route) bool { return isPost(k, r) && !r.harmless }, "csrf=a", "a", "", true, http.StatusForbidden},
	} {
		h := New(Config{
			Sealer: plainSealer{}, ReadOnly: c.readOnly, Logger: slog.New(slog.DiscardHandler),
			API: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method != http.MethodGet || (r.URL.Path != "/v1/self" && r.URL.Path != "/v1/status") {
					t.Errorf("%s: a refused request called the API operation %s %s", c.name, r.Method, r.URL)
				}
				fmt.Fprint(w, `{"role":"owner"}`)
			}),
		})
		for key, route := range routes() {
			if !c.applies(key, route) {
				continue
			}
			method, path, _ := strings.Cut(key, " ")
			w, r := httptest.NewRecorder(), httptest.NewRequest(method, Path+path, strings.NewReader("csrf="+c.csrf))
			r.Header = http.Header{"Content-Type": {"application/x-www-form-urlencoded"}, "Sec-Fetch-Site": {c.site}}
			if value := base64.RawURLEncoding.EncodeToString([]byte(c.cookie)); value != "" {
				r.AddCookie(newCookie(sessionCookie, value, 0))
				r.AddCookie(newCookie(signInCookie, value, 0))
			}
			if h.ServeHTTP(w, r); w.Code != c.want || w.Header().Get("Content-Security-Policy") != contentPolicy {
				t.Errorf("%s: %s is answered with %d, want %d with the CSP", c.name, key, w.Code, c.want)
			}
		}
	}
}

func TestConsoleRoutesReferOnlyToExistingAPIOperations(t *testing.T) {
	w := httptest.NewRecorder()
	admin.New(admin.Config{}).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v1/openapi.json", http.NoBody))
	for key, route := range routes() {
		if route.operation != "" && !strings.Contains(w.Body.String(), `"operationId":"`+route.operation+`"`) {
			t.Errorf("%s names the unknown operation %s", key, route.operation)
		}
	}
}

func TestInProcessAPIClientReturnsAnErrorIfTheHandlerAborts(t *testing.T) {
	through := &inProcess{handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "{}")
		panic(http.ErrAbortHandler)
	})}
	if _, err := client.New(inProcessOrigin, crypto.Secret{}, through).Status(t.Context()); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("Status = %v, want io.ErrUnexpectedEOF", err)
	}
}
