package userpages

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/node/identity/authserver"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// authorizations is a fake of the gateway's authorization server. It accepts every request unless its field err is set.
type authorizations struct {
	asked    authserver.Request
	err      error
	address  string // the URL to which browsers are redirected
	approved []string
	denied   int
}

// Authorize implements Authorizations.
func (a *authorizations) Authorize(_ context.Context, query url.Values) (*authserver.Request, error) {
	if a.err != nil {
		return nil, a.err
	}
	asked := a.asked
	asked.State = query.Get("state")
	return &asked, nil
}

// Approve implements Authorizations.
func (a *authorizations) Approve(_ context.Context, r *authserver.Request, user, session string) (string, error) {
	a.approved = append(a.approved, user+" "+session+" "+r.State)
	return a.address + "?code=c&state=s", nil
}

// Deny implements Authorizations.
func (a *authorizations) Deny(*authserver.Request) string {
	a.denied++
	return a.address + "?error=access_denied"
}

const request = "/oauth/authorize?client_id=https%3A%2F%2Fclaude.example%2Fclient.json&scope=mcp%3Atools+openid&state=s%3B%22%27"

func newAuthorizations(f *fixture) *authorizations {
	a := &authorizations{address: "https://claude.example/callback", asked: authserver.Request{
		ClientName: "Claude", ClientID: "https://claude.example/client.json", RedirectURI: "https://claude.example/callback",
		Resource: f.gateway.URL + "/mcp/crm",
		Scopes:   []string{"mcp:tools", "other"}, Agent: raftfsm.AgentInteractive,
	}}
	f.console.AddConsentPage(a)
	return a
}

// stopAtRedirects has a browser show redirects instead of following them.
func stopAtRedirects(b *browser) *browser {
	next := *b
	next.StopAtRedirects()
	return &next
}

func TestUserApprovesAnApp(t *testing.T) {
	f := newFixture(t)
	a := newAuthorizations(f)
	b := stopAtRedirects(f.browser)
	away := b.get(f.gateway.URL + request)
	login, err := away.Location()
	if err != nil || login.Path != "/login" {
		t.Fatalf("response = %d with Location %v, want a redirect to /login", away.StatusCode, login)
	}
	path, query, _ := strings.Cut(login.Query().Get("return"), "?")
	if path != "/oauth/authorize" || strings.Trim(query, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_=&%+.~*") != "" {
		t.Errorf("return address = %s with query %q, want /oauth/authorize with a URL-safe query", path, query)
	}
	f.signIn(f.browser, "alice")
	page := b.get(f.gateway.URL + path + "?" + query)
	page.assertPage(
		t, http.StatusOK, "Claude", "Published by claude.example", "alice", "crm", "crm.example", "Call tools", "other",
		"not yet connected an account for crm",
	)
	if strings.Contains(page.text(), "this computer") || len(a.approved) > 0 {
		t.Error("the consent page has the loopback warning, or the app was approved without consent")
	}
	form := page.form(t, "/oauth/authorize", url.Values{"do": {"approve"}})
	done := b.post(f.gateway.URL+"/oauth/authorize", form)
	done.assertPage(t, http.StatusOK, "Back to claude.example")
	if got := done.Header.Get("Refresh"); got != "0; url=https://claude.example/callback?code=c&state=s" {
		t.Errorf("Refresh header = %q, want the app's callback with code and state", got)
	}
	if want := []string{`corp#alice  s;"'`}; !slices.Equal(a.approved, want) {
		t.Errorf("approved %q, want %q", a.approved, want)
	}
	// Consent is asked for every time, and the user can decline.
	page = b.get(f.gateway.URL + request)
	done = b.post(f.gateway.URL+"/oauth/authorize", page.form(t, "/oauth/authorize", url.Values{"do": {"deny"}}))
	if done.Header.Get("Refresh") != "0; url=https://claude.example/callback?error=access_denied" || a.denied != 1 || len(a.approved) != 1 {
		t.Errorf("%d denials with Refresh header %q, want 1 and the callback with access_denied", a.denied, done.Header.Get("Refresh"))
	}
}

