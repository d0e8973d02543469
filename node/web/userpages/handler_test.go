package userpages

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/oauthtest"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/node/identity/login"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestConnectFromALink(t *testing.T) {
	f := newFixture(t)
	f.token("gt-1", "corp#alice", nil)
	// The user is not signed in yet, so the link leads through the identity provider back to its page.
	page := f.browser.get(f.gateway.URL + "/connect/crm?token=gt-1&scope=crm.read+https%3A%2F%2Fcrm.example%2Fwrite")
	page.wants(t, http.StatusOK, "Alice Example (alice@corp.example)", "The agent SupportAgent asks", "crm.example",
		"https://crm.example/mcp", "crm.read",
		"https://crm.example/write (requested by this link)", hostOf(f.connections.server.URL), "Not connected.")
	if len(f.connections.began) != 0 {
		t.Fatal("a connection began without consent")
	}
	f.browser.submit(page, "/connect/crm", url.Values{"do": {"connect"}}).wants(t, http.StatusOK, "crm is connected")
	if len(f.connections.began) != 1 {
		t.Fatalf("%d connections began, want 1", len(f.connections.began))
	}
	got := f.connections.began[0]
	if got.User != "corp#alice" || got.Upstream != "crm" || got.Browser == ([32]byte{}) ||
		!slices.Equal(got.Scopes, []string{"crm.read", "https://crm.example/write"}) ||
		got.Return != "/connect/crm?scope=crm.read+https%3A%2F%2Fcrm.example%2Fwrite&token=gt-1" {
		t.Errorf("connect request = %+v, want alice, crm, a browser hash, the link's scopes and the link as return path", got)
	}
	f.browser.get(f.gateway.URL+"/connect").wants(t, http.StatusOK, "Connected.", "Access: crm.read", "Disconnect")
}

func TestConnectAndDisconnectFromTheList(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	list := f.browser.get(f.gateway.URL + "/connect")
	list.wants(t, http.StatusOK, "crm", "Not connected.")
	if strings.Contains(list.text(), "open") {
		t.Error("the list shows an upstream that has no accounts to connect")
	}
	page := f.browser.get(f.gateway.URL + "/connect/crm")
	page.wants(t, http.StatusOK, "You are about to let agents use your account at crm")
	f.browser.submit(page, "/connect/crm", url.Values{"do": {"connect"}}).wants(t, http.StatusOK, "crm is connected")
	list = f.browser.get(f.gateway.URL + "/connect")
	f.browser.submit(list, "/connect/crm", url.Values{"do": {"disconnect"}}).wants(t, http.StatusOK, "Your connections")
	if want := []string{"corp#alice crm"}; !slices.Equal(f.access.disconnected, want) {
		t.Errorf("disconnected %q, want %q", f.access.disconnected, want)
	}
}

func TestLongUpstreamListIsSearchable(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	for i := range 2 * maxListed {
		for _, name := range []string{"books", "forbidden"} {
			name := fmt.Sprint(name, i)
			f.state.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
				Name: name, URL: "https://" + name + ".example/mcp", Grant: raftfsm.GrantAuthorizationCode,
			}})
		}
	}
	page := f.browser.get(f.gateway.URL + "/connect")
	page.wants(t, http.StatusOK, "books0", "There are 101 more: search for a name.")
	if strings.Contains(page.text(), "forbidden") {
		t.Error("the list shows an upstream that no agent may use for the user")
	}
	found := f.browser.get(f.gateway.URL + "/connect?q=+BOOKS199.ex+")
	found.wants(t, http.StatusOK, "books199")
	if strings.Contains(found.text(), "books198") || strings.Contains(found.text(), "crm") {
		t.Errorf("the search shows upstreams that do not match: %s", found.text())
	}
	f.browser.get(f.gateway.URL+"/connect?q=nothing").wants(t, http.StatusOK, "No server matches your search.")
}

