package authserver

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (f *fixture) get(path string) *reply {
	f.t.Helper()
	return f.do(httptest.NewRequest(http.MethodGet, path, http.NoBody))
}

func (f *fixture) settings(change func(*raftfsm.Settings)) {
	s := raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: base}
	change(&s)
	f.state.Must(&raftfsm.PutSettings{Settings: s})
}

func TestAuthorizationServerMetadataReflectsTheClusterSettings(t *testing.T) {
	f := newFixture(t)
	var m map[string]any
	if err := json.Unmarshal(f.get(PathMetadata).Body.Bytes(), &m); err != nil {
		t.Fatal(err)
	}
	if m["issuer"] != base || m["token_endpoint"] != base+"/oauth/token" || m["client_id_metadata_document_supported"] != true ||
		m["registration_endpoint"] != nil {
		t.Errorf("metadata = %v, want the issuer, the token endpoint, client documents and no registration", m)
	}
	if scopes, _ := m["scopes_supported"].([]any); !slices.Contains(scopes, any("offline_access")) {
		t.Errorf("scopes_supported = %v, want offline_access among them", scopes)
	}
	f.settings(func(s *raftfsm.Settings) { s.Registration = true })
	if !strings.Contains(f.get(PathMetadata).Body.String(), base+"/oauth/register") {
		t.Error("the registration endpoint is missing")
	}
	f.settings(func(s *raftfsm.Settings) { s.NoClientDocuments = true })
	if strings.Contains(f.get(PathMetadata).Body.String(), "client_id_metadata_document_supported") {
		t.Error("the metadata advertises client documents although they are disabled")
	}
}

func TestAuthorizationServerIsDisabledWithoutAPublicURL(t *testing.T) {
	f := newFixture(t)
	f.settings(func(s *raftfsm.Settings) { s.PublicURL = "" })
	for _, path := range []string{PathMetadata, PathKeys} {
		if got := f.get(path); got.ResponseRecorder.Code != http.StatusNotFound {
			t.Errorf("GET %s = %d, want 404", path, got.ResponseRecorder.Code)
		}
	}
	if got := f.postToken(nil); got.ResponseRecorder.Code != http.StatusNotFound {
		t.Errorf("token endpoint status = %d, want 404", got.ResponseRecorder.Code)
	}
	if _, err := f.Authorize(t.Context(), authorizeQuery(nil)); err == nil {
		t.Error("Authorize succeeded without a public URL")
	}
}

func TestEndpointsAllowCrossOriginRequests(t *testing.T) {
	f := newFixture(t)
	for _, path := range []string{PathMetadata, PathKeys, PathToken, PathRegister, PathRevoke} {
		r := httptest.NewRequest(http.MethodOptions, path, http.NoBody)
		r.Header.Set("Origin", "http://localhost:6274")
		got := f.do(r)
		h := got.Header()
		if got.ResponseRecorder.Code != http.StatusNoContent || h.Get("Access-Control-Allow-Origin") != "*" ||
			h.Get("Access-Control-Allow-Credentials") != "" ||
			!strings.Contains(h.Get("Access-Control-Allow-Headers"), "Authorization") {
			t.Errorf("preflight of %s = %d with %v, want 204 that allows any origin and Authorization, without credentials",
				path, got.ResponseRecorder.Code, h)
		}
	}
}

func (f *fixture) register(body string) *reply {
	f.t.Helper()
	return f.do(httptest.NewRequest(http.MethodPost, PathRegister, strings.NewReader(body)))
}

