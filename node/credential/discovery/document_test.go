package discovery

import (
	"strings"
	"testing"
)

func TestClientMetadataDocumentIsEncodedAndValidated(t *testing.T) {
	const id = "https://gateway.example/oauth/client"
	good := ClientMetadata{
		ClientName: "Sallyport", RedirectURIs: []string{"https://gateway.example/callback"},
		GrantTypes:    []string{"authorization_code", "refresh_token"},
		ResponseTypes: []string{"code"}, TokenEndpointAuthMethod: AuthPrivateKeyJWT, JWKSURI: "https://gateway.example/oauth/jwks",
	}
	got, err := ClientMetadataDocument(id, good)
	want := `{"client_id":"https://gateway.example/oauth/client","client_name":"Sallyport",` +
		`"redirect_uris":["https://gateway.example/callback"],` +
		`"grant_types":["authorization_code","refresh_token"],"response_types":["code"],"token_endpoint_auth_method":"private_key_jwt",` +
		`"jwks_uri":"https://gateway.example/oauth/jwks"}`
	if err != nil || string(got) != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
	tests := map[string]struct {
		id     string
		change func(*ClientMetadata)
		want   string // text in the expected error, or empty for success
	}{
		"public":        {id, func(m *ClientMetadata) { m.TokenEndpointAuthMethod, m.JWKSURI = AuthNone, "" }, ""},
		"no name":       {id, func(m *ClientMetadata) { m.ClientName = "" }, "client_name"},
		"no redirects":  {id, func(m *ClientMetadata) { m.RedirectURIs = nil }, "redirect_uris"},
		"shared secret": {id, func(m *ClientMetadata) { m.TokenEndpointAuthMethod = AuthClientSecretBasic }, "client_secret_basic"},
		"no method":     {id, func(m *ClientMetadata) { m.TokenEndpointAuthMethod = "" }, "authentication"},
		"no keys":       {id, func(m *ClientMetadata) { m.JWKSURI = "" }, "jwks_uri"},
		"in clear":      {"http://gateway.example/oauth/client", nil, "not https"},
		"no path":       {"https://gateway.example", nil, "no path"},
		"root":          {"https://gateway.example/", nil, "no path"},
		"query":         {id + "?x", nil, "query"},
		"fragment":      {id + "#x", nil, "fragment"},
		"user":          {"https://u@gateway.example/oauth/client", nil, "user name"},
		"dots":          {"https://gateway.example/a/../client", nil, "dots"},
		"encoded dots":  {"https://gateway.example/a/%2e/client", nil, "dots"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			m := good
			if test.change != nil {
				test.change(&m)
			}
			_, err := ClientMetadataDocument(test.id, m)
			if (err == nil) != (test.want == "") || (err != nil && !strings.Contains(err.Error(), test.want)) {
				t.Errorf("got %v, want %q", err, test.want)
			}
		})
	}
}
