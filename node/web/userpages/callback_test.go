package userpages

import (
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// consentUntilCallback starts to connect an account, and returns the URL of the OAuth callback without opening it.
func (f *fixture) consentUntilCallback(b *browser) (callback string) {
	f.t.Helper()
	page := b.get(f.gateway.URL + "/connect/crm")
	b.CheckRedirect = func(r *http.Request, _ []*http.Request) error {
		if strings.HasPrefix(r.URL.Path, "/callback") {
			return http.ErrUseLastResponse
		}
		return nil
	}
	defer func() { b.CheckRedirect = nil }()
	return b.submit(page, "/connect/crm", url.Values{"do": {"connect"}}).Header.Get("Location")
}

func TestInvalidCallbacksShowErrorPages(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	answering := func(change func(url.Values)) string {
		f.connections.set(func(c *connections) { c.answer = change })
		defer f.connections.set(func(c *connections) { c.answer = nil })
		return f.consentUntilCallback(f.browser)
	}
	finishing := func(err error) func() (*browser, string) {
		return func() (*browser, string) {
			callback := f.consentUntilCallback(f.browser)
			f.connections.set(func(c *connections) { c.err = err })
			return f.browser, callback
		}
	}
	outcome := func(o Outcome) func() (*browser, string) {
		return finishing(&Error{Kind: o, Err: errors.New("the cause")})
	}
	for name, test := range map[string]struct {
		begin  func() (*browser, string)
		status int
		text   string
	}{
		"good": {func() (*browser, string) { return f.browser, f.consentUntilCallback(f.browser) }, http.StatusOK, "crm is connected"},
		"forged state": {
			func() (*browser, string) { return f.browser, f.gateway.URL + "/callback?code=a&state=b" },
			http.StatusBadRequest,
			"This sign-in is unknown",
		},
		"no state": {
			func() (*browser, string) { return f.browser, f.gateway.URL + "/callback?code=a" }, http.StatusBadRequest, "incomplete or was altered",
		},
		"other browser": {
			func() (*browser, string) { return f.newBrowser(), f.consentUntilCallback(f.browser) },
			http.StatusForbidden, "was started in another browser",
		},
		"replayed": {func() (*browser, string) {
			callback := f.consentUntilCallback(f.browser)
			f.browser.get(callback)
			return f.browser, callback
		}, http.StatusConflict, "This link has already been used"},
		"expired": {func() (*browser, string) {
			f.state.Must(&raftfsm.PutFlow{
				Flow: f.connections.flow(f.connections.began[0], "late", time.Now().Add(-time.Second)), Sealed: []byte("sealed"),
			})
			return f.browser, f.gateway.URL + "/callback?code=a&state=late"
		}, http.StatusGone, "This sign-in took too long"},
		"other issuer": {func() (*browser, string) {
			return f.browser, answering(func(v url.Values) { v.Set("iss", "https://evil.example") })
		}, http.StatusForbidden, "from another server"},
		"no issuer": {
			func() (*browser, string) { return f.browser, answering(func(v url.Values) { v.Del("iss") }) }, http.StatusForbidden,
			"from another server",
		},
		"another user meanwhile": {func() (*browser, string) {
			callback := f.consentUntilCallback(f.browser)
			f.signIn(f.browser, "bob")
			return f.browser, callback
		}, http.StatusForbidden, "for somebody else"},
		"signed out meanwhile": {func() (*browser, string) {
			f.signIn(f.browser, "alice")
			callback := f.consentUntilCallback(f.browser)
			page := f.browser.get(f.gateway.URL + "/logout")
			f.browser.submit(page, "/logout", nil)
			return f.browser, callback
		}, http.StatusForbidden, "no longer signed in"},
		"refused":      {outcome(Refused), http.StatusForbidden, "The access was not granted"},
		"code refused": {outcome(CodeRefused), http.StatusBadGateway, "could not be completed"},
		"server":       {outcome(Server), http.StatusBadGateway, "The sign-in server cannot be used"},
		"changed":      {outcome(Changed), http.StatusConflict, "Something changed in the meantime"},
		"wrong issuer": {outcome(WrongIssuer), http.StatusForbidden, "from another server"},
		"anything":     {finishing(errors.New("the cause")), http.StatusServiceUnavailable, "The gateway is temporarily unavailable"},
	} {
		t.Run(name, func(t *testing.T) {
			f.connections.set(func(c *connections) { c.err = nil })
			// Delete and recreate the upstream, so that each case starts without a connected account.
			f.state.Must(&raftfsm.DeleteUpstream{Name: "crm"})
			f.state.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
				Name: "crm", URL: "https://crm.example/mcp", Grant: raftfsm.GrantAuthorizationCode,
			}})
			f.signIn(f.browser, "alice")
			if len(f.connections.began) == 0 {
				f.consentUntilCallback(f.browser)
			}
			b, callback := test.begin()
			finished := f.connections.finished
			page := b.get(callback)
			page.assertPage(t, test.status, test.text)
			if strings.Contains(page.body, "the cause") {
				t.Error("the page reveals the internal error")
			}
			if f.connections.finished > finished && strings.Contains(name, "meanwhile") {
				t.Error("the code was redeemed although the session had changed meanwhile")
			}
		})
	}
}