func TestUserEntersAPersonalKey(t *testing.T) {
	f := newFixture(t)
	f.state.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
		Name: "keys", URL: "https://keys.example/mcp", Grant: raftfsm.GrantStatic, Header: "X-Api-Key", EachUser: true,
	}})
	f.token("gt-1", "corp#alice", nil)
	page := f.browser.get(f.gateway.URL + "/connect/keys?token=gt-1")
	page.wants(
		t, http.StatusOK, "The agent SupportAgent asks to use your access to keys", "https://keys.example/mcp", "Your key or token for keys",
		"Not connected.",
	)
	const value = "a key & more"
	done := f.browser.submit(page, "/connect/keys", url.Values{"do": {"enter"}, "value": {value}})
	done.wants(t, http.StatusOK, "keys is connected")
	if want := []string{"corp#alice keys " + value}; !slices.Equal(f.connections.entered, want) {
		t.Errorf("entered %q, want %q", f.connections.entered, want)
	}
	if strings.Contains(done.text(), "a key") {
		t.Error("the page shows the entered key")
	}
	f.browser.get(f.gateway.URL+"/connect").wants(t, http.StatusOK, "keys", "keys.example")
	f.connections.set(func(c *connections) { c.err = &Error{Kind: BadValue, Err: errors.New("too long")} })
	page = f.browser.get(f.gateway.URL + "/connect/keys?token=gt-1")
	f.browser.submit(page, "/connect/keys", url.Values{"do": {"enter"}, "value": {
		"\n",
	}}).wants(t, http.StatusBadRequest, "This key cannot be used")
	// An upstream with a shared value has no field for the user.
	f.state.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
		Name: "keys", URL: "https://keys.example/mcp", Grant: raftfsm.GrantStatic, Header: "X-Api-Key",
	}})
	f.browser.submit(page, "/connect/keys", url.Values{"do": {"enter"}, "value": {value}}).wants(t, http.StatusNotFound, "nothing to connect")
	if len(f.connections.entered) != 2 {
		t.Errorf("entered keys = %q, want 2", f.connections.entered)
	}
}

func TestUserEntersSeveralKeys(t *testing.T) {
	f := newFixture(t)
	f.state.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
		Name: "keys", URL: "https://keys.example/mcp", Grant: raftfsm.GrantStatic, Header: "X-Key", Headers: []string{"X-App"}, EachUser: true,
	}})
	page := f.browser.get(f.gateway.URL + "/connect/keys")
	page.wants(t, http.StatusOK, "Your value for X-Key", "Your value for X-App")
	done := f.browser.submit(page, "/connect/keys", url.Values{"do": {"enter"}, "value:X-App": {"app"}, "value:X-Key": {"key"}})
	done.wants(t, http.StatusOK, "keys is connected")
	if want := []string{"corp#alice keys key", "corp#alice keys app"}; !slices.Equal(f.connections.entered, want) {
		t.Errorf("entered %q, want %q", f.connections.entered, want)
	}
}

