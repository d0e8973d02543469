package provider

import (
	"strings"
	"testing"
)

func TestRefreshRequestIncludesScopesOnlyForEntra(t *testing.T) {
	const entra, proxied = "https://login.microsoftonline.com/t/oauth2/v2.0/token", "https://login.corp.example/t/oauth2/v2.0/token"
	for _, test := range []struct{ tokenURL, granted, want string }{
		{entra, "openid offline_access api://gateway/access", "openid offline_access api://gateway/access"},
		{proxied, "openid api://gateway/access", "openid api://gateway/access offline_access"},
		{entra, "api://files/.default", "api://files/.default offline_access"},
		{entra, "api://files/read api://files/.default", "api://files/read offline_access"},
		{entra, "", ""},
		{"https://login.salesforce.com/services/oauth2/token", "api refresh_token", ""},
		{"https://as.example/token", "openid api://gateway/access", ""},
	} {
		if got := strings.Join(For("", test.tokenURL).RefreshScopes(strings.Fields(test.granted)), " "); got != test.want {
			t.Errorf("a refresh of %q at %s names the scopes %q, want %q", test.granted, test.tokenURL, got, test.want)
		}
	}
	if got := For("", proxied).Reuse; got != Default().Reuse {
		t.Errorf("the path alone selects the reuse rule %v, want the default", got)
	}
}
