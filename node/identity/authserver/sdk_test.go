package authserver

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/auth"
	"github.com/modelcontextprotocol/go-sdk/auth/extauth"
	"github.com/modelcontextprotocol/go-sdk/oauthex"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// network is an in-memory http.RoundTripper that serves the authorization server under test and a fake MCP endpoint.
type network struct{ f *fixture }

func (n network) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	switch {
	case r.URL.Host != "gateway.test":
		return nil, errors.New("no such host")
	case r.URL.Path == "/.well-known/oauth-protected-resource/mcp/crm":
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(map[string]any{
			"resource": base + "/mcp/crm", "authorization_servers": []string{base}, "scopes_supported": Scopes(),
		})
	default:
		if r.Body == nil {
			r.Body = http.NoBody
		}
		n.f.ServeHTTP(w, r)
	}
	resp := w.Result()
	resp.Request = r
	return resp, nil
}

// authorize gives a 401 response to an OAuth handler of the official MCP SDK, and returns the claims of the access token that it obtains.
func (f *fixture) authorize(handler auth.OAuthHandler) *AccessToken {
	f.t.Helper()
	req := httptest.NewRequest(http.MethodPost, base+"/mcp/crm", http.NoBody)
	refused := &http.Response{StatusCode: http.StatusUnauthorized, Body: http.NoBody, Request: req, Header: http.Header{
		"Www-Authenticate": {`Bearer resource_metadata="` + base + `/.well-known/oauth-protected-resource/mcp/crm"`},
	}}
	if err := handler.Authorize(f.t.Context(), req, refused); err != nil {
		f.t.Fatal(err)
	}
	source, err := handler.TokenSource(f.t.Context())
	if err != nil {
		f.t.Fatal(err)
	}
	got, err := source.Token()
	if err != nil {
		f.t.Fatal(err)
	}
	token, err := f.Verify(got.AccessToken)
	if err != nil {
		f.t.Fatal(err)
	}
	return token
}

func TestSDKClientsCompleteTheAuthorizationCodeFlow(t *testing.T) {
	f := newFixture(t)
	f.settings(func(s *raftfsm.Settings) { s.Registration = true })
	consent := func(ctx context.Context, args *auth.AuthorizationArgs) (*auth.AuthorizationResult, error) {
		r, err := f.Authorize(ctx, queryOf(t, args.URL))
		if err != nil {
			return nil, err
		}
		address, err := f.Approve(ctx, r, "corp#alice", "")
		if err != nil {
			return nil, err
		}
		answer := queryOf(t, address)
		return &auth.AuthorizationResult{Code: answer.Get("code"), State: answer.Get("state"), Iss: answer.Get("iss")}, nil
	}
	client := &http.Client{Transport: network{f}}
	for name, conf := range map[string]auth.AuthorizationCodeHandlerConfig{
		"metadata document": {ClientIDMetadataDocumentConfig: &auth.ClientIDMetadataDocumentConfig{URL: appID}},
		"registration": {DynamicClientRegistrationConfig: &auth.DynamicClientRegistrationConfig{
			Metadata: &oauthex.ClientRegistrationMetadata{RedirectURIs: []string{callback}, ClientName: "An App"},
		}},
	} {
		conf.Client = client
		conf.AuthorizationCodeFetcher = consent
		conf.RedirectURL = callback
		handler, err := auth.NewAuthorizationCodeHandler(&conf)
		if err != nil {
			t.Fatal(err)
		}
		if token := f.authorize(handler); token.User != "corp#alice" || token.Audience != base+"/mcp/crm" {
			t.Errorf("%s: token = %+v, want user corp#alice and audience /mcp/crm", name, token)
		}
	}
	agent := &oauthex.ClientCredentials{ClientID: "FinanceAgent", ClientSecretAuth: &oauthex.ClientSecretAuth{ClientSecret: f.agent}}
	handler, err := extauth.NewClientCredentialsHandler(&extauth.ClientCredentialsHandlerConfig{HTTPClient: client, Credentials: agent})
	if err != nil {
		t.Fatal(err)
	}
	if token := f.authorize(handler); token.Agent != "FinanceAgent" || token.Audience != base {
		t.Errorf("token = %+v, want FinanceAgent and the base URL as the audience", token)
	}
}