func TestInvalidConnectLinksAreRefused(t *testing.T) {
	f := newFixture(t)
	f.state.Must(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "Ended"}})
	f.token("gt-bob", "corp#bob", nil)
	f.token("gt-nobody", "", nil)
	f.token("gt-expired", "corp#alice", func(g *raftfsm.GatewayToken) { g.ExpireTime = time.Now().Add(-time.Minute).UnixMilli() })
	f.token("gt-limited", "corp#alice", func(g *raftfsm.GatewayToken) { g.Upstreams = []string{"open"} })
	f.token("gt-revoked", "corp#alice", nil)
	f.token("gt-ended", "corp#alice", func(g *raftfsm.GatewayToken) { g.Agent = "Ended" })
	f.state.Must(
		&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r1", Kind: raftfsm.RevokeToken, Subject: "gt-revoked"}},
		&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r2", Kind: raftfsm.RevokeAgent, Subject: "Ended"}},
	)
	f.signIn(f.browser, "alice")
	for name, test := range map[string]struct {
		path   string
		status int
		text   string
	}{
		"no such upstream":       {"/connect/other", http.StatusNotFound, "nothing to connect"},
		"no accounts":            {"/connect/open", http.StatusNotFound, "nothing to connect"},
		"token of somebody else": {"/connect/crm?token=gt-bob", http.StatusForbidden, "This link is for somebody else"},
		"token of nobody":        {"/connect/crm?token=gt-nobody", http.StatusForbidden, "does not act for a user"},
		"unknown token":          {"/connect/crm?token=gt-other", http.StatusGone, "no longer valid"},
		"expired token":          {"/connect/crm?token=gt-expired", http.StatusGone, "no longer valid"},
		"revoked token":          {"/connect/crm?token=gt-revoked", http.StatusGone, "no longer valid"},
		"revoked agent":          {"/connect/crm?token=gt-ended", http.StatusGone, "no longer valid"},
		"token for others":       {"/connect/crm?token=gt-limited", http.StatusForbidden, "may not use the server"},
		"odd token":              {"/connect/crm?token=%3Cscript%3E", http.StatusBadRequest, "not complete"},
		"long token":             {"/connect/crm?token=" + strings.Repeat("a", 101), http.StatusBadRequest, "not complete"},
		"two tokens":             {"/connect/crm?token=gt-1&token=gt-bob", http.StatusBadRequest, "not complete"},
		"odd scope":              {"/connect/crm?scope=%22", http.StatusBadRequest, "not complete"},
		"odd upstream":           {"/connect/cr%2fm", http.StatusBadRequest, "not complete"},
	} {
		t.Run(name, func(t *testing.T) {
			f.browser.get(f.gateway.URL+test.path).wants(t, test.status, test.text)
			form := f.browser.get(f.gateway.URL+"/connect/crm").form(t, "/connect/crm", url.Values{"do": {"connect"}})
			at, err := url.Parse(f.gateway.URL + test.path)
			if err != nil {
				t.Fatal(err)
			}
			form["token"], form["scope"] = at.Query()["token"], at.Query()["scope"]
			at.RawQuery = ""
			f.browser.post(at.String(), form).wants(t, test.status, test.text)
		})
	}
	if len(f.connections.began) != 0 {
		t.Errorf("%d connections began, want 0", len(f.connections.began))
	}
}

func TestLinkForAnotherUserOffersToSwitchAccounts(t *testing.T) {
	f := newFixture(t)
	f.token("gt-7", "corp#bob", nil)
	f.signIn(f.browser, "alice")
	page := f.browser.get(f.gateway.URL + "/connect/crm?token=gt-7")
	page.wants(t, http.StatusForbidden, "Signed in as alice", "Sign in as somebody else")
	if strings.Contains(page.body, "bob") {
		t.Error("the page reveals which user the link is for")
	}
	f.provider.Behave(oauthtest.Behaviour{Subject: "bob"})
	f.browser.get(f.gateway.URL+page.link(t, "Sign in as somebody else")).wants(t, http.StatusOK, "Signed in as bob", "Connect crm")
	if got := f.provider.Prompts(); got[len(got)-1] != "select_account" {
		t.Errorf("prompt parameters = %q, want select_account last", got)
	}
}

// link finds where a link of a page leads.
func (v *view) link(t *testing.T, text string) string {
	t.Helper()
	for n := range v.root.Descendants() {
		if n.Data == "a" && n.FirstChild != nil && strings.Contains(n.FirstChild.Data, text) {
			return attribute(n, "href")
		}
	}
	t.Fatalf("there is no link %q:\n%s", text, v.body)
	return ""
}

