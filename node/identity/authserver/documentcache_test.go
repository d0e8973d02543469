package authserver

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
)

const (
	hostedID   = "https://example.com/hosted.json"
	hostedKeys = "https://example.com/keys.json"
)

func respondWith(status int, contentType, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", contentType)
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}
}

func (f *fixture) publishHostedApp() {
	f.document("/hosted.json", clientDocument{ID: hostedID, URIs: []string{callback}, KeysURI: hostedKeys})
	f.document("/keys.json", jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: f.key.Public(), KeyID: "k1"}}})
}

// allowHostedApp authorizes an OAuth client that publishes its keys at a jwks_uri. The returned function refreshes the client's token and
// expects the given OAuth error code, or success if the code is empty.
func (f *fixture) allowHostedApp() (refresh func(want string)) {
	f.publishHostedApp()
	proof := func() map[string]string {
		assertion := f.signAssertion(map[string]any{"iss": hostedID, "sub": hostedID})
		return map[string]string{"client_id": hostedID, "client_assertion_type": assertionType, "client_assertion": assertion}
	}
	token := f.redeem(f.approve(map[string]string{"client_id": hostedID}), proof()).wants(f.t, "").RefreshToken
	return func(want string) {
		f.t.Helper()
		if got := f.renew(token, proof()).wants(f.t, want); want == "" {
			token = got.RefreshToken
		}
	}
}

// wantCondition checks that the server reports a health problem whose message contains text, or no problem if text is empty.
func (f *fixture) wantCondition(text string) {
	f.t.Helper()
	message := ""
	for _, c := range f.Conditions() {
		message += c.Message
	}
	if (message == "") != (text == "") || !strings.Contains(message, text) {
		f.t.Errorf("the condition says %q, want %q", message, text)
	}
}

func TestUnreachableClientDocumentDoesNotSignUsersOut(t *testing.T) {
	for name, page := range map[string]http.HandlerFunc{
		"403":            respondWith(http.StatusForbidden, "text/html", "<title>One moment</title>"),
		"404":            http.NotFound,
		"502":            respondWith(http.StatusBadGateway, "text/plain", ""),
		"redirect":       http.RedirectHandler("/challenge", http.StatusFound).ServeHTTP,
		"challenge page": respondWith(http.StatusOK, "text/html", "<title>One moment</title>"),
		"other JSON":     respondWith(http.StatusOK, "application/json", `{"error": "blocked"}`),
		"empty body":     respondWith(http.StatusOK, "application/json", ""),
	} {
		for _, path := range []string{"/hosted.json", "/keys.json"} {
			t.Run(name+path, func(t *testing.T) {
				f := newFixture(t)
				refresh := f.allowHostedApp()
				f.serve(path, page)
				f.wait(allowedStaleTTL - time.Second)
				refresh("")
				f.wantCondition("until 2026-12-02T08:00:00Z (fetch https://example.com" + path)
				f.wait(time.Second)
				refresh(unavailable)

				// Replace the server to empty its cache of client metadata documents, as a restart or a change of leader would.
				f.Server = New(f.conf)
				refresh(unavailable)
				f.wantCondition("neither sign in nor refresh")

				f.publishHostedApp()
				f.wait(failureTTL)
				refresh("")
				f.wantCondition("")
			})
		}
	}
}

func TestWithdrawnClientKeysAreNotServedFromTheStaleCache(t *testing.T) {
	f := newFixture(t)
	refresh := f.allowHostedApp()
	for _, page := range []http.HandlerFunc{respondWith(http.StatusOK, "application/json", `{"keys": []}`), http.NotFound} {
		f.serve("/keys.json", page)
		f.wait(documentTTL)
		refresh(invalidClient)
	}
}

func TestDeletingAClientDocumentBlocksItsAgentWithinAnHour(t *testing.T) {
	f := newFixture(t)
	for _, want := range []string{"", "", unavailable} {
		form := map[string]string{
			"grant_type": grantCredentials, "client_assertion_type": assertionType, "client_assertion": f.signAssertion(nil),
		}
		f.postToken(form).wants(t, want)
		f.serve("/robot.json", http.NotFound)
		f.wait(staleTTL / 2)
	}
	// The health warning about the client's missing metadata document must be gone, because the last failed fetch is no longer recent.
	f.wantCondition("")
}

func TestAnonymousOAuthRequestsCannotTriggerAHealthWarning(t *testing.T) {
	f := newFixture(t)
	refresh := f.allowHostedApp()
	refresh("")
	f.wait(documentTTL)
	for _, id := range []string{"https://example.com/missing.json", hostedID + "?other", hostedKeys} {
		f.renew("wrong", map[string]string{"client_id": id}).wants(t, invalidClient)
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	_, _ = f.Authorize(canceled, authorizeQuery(map[string]string{"client_id": hostedID}))
	f.wantCondition("")
	refresh("")
}
