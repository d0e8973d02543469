package userpages

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/html"

	"github.com/sallyport-gateway/sallyport/internal/testing/browsertest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const scriptsForm = PathTokens + "?agent=Scripts"

// fillTokenForm allows users to issue their own tokens for up to ten days, signs alice in, and returns valid values for the token form.
func (f *fixture) fillTokenForm() url.Values {
	f.state.Must(
		&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "Scripts", SelfServiceMillis: (10 * day).Milliseconds()}},
		&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "forbidden", URL: "https://forbidden.example", Grant: raftfsm.GrantNone}},
	)
	f.signIn(f.browser, "alice")
	page := f.browser.get(f.gateway.URL + f.browser.get(f.gateway.URL+PathConnect).link(f.t, "Create a token"))
	page.assertPage(f.t, http.StatusOK, "1 hour 1 day 7 days 10 days Limit", "crm open Create token")
	for n := range page.root.Descendants() {
		hasLabel := strings.Contains(page.body, `<label for="`+browsertest.Attribute(n, "id")+`">`)
		if n.Type == html.ElementNode && !hasLabel {
			checkElement(f.t, page, n)
		}
	}
	if !strings.Contains(page.body, `<option value="240h0m0s" selected>`) {
		f.t.Errorf("the longest lifetime is not selected:\n%s", page.body)
	}
	return page.form(f.t, scriptsForm, url.Values{"name": {"report"}, "lifetime": {"240h0m0s"}, "server": {"crm"}})
}

func (f *fixture) wantTokens(want int) {
	f.t.Helper()
	if got := len(slices.Collect(f.state.Read().GatewayTokens())); got != want {
		f.t.Errorf("there are %d tokens, want %d", got, want)
	}
}

func TestSelfIssuedTokenIsShownOnce(t *testing.T) {
	f := newFixture(t)
	form := f.fillTokenForm()
	f.browser.post(f.gateway.URL+scriptsForm, form).assertPage(t, http.StatusOK, "curl '"+f.gateway.URL+"/mcp'", "Bearer spt_")
	reloaded, list := f.browser.post(f.gateway.URL+scriptsForm, form), f.browser.get(f.gateway.URL+PathConnect)
	reloaded.assertPage(t, http.StatusConflict, "has created your token report", "Replace the token")
	list.assertPage(t, http.StatusOK, "report A token that you created for the agent Scripts (only crm)", "Expires on")
	if strings.Contains(reloaded.body+list.body+f.log.String(), "spt_") {
		t.Error("a later page or the log shows the token")
	}
	f.wantTokens(1)
}

func TestSelfIssuedTokenNeedsAValidForm(t *testing.T) {
	f := newFixture(t)
	form := f.fillTokenForm()
	for _, c := range []struct {
		field, value string
		status       int
		want         string
	}{
		{"form", "", http.StatusForbidden, "no longer valid"},
		{"name", " ", http.StatusUnprocessableEntity, "Enter a name"},
		{"name", "a\x1b[2J", http.StatusUnprocessableEntity, "Enter a name"},
		{"lifetime", "", http.StatusUnprocessableEntity, "lifetime is not offered"},
		{"lifetime", "0", http.StatusUnprocessableEntity, "lifetime is not offered"},
		{"lifetime", "30d", http.StatusUnprocessableEntity, "lifetime is not offered"},
		{"server", "forbidden", http.StatusUnprocessableEntity, "servers is not offered"},
	} {
		right := form.Get(c.field)
		form.Set(c.field, c.value)
		f.browser.post(f.gateway.URL+scriptsForm, form).assertPage(t, c.status, c.want)
		form.Set(c.field, right)
	}
	f.browser.post(f.gateway.URL+PathTokens+"?agent=SupportAgent", form).assertPage(t, http.StatusForbidden, "cannot create")
	f.wantTokens(0)
}

func TestSelfIssuedTokenNeedsARecentSignIn(t *testing.T) {
	f := newFixture(t)
	form := f.fillTokenForm()
	f.console.now = func() time.Time { return time.Now().Add(11 * time.Minute) }
	f.browser.post(f.gateway.URL+scriptsForm, form).assertPage(t, http.StatusForbidden, "Sign in again")
	f.browser.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	if to := f.browser.get(f.gateway.URL + scriptsForm).Header.Get("Location"); !strings.HasPrefix(to, PathLogin) {
		t.Errorf("the form redirects to %q, want the sign-in", to)
	}
	f.wantTokens(0)
}

func TestTokenLimitErrorTellsTheUserWhatToDo(t *testing.T) {
	f := newFixture(t)
	form := f.fillTokenForm()
	form.Del("once")
	for i := range raftfsm.MaxSelfIssuedTokens {
		f.browser.post(f.gateway.URL+scriptsForm, form).assertPage(t, http.StatusOK)
		form.Set("name", fmt.Sprint("report ", i))
	}
	f.browser.post(f.gateway.URL+scriptsForm, form).assertPage(t, http.StatusConflict, "You already have 20 tokens. First end one")
}