func TestForgedFormsAreRefused(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	other := f.newBrowser()
	f.signIn(other, "bob")
	good := f.browser.get(f.gateway.URL+"/connect/crm").form(t, "/connect/crm", url.Values{"do": {"connect"}})
	theirs := other.get(f.gateway.URL+"/connect/crm").form(t, "/connect/crm", nil).Get("form")
	for name, test := range map[string]struct {
		token, origin, site string
		accepted            bool
	}{
		"as browsers do":                 {good.Get("form"), "null", "same-origin", true},
		"as old browsers do":             {good.Get("form"), f.gateway.URL, "", true},
		"no origin":                      {good.Get("form"), "", "same-origin", true},
		"no token":                       {"", "null", "same-origin", false},
		"another token":                  {strings.Repeat("A", 43), "null", "same-origin", false},
		"the token of another session":   {theirs, "null", "same-origin", false},
		"from another site":              {good.Get("form"), "https://evil.example", "cross-site", false},
		"from another host of the site":  {good.Get("form"), "null", "same-site", false},
		"from a bookmark":                {good.Get("form"), "null", "none", false},
		"origin is another's":            {good.Get("form"), "https://evil.example", "same-origin", false},
		"old browser, from another site": {good.Get("form"), "https://evil.example", "", false},
		"old browser, hidden origin":     {good.Get("form"), "null", "", false},
		"no browser":                     {good.Get("form"), "", "", false},
	} {
		for _, action := range []string{"connect", "disconnect"} {
			t.Run(name+", "+action, func(t *testing.T) {
				began, ended := len(f.connections.began), len(f.access.disconnected)
				f.browser.origin, f.browser.site = test.origin, test.site
				page := f.browser.post(f.gateway.URL+"/connect/crm", url.Values{"form": {test.token}, "do": {action}})
				if acted := len(f.connections.began)+len(f.access.disconnected) > began+ended; acted != test.accepted {
					t.Fatalf("the form took effect = %v (status %d), want %v", acted, page.StatusCode, test.accepted)
				}
				if !test.accepted {
					page.wants(t, http.StatusForbidden, "This form is no longer valid")
				}
			})
		}
		if !test.accepted {
			t.Run(name+", sign out", func(t *testing.T) {
				f.browser.post(f.gateway.URL+"/logout", url.Values{"form": {test.token}}).wants(t, http.StatusForbidden, "Signed in as alice")
			})
		}
	}
	f.browser.origin, f.browser.site = "null", "same-origin"
	t.Run("as JSON", func(t *testing.T) {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, f.gateway.URL+"/connect/crm", strings.NewReader(good.Encode()))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", "text/plain")
		req.Header.Set("Sec-Fetch-Site", "same-origin")
		f.browser.do(req).wants(t, http.StatusForbidden)
	})
	t.Run("too long", func(t *testing.T) {
		good.Set("filler", strings.Repeat("x", maxFormBytes))
		f.browser.post(f.gateway.URL+"/connect/crm", good).wants(t, http.StatusForbidden)
	})
	t.Run("without a session", func(t *testing.T) {
		f.newBrowser().post(f.gateway.URL+"/connect/crm", good).wants(t, http.StatusForbidden, "You are no longer signed in")
	})
	t.Run("nothing to do", func(t *testing.T) {
		f.browser.post(f.gateway.URL+"/connect/crm", url.Values{"form": {good.Get("form")}}).wants(t, http.StatusForbidden)
	})
}

// consented takes a browser up to the callback, and returns the callback's URL.
func (f *fixture) consented(b *browser) (callback string) {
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
		return f.consented(f.browser)
	}
	finishing := func(err error) func() (*browser, string) {
		return func() (*browser, string) {
			callback := f.consented(f.browser)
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
		"good": {func() (*browser, string) { return f.browser, f.consented(f.browser) }, http.StatusOK, "crm is connected"},
		"forged state": {
			func() (*browser, string) { return f.browser, f.gateway.URL + "/callback?code=a&state=b" },
			http.StatusBadRequest,
			"This sign-in is unknown",
		},
		"no state": {
			func() (*browser, string) { return f.browser, f.gateway.URL + "/callback?code=a" }, http.StatusBadRequest, "incomplete or was altered",
		},
		"other browser": {
			func() (*browser, string) { return f.newBrowser(), f.consented(f.browser) }, http.StatusForbidden, "was started in another browser",
		},
		"replayed": {func() (*browser, string) {
			callback := f.consented(f.browser)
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
			callback := f.consented(f.browser)
			f.signIn(f.browser, "bob")
			return f.browser, callback
		}, http.StatusForbidden, "for somebody else"},
		"signed out meanwhile": {func() (*browser, string) {
			f.signIn(f.browser, "alice")
			callback := f.consented(f.browser)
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
			f.state.Must(&raftfsm.DeleteUpstream{Name: "crm"}) // with its credentials
			f.state.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
				Name: "crm", URL: "https://crm.example/mcp", Grant: raftfsm.GrantAuthorizationCode,
			}})
			f.signIn(f.browser, "alice")
			if len(f.connections.began) == 0 {
				f.consented(f.browser)
			}
			b, callback := test.begin()
			finished := f.connections.finished
			page := b.get(callback)
			page.wants(t, test.status, test.text)
			if strings.Contains(page.body, "the cause") {
				t.Error("the page reveals the internal error")
			}
			if f.connections.finished > finished && strings.Contains(name, "meanwhile") {
				t.Error("the code was redeemed although the session had changed meanwhile")
			}
		})
	}
}

