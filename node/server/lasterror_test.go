package server

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

func TestAuthorizationErrorsAppearInTheResourceStatus(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	refusal := oauthtest.Behaviour{Answer: func(v url.Values) {
		v.Del("code")
		v.Set("error", "invalid_scope")
		v.Set("error_description", "the scope is not assigned")
	}}
	wantLastError := func(path string) {
		var body string
		waitUntil(t, func() bool {
			body = string(f.admin(http.MethodGet, path, "").body)
			return strings.Contains(body, "lastError")
		})
		if !strings.Contains(body, "invalid_scope") || !strings.Contains(body, "the scope is not assigned") {
			t.Errorf("%s is %s, want a lastError with the code and the description", path, body)
		}
	}

	p.at.Behave(refusal)
	b := newBrowser(t, p.idp, f)
	b.press(b.open("/connect/crm"), "connect")
	wantLastError("/v1/upstreams/crm")

	p.idp.Behave(refusal)
	newBrowser(t, p.idp, f).open("/connect")
	wantLastError("/v1/identityproviders/corp")
}