func TestDynamicRegistrationValidatesMetadataAndCreatesAUsableClient(t *testing.T) {
	f := newFixture(t)
	if got := f.register(`{}`); got.ResponseRecorder.Code != http.StatusNotFound {
		t.Fatalf("status with registration disabled = %d, want 404", got.ResponseRecorder.Code)
	}
	f.settings(func(s *raftfsm.Settings) { s.Registration = true })
	for name, test := range map[string]struct{ body, code string }{
		"no JSON":     {`x`, invalidMetadata},
		"no redirect": {`{}`, invalidRedirectURI},
		"script":      {`{"redirect_uris": ["javascript://x/%0aalert(1)"]}`, invalidRedirectURI},
		"plain http":  {`{"redirect_uris": ["https://a.test/", "http://a.test/"]}`, invalidRedirectURI},
		"private key": {`{"redirect_uris": ["https://a.test/"], "token_endpoint_auth_method": "private_key_jwt"}`, invalidMetadata},
		"implicit":    {`{"redirect_uris": ["https://a.test/"], "response_types": ["token"]}`, invalidMetadata},
	} {
		if got := f.register(test.body); got.Code != test.code {
			t.Errorf("%s: error code = %q, want %q", name, got.Code, test.code)
		}
	}
	got := f.register(
		`{"redirect_uris": ["` + callback + `"], "client_name": "An App", "client_uri": "javascript:x", "application_type": "web"}`,
	)
	var n registration
	if err := json.Unmarshal(got.Body.Bytes(), &n); err != nil || got.ResponseRecorder.Code != http.StatusCreated || n.Secret == "" ||
		n.URI != "" || n.SecretExpiresAt == nil {
		t.Fatalf("registration = %d %s, want 201 with a secret and its expiry", got.ResponseRecorder.Code, got.Body)
	}
	client := map[string]string{"client_id": n.ID, "client_secret": n.Secret}
	f.redeem(f.approve(map[string]string{"client_id": n.ID}), map[string]string{
		"client_id": n.ID, "client_secret": "x",
	}).wants(t, invalidClient)
	refresh := f.redeem(f.approve(map[string]string{"client_id": n.ID}), client).wants(t, "").RefreshToken
	// Wait until an unused client registration would have expired. This client must remain valid, because a user has authorized it.
	f.wait(2 * unusedRegistrationTTL)
	f.renew(refresh, client).wants(t, "")

	got = f.register(`{"redirect_uris": ["cursor://x/cb"], "token_endpoint_auth_method": "none"}`)
	var unused registration
	if err := json.Unmarshal(got.Body.Bytes(), &unused); err != nil || unused.Secret != "" {
		t.Fatalf("registration = %s, want a client without a secret", got.Body)
	}
}

func TestRevocationEndpointRevokesOnlyTheClientsOwnTokens(t *testing.T) {
	f := newFixture(t)
	f.document("/other.json", map[string]any{"client_id": "https://example.com/other.json", "redirect_uris": []string{callback}})
	revoke := func(client, token string) *reply {
		return f.post(PathRevoke, valuesOf(map[string]string{"client_id": client, "token": token}))
	}
	given := f.redeem(f.approve(nil), nil).wants(t, "")
	id := f.accessToken(given).Authorization
	for name, attempt := range map[string][2]string{
		"unknown token":      {appID, "x"},
		"only the id":        {appID, refreshPrefix + id + "_x"},
		"of another client":  {"https://example.com/other.json", given.RefreshToken},
		"access of another ": {"https://example.com/other.json", given.AccessToken},
	} {
		revoke(attempt[0], attempt[1]).wants(t, "")
		if _, ok := f.state.Read().Authorization(id); !ok {
			t.Fatalf("%s: the authorization was revoked, want it kept", name)
		}
	}
	revoke(appID, given.RefreshToken).wants(t, "")
	f.renew(given.RefreshToken, nil).wants(t, invalidGrant)
	given = f.redeem(f.approve(nil), nil).wants(t, "")
	revoke(appID, given.AccessToken).wants(t, "")
	f.renew(given.RefreshToken, nil).wants(t, invalidGrant)
	// Revoking the same token a second time must also succeed (RFC 7009 section 2.2).
	revoke(appID, given.AccessToken).wants(t, "")

	form := map[string]string{"client_id": "FinanceAgent", "client_secret": f.agent, "grant_type": grantCredentials}
	form["token"] = f.postToken(form).AccessToken
	f.post(PathRevoke, valuesOf(form)).wants(t, unsupportedTokenType)
	revoke(signerID, "x").wants(t, invalidClient)
}

func TestAuthorizationServerRunReturnsWhenItsContextIsCancelled(t *testing.T) {
	f := newFixture(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	f.keys.IsNeeded = func(view raftfsm.View) bool {
		cancel()
		return isEnabled(view)
	}
	f.Run(ctx)
	for range f.state.Read().SigningKeys() {
		return
	}
	t.Error("Run created no signing key")
}
