package authserver

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestInvalidClientDocumentsAreRefused(t *testing.T) {
	f := newFixture(t)
	const id = "https://example.com/bad.json"
	json := func(body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_, _ = w.Write([]byte(body))
		}
	}
	f.serve("/moved.json", json(`{"client_id": "`+id+`", "redirect_uris": ["`+callback+`"]}`))
	for name, page := range map[string]http.HandlerFunc{
		"another client_id": json(`{"client_id": "https://example.com/app.json", "redirect_uris": ["` + callback + `"]}`),
		"no client_id":      json(`{"redirect_uris": ["` + callback + `"]}`),
		"too large": json(
			`{"client_id": "` + id + `", "redirect_uris": ["` + callback + `"], "x": "` + strings.Repeat("x", maxDocumentBytes) + `"}`,
		),
		"a secret": json(
			`{"client_id": "` + id + `", "redirect_uris": ["` + callback + `"], "token_endpoint_auth_method": "client_secret_basic"}`,
		),
		"no keys": json(
			`{"client_id": "` + id + `", "redirect_uris": ["` + callback + `"], "token_endpoint_auth_method": "private_key_jwt"}`,
		),
		"no object": json(`[]`),
		"redirect":  func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/moved.json", http.StatusFound) },
		"not JSON": func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write([]byte(`{"client_id": "` + id + `", "redirect_uris": ["` + callback + `"]}`))
		},
		"missing": http.NotFound,
	} {
		f.serve("/bad.json", page)
		f.wait(time.Hour)
		if _, err := f.Authorize(t.Context(), authorizeQuery(map[string]string{"client_id": id})); err == nil {
			t.Errorf("%s: the invalid client document was accepted", name)
		}
	}
}

func TestFailedFetchOfNewClientMetadataIsReportedWithoutRevealingTheResponse(t *testing.T) {
	f := newFixture(t)
	descriptions := map[string]bool{}
	for _, status := range []int{http.StatusForbidden, http.StatusNotFound, http.StatusOK} {
		path := fmt.Sprint("/blocked", status)
		f.serve(path, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "<p>Are you human?", status) })
		_, err := f.Authorize(t.Context(), authorizeQuery(map[string]string{"client_id": "https://example.com" + path}))
		refusal, ok := errors.AsType[*Error](err)
		if !ok || refusal.Code != invalidClient || !strings.Contains(refusal.Description, "could not fetch") {
			t.Fatalf("status %d: error = %v, want invalid_client that mentions the fetch", status, err)
		}
		descriptions[refusal.Description] = true
	}
	if len(descriptions) != 1 {
		t.Errorf("descriptions = %v, want the same for every response", descriptions)
	}
}

func TestClientDocumentDeterminesAuthMethods(t *testing.T) {
	const id, supported = "https://a.test/c", `, "token_endpoint_auth_methods_supported": `
	for document, want := range map[string]string{
		``:                                 "[none]",
		`, "jwks_uri": "https://a.test/k"`: "[private_key_jwt]",
		supported + `["none"]`:             "[none]",
		supported + `["client_secret_basic", "private_key_jwt", "none"], "jwks_uri": "https://a.test/k"`:        "[private_key_jwt none]",
		supported + `["private_key_jwt", "none"]`:                                                               "[none]",
		supported + `["private_key_jwt"]`:                                                                       "",
		supported + `["none"], "token_endpoint_auth_method": "tls_client_auth"`:                                 "[none]",
		supported + `["none"], "token_endpoint_auth_method": "private_key_jwt", "jwks_uri": "https://a.test/k"`: "[private_key_jwt]",
	} {
		c, err := readDocument(id, []byte(`{"client_id": "`+id+`"`+document+`}`))
		if (err == nil) != (want != "") || (err == nil && fmt.Sprint(c.auth) != want) {
			t.Errorf("document %s: client = %+v, %v, want the methods %q", document, c, err, want)
		}
	}
}

func TestClientDocumentURLsAreValidated(t *testing.T) {
	for address, want := range map[string]bool{
		"https://example.com/app.json": true, "https://example.com/a?v=1": true,
		"https://example.com": false, "https://example.com/": false, "http://example.com/a": false, "https://user@example.com/a": false,
		"https://example.com/a#b": false, "https://example.com/a/../b": false, "https://example.com/%2e%2e/b": false, "https:///a": false,
		"https://exämple.com/a": false,
	} {
		if got := checkDocumentURL(address) == nil; got != want {
			t.Errorf("document URL %s: accepted = %t, want %t", address, got, want)
		}
	}
}

func TestStaleClientMetadataIsUsedWhileItsServerIsDown(t *testing.T) {
	f := newFixture(t)
	refresh := f.redeem(f.approve(nil), nil).wants(t, "").RefreshToken
	f.serve("/app.json", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) })
	f.wait(allowedStaleTTL - time.Second)
	refresh = f.renew(refresh, nil).wants(t, "").RefreshToken
	f.wait(time.Minute)
	got := f.renew(refresh, nil).wants(t, unavailable)
	if got.ResponseRecorder.Code != http.StatusServiceUnavailable || got.Header().Get("Retry-After") == "" {
		t.Errorf("response = %d with headers %v, want 503 with Retry-After", got.ResponseRecorder.Code, got.Header())
	}
}

// The test has anonymous callers fill the cache of OAuth client metadata documents and stall as many downloads as they can. A client that a
// user has already authorized must still be served.
func TestMetadataFetchesForUnknownClientsDoNotDelayAuthorizedClients(t *testing.T) {
	f := newFixture(t)
	refresh := f.redeem(f.approve(nil), nil).wants(t, "").RefreshToken
	refresh = f.renew(refresh, nil).wants(t, "").RefreshToken
	ask := func(path string) {
		_, _ = f.Authorize(context.Background(), authorizeQuery(map[string]string{"client_id": "https://example.com" + path}))
	}
	for n := range maxDocuments {
		path := fmt.Sprint("/stranger", n)
		f.document(path, map[string]any{"client_id": "https://example.com" + path, "redirect_uris": []string{callback}})
		ask(path)
	}
	before := f.fetched
	refresh = f.renew(refresh, nil).wants(t, "").RefreshToken
	if f.fetched != before {
		t.Error("the document of a client in use was evicted and fetched again")
	}

	held, free := make(chan struct{}), make(chan struct{})
	defer close(free)
	f.serve("/slow", func(http.ResponseWriter, *http.Request) { held <- struct{}{}; <-free })
	for range maxFetches {
		go ask("/slow")
		<-held
	}
	f.wait(allowedStaleTTL)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	form := valuesOf(map[string]string{"grant_type": grantRefresh, "client_id": appID, "refresh_token": refresh})
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, PathToken, strings.NewReader(form.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	f.do(r).wants(t, "")
}

func TestClientDocumentsAreCached(t *testing.T) {
	f := newFixture(t)
	ask := func(id string) { _, _ = f.Authorize(t.Context(), authorizeQuery(map[string]string{"client_id": id})) }
	for _, test := range []struct {
		id    string
		after time.Duration
		want  int
	}{
		{appID, 0, 1},
		{appID, documentTTL - time.Second, 1},
		{appID, time.Second, 2},
		{"https://example.com/none", 0, 3},
		{"https://example.com/none", failureTTL - time.Second, 3},
		{"https://example.com/none", time.Second, 4},
	} {
		f.wait(test.after)
		ask(test.id)
		if f.fetched != test.want {
			t.Errorf("%s after %v: fetched %d times, want %d", test.id, test.after, f.fetched, test.want)
		}
	}
}
