package server

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

// In an OAuth mix-up attack (RFC 9700 section 4.4.1), a hostile authorization server redirects the user to an honest one, so that the
// gateway sends it the honest server's code. The gateway must prevent that even though neither server sends the parameter iss.
func TestMixUpAttackIsRefused(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	p.idp.Behave(oauthtest.Behaviour{
		Metadata: func(m map[string]any) { delete(m, "authorization_response_iss_parameter_supported") },
		Answer:   func(q url.Values) { q.Del("iss") },
	})
	p.at.configure(func(i *issuer) { i.Silent = true })
	hostile := newIssuer(t)
	p.apply(
		"Upstream", "upstreams/fun",
		`{"url":"`+newProtectedUpstream(t, onlyModernEra, hostile).URL+`/mcp","credential":{"grant":"authorization_code"}}`,
	)

	mallory := newBrowser(t, p.idp, f)
	login, err := http.NewRequestWithContext(t.Context(), http.MethodGet, publicAddress+"/login", nil)
	if err != nil {
		t.Fatal(err)
	}
	signIn := mallory.load(login).Header.Get("Location")
	mallory.connect("/connect/crm")
	for name, begun := range map[string]string{"identity provider": signIn, "upstream": p.at.URL + "/authorize?" + p.at.request().Encode()} {
		t.Run(name, func(t *testing.T) {
			hostile.configure(func(i *issuer) { i.Silent = true })
			hostile.Put(oauthtest.Authorize, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				onward := strings.Replace(begun, url.QueryEscape(query(t, begun, "state")), url.QueryEscape(r.FormValue("state")), 1)
				http.Redirect(w, r, onward, http.StatusFound)
			}))
			alice := newBrowser(t, p.idp, f)
			alice.assertPage(alice.press(alice.open("/connect/fun"), "connect"), http.StatusForbidden, "from another server")
			hostile.configure(func(i *issuer) {
				assertThat(t, "no code to be sent to the wrong authorization server", i.Redeemed == 0)
			})
		})
	}
}
