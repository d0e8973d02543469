package forward

import (
	"net/http/httptest"
	"strings"
	"testing"
)

func TestRequestsThatSpendACodeOrTokenAreClassifiedAsSingleUse(t *testing.T) {
	t.Parallel()
	for request, want := range map[string]bool{
		// A token request consumes an authorization code or a refresh token, so it counts as single-use.
		"POST /oauth/token":                  true,
		"GET /callback?code=x":               true,
		"GET /callback/issuer?code=x":        true,
		"POST /connect/crm":                  true,
		"POST /oauth/register":               false,
		"GET /connect/crm":                   false,
		"GET /oauth/jwks":                    false,
		"POST /idp/corp/backchannel-logout":  false,
		"DELETE /idp/corp/scim/v2/Users/ann": false,
	} {
		method, target, _ := strings.Cut(request, " ")
		if got := isSingleUse(httptest.NewRequest(method, target, nil)); got != want {
			t.Errorf("isSingleUse(%s) = %v, want %v", request, got, want)
		}
	}
}