func TestConnectFormIsRefusedAfterItsTokenIsRevoked(t *testing.T) {
	f := newFixture(t)
	f.token("gt-1", "corp#alice", nil)
	page := f.browser.get(f.gateway.URL + "/connect/crm?token=gt-1")
	f.state.Must(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r1", Kind: raftfsm.RevokeToken, Subject: "gt-1"}})
	f.browser.submit(page, "/connect/crm", url.Values{"do": {"connect"}}).wants(t, http.StatusGone, "no longer valid")
}

func TestUnsafeRedirectsAreRefused(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	for _, address := range []string{
		"javascript:alert(1)", "javascript://login.example/%0aalert(1)", "data:text/html,x", "/local", "https://",
		"https://login.example/\r\nSet-Cookie:a=b", "https://login.example/ x", "https://login.example/\"x",
	} {
		f.connections.set(func(c *connections) { c.address = address })
		page := f.browser.get(f.gateway.URL + "/connect/crm")
		page = f.browser.post(f.gateway.URL+"/connect/crm", page.form(t, "/connect/crm", url.Values{"do": {"connect"}}))
		page.wants(t, http.StatusBadGateway, "The sign-in server cannot be used")
		if refresh := page.Header.Get("Refresh"); refresh != "" {
			t.Errorf("the unsafe address %q is used in the Refresh header %q", address, refresh)
		}
	}
}

func TestLongRedirectsStayOutOfTheHeader(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	address := "https://login.example/out?a=%2F&id_token_hint=" + strings.Repeat("x", 6<<10)
	f.connections.set(func(c *connections) { c.address = address })
	page := f.browser.get(f.gateway.URL + "/connect/crm")
	page = f.browser.post(f.gateway.URL+"/connect/crm", page.form(t, "/connect/crm", url.Values{"do": {"connect"}}))
	meta := `<meta http-equiv="refresh" content="0; url=` + strings.ReplaceAll(address, "&", "&amp;") + `">`
	if header := page.Header.Get("Refresh"); header != "" || !strings.Contains(page.body, meta) {
		t.Errorf("got a Refresh header of %d bytes and the page %.600s, want only a meta element", len(header), page.body)
	}
}

func TestUpstreamDiscoveryFailureIsShownAndLogged(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	f.connections.set(func(c *connections) { c.describeErr = &Error{Kind: Server, Err: errors.New("the cause")} })
	f.browser.get(f.gateway.URL+"/connect/crm").wants(t, http.StatusBadGateway, "The sign-in server cannot be used", "Start again")
	if !strings.Contains(f.log.String(), "the cause") {
		t.Error("the cause of the failure was not logged")
	}
}

func TestLoginPageListsProvidersAndRefusesBadLinks(t *testing.T) {
	f := newFixture(t)
	f.browser.get(f.gateway.URL+"/login?return=https://evil.example/").wants(t, http.StatusBadRequest, "This link leads to another site")
	f.browser.get(f.gateway.URL+"/login?idp=other").wants(t, http.StatusNotFound, "nowhere to sign in")
	f.state.PutProvider("partners", f.provider, oauthtest.ClientSecret, nil)
	page := f.browser.get(f.gateway.URL + "/login?return=%2Fconnect%2Fcrm&as=other")
	page.wants(t, http.StatusOK, "corp", "partners", "127.0.0.1")
	f.browser.get(f.gateway.URL+page.link(t, "partners")).wants(t, http.StatusOK, "at partners", "Connect crm")
	if got := f.provider.Prompts(); got[len(got)-1] != "select_account" {
		t.Errorf("prompt parameters = %q, want select_account last", got)
	}
	for _, name := range []string{"corp", "partners"} {
		f.state.Must(&raftfsm.DeleteIdentityProvider{Name: name})
	}
	f.browser.get(f.gateway.URL+"/login").wants(t, http.StatusNotFound, "nowhere to sign in")
	f.browser.get(f.gateway.URL+"/logout").wants(t, http.StatusOK, "You are signed out")
}

func TestFailedSignInCanBeRetried(t *testing.T) {
	f := newFixture(t)
	f.provider.Behave(oauthtest.Behaviour{Claims: func(c map[string]any) { c["nonce"] = "another" }})
	page := f.browser.get(f.gateway.URL + "/connect/crm")
	page.wants(t, http.StatusBadGateway, "Your identity could not be verified")
	f.provider.Behave(oauthtest.Behaviour{})
	f.browser.get(f.gateway.URL+page.link(t, "Start again")).wants(t, http.StatusOK, "Connect crm")
}

func TestSignOut(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	page := f.browser.get(f.gateway.URL + "/logout")
	page.wants(t, http.StatusOK, "Sign out")
	if f.browser.get(f.gateway.URL+"/connect").wants(t, http.StatusOK, "alice"); len(slices.Collect(f.state.Read().Sessions())) != 1 {
		t.Fatal("a GET of the sign-out page ended the session")
	}
	var seen url.Values
	f.provider.Behave(oauthtest.Behaviour{Logout: func(v url.Values) { seen = v }})
	f.browser.submit(page, "/logout", nil).wants(t, http.StatusOK, "You are signed out")
	if seen.Get("id_token_hint") == "" || len(slices.Collect(f.state.Read().Sessions())) != 0 {
		t.Errorf("logout parameters = %v, want an id_token_hint and no session left", seen)
	}
	f.browser.post(f.gateway.URL+"/logout", nil).wants(t, http.StatusOK, "You are signed out")
}

func TestSignOutWithoutASessionPointsToAnOpenConsole(t *testing.T) {
	f := newFixture(t)
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, f.gateway.URL+"/logout", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.AddCookie(&http.Cookie{Name: admins.ConsoleCookie, Value: "sealed"})
	f.browser.do(req).wants(t, http.StatusOK, "may still be signed in to the console")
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

func TestConnectionStatusTexts(t *testing.T) {
	f := newFixture(t)
	now := time.Date(2026, 11, 24, 12, 0, 0, 0, time.UTC)
	f.console.now = func() time.Time { return now }
	f.signIn(f.browser, "alice")
	v := &viewer{user: &raftfsm.User{ID: "corp#alice"}}
	u, ok := f.state.Read().Upstream("crm")
	if !ok {
		t.Fatal("the upstream is not in the state")
	}
	id := raftfsm.CredentialID("crm", raftfsm.UserSubject("corp#alice"))
	callback := f.consented(f.browser)
	f.browser.get(callback)
	if s := f.console.stateOf(v, u); s.Text != "Connected." || !s.Held || !slices.Equal(s.Scopes, []string{"crm.read"}) {
		t.Errorf("status = %+v, want \"Connected.\" with the scope crm.read", s)
	}
	f.state.Must(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r1", Kind: raftfsm.RevokeCredential, Subject: id}})
	if s := f.console.stateOf(v, u); s.Text != "Disconnected." || s.Held {
		t.Errorf("status = %+v, want \"Disconnected.\" and no credential", s)
	}
}
