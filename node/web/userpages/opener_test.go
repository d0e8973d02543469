package userpages

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// An app may open the sign-in in a popup, which loses window.opener if any response has a strict Cross-Origin-Opener-Policy. That includes
// redirects and error pages, which most of this test's requests get because they have no session.
func TestOnlyPagesOfThePopupFlowKeepWindowOpener(t *testing.T) {
	f := newFixture(t)
	handlers := map[string]http.HandlerFunc{"with a leader": f.console.ServeHTTP, "without a leader": f.console.Interrupted}
	for want, paths := range map[string][]string{
		"unsafe-none": {"/oauth/authorize", "/login", "/login?idp=none", "/callback", "/callback/a", "/connect/crm", "/connect/crm/return"},
		"same-origin": {"/", "/login/admin", "/logout", "/connect", "/servers", "/tokens", "/approvals", "/approvals/a", "/nothing"},
	} {
		for _, path := range paths {
			for name, handler := range handlers {
				w := httptest.NewRecorder()
				handler(w, httptest.NewRequest(http.MethodGet, f.gateway.URL+path, nil))
				if got := w.Header().Get("Cross-Origin-Opener-Policy"); got != want {
					t.Errorf("%s %s: the opener policy is %q, want %q", path, name, got, want)
				}
				if got := w.Header().Get("Content-Security-Policy"); !strings.Contains(got, "frame-ancestors 'none'") {
					t.Errorf("%s %s: the content policy is %q, want one that forbids frames", path, name, got)
				}
			}
		}
	}
}