func TestConsentPageWarnsOfAnAppThatRedirectsToLoopback(t *testing.T) {
	f := newFixture(t)
	a := newAuthorizations(f)
	f.signIn(f.browser, "alice")
	a.asked.ClientID = ""
	a.asked.Resource = f.gateway.URL
	a.asked.RedirectURI = "http://127.0.0.1:5000/cb"
	a.address = "cursor://app/cb"
	a.asked.Agent = "SupportAgent"
	page := f.browser.get(f.gateway.URL + request)
	page.assertPage(t, http.StatusOK, "An unverified app.", "All servers", "Acts as the agent SupportAgent",
		"Any program on this computer could make this request.")
	done := f.browser.post(f.gateway.URL+"/oauth/authorize", page.form(t, "/oauth/authorize", url.Values{"do": {"approve"}}))
	done.assertPage(t, http.StatusOK, "the app that opens cursor links")
	if !strings.Contains(done.body, `href="cursor://app/cb?code=c&amp;state=s"`) || done.Header.Get("Refresh") == "" {
		t.Errorf("want a link to the app and a Refresh header:\n%s", done.body)
	}
	for _, address := range []string{
		"javascript://x/%0aalert(1)", "JavaScript:alert(1)", "data://text/html,x", "//evil.example", "file:///etc/passwd", "app://x\"y",
		"https:///x",
	} {
		a.address = address
		done = f.browser.post(f.gateway.URL+"/oauth/authorize", page.form(t, "/oauth/authorize", url.Values{"do": {"approve"}}))
		if done.Header.Get("Refresh") != "" || strings.Contains(done.body, "code=c") {
			t.Errorf("the page redirects or links to the unsafe address %s", address)
		}
	}
}

func TestInvalidAuthorizationRequestRedirectsAutomaticallyOnlyToLoopback(t *testing.T) {
	f := newFixture(t)
	a := newAuthorizations(f)
	for _, test := range []struct{ redirect, refresh string }{
		{"", ""},
		// An invalid request must not redirect the browser to an outside site automatically, or the gateway would be an open redirector.
		{"https://evil.example/?error=invalid_request", ""},
		{"http://localhost:5000/cb?error=invalid_request", "0; url=http://localhost:5000/cb?error=invalid_request"},
	} {
		a.err = &authserver.Error{Description: "PKCE is required.", Redirect: test.redirect}
		page := f.browser.get(f.gateway.URL + request)
		if got := page.Header.Get("Refresh"); got != test.refresh || !strings.Contains(page.text(), "PKCE is required.") {
			t.Errorf("%s: Refresh header = %q, want %q and the reason on the page:\n%s", test.redirect, got, test.refresh, page.text())
		}
	}
	a.err = nil
	f.browser.get(f.gateway.URL+request+"&x="+strings.Repeat("x", maxAuthorizeBytes)).assertPage(t, http.StatusBadRequest, "too long")
	f.browser.get(f.gateway.URL+request+"&a;b").assertPage(t, http.StatusBadRequest, "too long or malformed")
	a.err = errors.New("no leader")
	f.browser.get(f.gateway.URL+request).assertPage(t, http.StatusServiceUnavailable, "Try again in a moment")
}

func TestInvalidConsentFormsAreRefused(t *testing.T) {
	f := newFixture(t)
	a := newAuthorizations(f)
	f.signIn(f.browser, "alice")
	form := f.browser.get(f.gateway.URL+request).form(t, "/oauth/authorize", url.Values{"do": {"approve"}})
	post := func(b *browser, changes url.Values) *view {
		changed := url.Values{}
		for name, values := range form {
			changed[name] = values
		}
		for name, values := range changes {
			changed[name] = values
		}
		return b.post(f.gateway.URL+"/oauth/authorize", changed)
	}
	post(f.newBrowser(), nil).assertPage(t, http.StatusForbidden, "You are no longer signed in")
	post(f.browser, url.Values{"form": {"x"}}).assertPage(t, http.StatusForbidden, "This form is no longer valid")
	post(f.browser, url.Values{"do": {"x"}}).assertPage(t, http.StatusForbidden, "This form is no longer valid")
	post(f.browser, url.Values{"query": {"%"}}).assertPage(t, http.StatusBadRequest, "too long or malformed")
	elsewhere := *f.browser
	elsewhere.FetchSite = "cross-site"
	post(&elsewhere, nil).assertPage(t, http.StatusForbidden, "This form is no longer valid")
	a.err = &authserver.Error{Description: "The client is gone."}
	post(f.browser, nil).assertPage(t, http.StatusBadRequest, "The client is gone.")
	if len(a.approved) > 0 {
		t.Errorf("invalid consent forms approved %q, want none", a.approved)
	}
}
