package userpages

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/node/identity/login"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestLoginPageOffersIdentityProvidersOnlyForValidLinks(t *testing.T) {
	f := newFixture(t)
	f.browser.get(f.gateway.URL+"/login?return=https://evil.example/").assertPage(t, http.StatusBadRequest, "This link leads to another site")
	f.browser.get(f.gateway.URL+"/login?idp=other").assertPage(t, http.StatusNotFound, "nowhere to sign in")
	f.state.PutProvider("partners", f.provider, oauthtest.ClientSecret, nil)
	page := f.browser.get(f.gateway.URL + "/login?return=%2Fconnect%2Fcrm&as=other")
	page.assertPage(t, http.StatusOK, "corp", "partners", "127.0.0.1")
	f.browser.get(f.gateway.URL+page.link(t, "partners")).assertPage(t, http.StatusOK, "at partners", "Connect crm")
	if got := f.provider.Prompts(); got[len(got)-1] != "select_account" {
		t.Errorf("prompt parameters = %q, want select_account last", got)
	}
	for _, name := range []string{"corp", "partners"} {
		f.state.Must(&raftfsm.DeleteIdentityProvider{Name: name})
	}
	f.browser.get(f.gateway.URL+"/login").assertPage(t, http.StatusNotFound, "nowhere to sign in")
	f.browser.get(f.gateway.URL+"/logout").assertPage(t, http.StatusOK, "You are signed out")
}

func TestFailedSignInCanBeRetried(t *testing.T) {
	f := newFixture(t)
	f.provider.Behave(oauthtest.Behaviour{Claims: func(c map[string]any) { c["nonce"] = "another" }})
	page := f.browser.get(f.gateway.URL + "/connect/crm")
	page.assertPage(t, http.StatusBadGateway, "Your identity could not be verified")
	f.provider.Behave(oauthtest.Behaviour{})
	f.browser.get(f.gateway.URL+page.link(t, "Start again")).assertPage(t, http.StatusOK, "Connect crm")
}

func TestSignOutDeletesTheSessionAndLogsOutAtTheProvider(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	page := f.browser.get(f.gateway.URL + "/logout")
	page.assertPage(t, http.StatusOK, "Sign out")
	if f.browser.get(f.gateway.URL+"/connect").assertPage(t, http.StatusOK, "alice"); len(slices.Collect(f.state.Read().Sessions())) != 1 {
		t.Fatal("a GET of the sign-out page ended the session")
	}
	var seen url.Values
	f.provider.Behave(oauthtest.Behaviour{Logout: func(v url.Values) { seen = v }})
	f.browser.submit(page, "/logout", nil).assertPage(t, http.StatusOK, "You are signed out")
	if seen.Get("id_token_hint") == "" || len(slices.Collect(f.state.Read().Sessions())) != 0 {
		t.Errorf("logout parameters = %v, want an id_token_hint and no session left", seen)
	}
	f.browser.post(f.gateway.URL+"/logout", nil).assertPage(t, http.StatusOK, "You are signed out")
}

func TestSignOutPageWithoutASessionWarnsThatTheConsoleMayStillBeSignedIn(t *testing.T) {
	f := newFixture(t)
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, f.gateway.URL+"/logout", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.AddCookie(&http.Cookie{Name: admins.ConsoleCookie, Value: "sealed"})
	f.browser.do(req).assertPage(t, http.StatusOK, "may still be signed in to the console")
}

func TestEverySignInOutcomeHasAPage(t *testing.T) {
	for _, o := range []string{
		login.OutcomeMalformed, login.OutcomeUnknown, login.OutcomeUsed, login.OutcomeExpired, login.OutcomeOtherBrowser,
		login.OutcomeWrongIssuer,
		login.OutcomeRefused, login.OutcomeCodeRefused, login.OutcomeServer, login.OutcomeIdentity, login.OutcomeChanged, login.OutcomeNoProvider,
		login.OutcomeNoPublicURL,
		login.OutcomeReturn, login.OutcomeBusy, login.OutcomeInterrupted,
	} {
		if e, ok := explain(Outcome(o)); !ok || e.status < 400 || e.title == "" || e.text == "" {
			t.Errorf("outcome %q has the page %+v, want an error status, a title and a text", o, e)
		}
	}
}

func TestSignInAtAnotherHostNameRedirectsToThePublicURL(t *testing.T) {
	f := newFixture(t)
	visit := func(address string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		f.console.ServeHTTP(w, httptest.NewRequest(http.MethodGet, address, nil))
		return w
	}
	w := visit("https://node-1.example/login?return=%2Fservers")
	want := f.gateway.URL + "/login?moved=1&return=%2Fservers"
	if got := w.Header().Get("Location"); got != want || len(w.Result().Cookies()) > 0 {
		t.Errorf("the sign-in leads to %q, want %q without a cookie", got, want)
	}
	// A request with moved=1 is not sent to the public URL again. Otherwise a proxy that rewrites the Host header would cause a loop.
	if got := visit("https://node-1.example/login?moved=1").Header().Get("Location"); !strings.HasPrefix(got, f.provider.Issuer()) {
		t.Errorf("the second request leads to %q, want the identity provider", got)
	}
}
