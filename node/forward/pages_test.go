package forward

import (
	"net/http/httptest"
	"strings"
	"testing"
)

func TestRequestsThatSpendACodeOrTokenAreClassifiedAsSingleUse(t *testing.T) {
	t.Parallel()
	for request, want := range map[string]bool{
		"POST /oauth/token":                  true, // The request spends a code or a refresh token.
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
