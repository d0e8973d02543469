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

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestUserConnectsAnAccountFromALink(t *testing.T) {
	f := newFixture(t)
	f.token("gt-1", "corp#alice", nil)
	// The user is not signed in yet, so the browser is redirected through the identity provider before it gets the consent page.
	page := f.browser.get(f.gateway.URL + "/connect/crm?token=gt-1&scope=crm.read+https%3A%2F%2Fcrm.example%2Fwrite")
	page.assertPage(t, http.StatusOK, "Alice Example (alice@corp.example)", "The agent SupportAgent asks", "crm.example",
		"https://crm.example/mcp", "crm.read",
		"https://crm.example/write (requested by this link)", hostOf(f.connections.server.URL), "Not connected.")
	if len(f.connections.began) != 0 {
		t.Fatal("a connection began without consent")
	}
	f.browser.submit(page, "/connect/crm", url.Values{"do": {"connect"}}).assertPage(t, http.StatusOK, "crm is connected")
	if len(f.connections.began) != 1 {
		t.Fatalf("%d connections began, want 1", len(f.connections.began))
	}
	got := f.connections.began[0]
	if got.User != "corp#alice" || got.Upstream != "crm" || got.Browser == ([32]byte{}) ||
		!slices.Equal(got.Scopes, []string{"crm.read", "https://crm.example/write"}) ||
		got.Return != "/connect/crm?scope=crm.read+https%3A%2F%2Fcrm.example%2Fwrite&token=gt-1" {
		t.Errorf("connect request = %+v, want alice, crm, a browser hash, the link's scopes and the link as return path", got)
	}
	f.browser.get(f.gateway.URL+"/connect").assertPage(t, http.StatusOK, "Connected.", "Access: crm.read", "Disconnect")
}

func TestUserConnectsAndDisconnectsAnAccountFromTheList(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	list := f.browser.get(f.gateway.URL + "/connect")
	list.assertPage(t, http.StatusOK, "crm", "Not connected.")
	if strings.Contains(list.text(), "open") {
		t.Error("the list shows an upstream that has no accounts to connect")
	}
	page := f.browser.get(f.gateway.URL + "/connect/crm")
	page.assertPage(t, http.StatusOK, "You are about to let agents use your account at crm")
	f.browser.submit(page, "/connect/crm", url.Values{"do": {"connect"}}).assertPage(t, http.StatusOK, "crm is connected")
	list = f.browser.get(f.gateway.URL + "/connect")
	f.browser.submit(list, "/connect/crm", url.Values{"do": {"disconnect"}}).assertPage(t, http.StatusOK, "Your connections")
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
	page.assertPage(t, http.StatusOK, "books0", "There are 101 more: search for a name.")
	if strings.Contains(page.text(), "forbidden") {
		t.Error("the list shows an upstream that no agent may use for the user")
	}
	found := f.browser.get(f.gateway.URL + "/connect?q=+BOOKS199.ex+")
	found.assertPage(t, http.StatusOK, "books199")
	if strings.Contains(found.text(), "books198") || strings.Contains(found.text(), "crm") {
		t.Errorf("the search shows upstreams that do not match: %s", found.text())
	}
	f.browser.get(f.gateway.URL+"/connect?q=nothing").assertPage(t, http.StatusOK, "No server matches your search.")
}

func TestUserEntersAPersonalKey(t *testing.T) {
	f := newFixture(t)
	f.state.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
		Name: "keys", URL: "https://keys.example/mcp", Grant: raftfsm.GrantStatic, Header: "X-Api-Key", EachUser: true,
	}})
	f.token("gt-1", "corp#alice", nil)
	page := f.browser.get(f.gateway.URL + "/connect/keys?token=gt-1")
	page.assertPage(
		t, http.StatusOK, "The agent SupportAgent asks to use your access to keys", "https://keys.example/mcp", "Your key or token for keys",
		"Not connected.",
	)
	const value = "a key & more"
	done := f.browser.submit(page, "/connect/keys", url.Values{"do": {"enter"}, "value": {value}})
	done.assertPage(t, http.StatusOK, "keys is connected")
	if want := []string{"corp#alice keys " + value}; !slices.Equal(f.connections.entered, want) {
		t.Errorf("entered %q, want %q", f.connections.entered, want)
	}
	if strings.Contains(done.text(), "a key") {
		t.Error("the page shows the entered key")
	}
	f.browser.get(f.gateway.URL+"/connect").assertPage(t, http.StatusOK, "keys", "keys.example")
	f.connections.set(func(c *connections) { c.err = &Error{Kind: BadValue, Err: errors.New("too long")} })
	page = f.browser.get(f.gateway.URL + "/connect/keys?token=gt-1")
	f.browser.submit(page, "/connect/keys", url.Values{"do": {"enter"}, "value": {
		"\n",
	}}).assertPage(t, http.StatusBadRequest, "This key cannot be used")
	// Once the upstream uses one key for all users, the form for a personal key is refused.
	f.state.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
		Name: "keys", URL: "https://keys.example/mcp", Grant: raftfsm.GrantStatic, Header: "X-Api-Key",
	}})
	f.browser.submit(page, "/connect/keys", url.Values{"do": {"enter"}, "value": {value}}).
		assertPage(t, http.StatusNotFound, "nothing to connect")
	if len(f.connections.entered) != 2 {
		t.Errorf("entered keys = %q, want 2", f.connections.entered)
	}
}

func TestInvitationLinkLetsASignedOutUserSignInAndEnterAnAPIKey(t *testing.T) {
	f := newFixture(t)
	f.state.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
		Name: "forbidden", URL: "https://keys.example/mcp", Grant: raftfsm.GrantStatic, Header: "X-Api-Key", EachUser: true,
	}})
	const path = "/connect/forbidden"
	page := f.browser.get(f.gateway.URL + path + "?invitation=valid")
	f.browser.get(f.gateway.URL+path+"?invitation=other").assertPage(t, http.StatusNotFound, "nothing to connect")
	f.browser.get(f.gateway.URL+path+"?invitation="+strings.Repeat("a", maxInvitationBytes+1)).
		assertPage(t, http.StatusBadRequest, "not complete")
	f.browser.submit(page, path, url.Values{"do": {"enter"}, "value": {"key"}}).assertPage(t, http.StatusOK, "saved, but not tested")
}

func TestConnectLinkFromAnAppCannotBeUsedByAnotherUser(t *testing.T) {
	f := newFixture(t)
	f.withChat()
	own := f.browser.get(f.gateway.URL + chatLink)
	for _, c := range []struct {
		invitation, text string
		status           int
	}{
		{"bob-Chat", "This link is for somebody else", http.StatusForbidden},
		{"bob-Chat-old", "This link is for somebody else", http.StatusForbidden},
		{"unreadable", "This link has expired", http.StatusGone},
	} {
		f.browser.get(f.gateway.URL+"/connect/crm?invitation="+c.invitation).assertPage(t, c.status, c.text)
		f.browser.submit(own, "/connect/crm", url.Values{"do": {"connect"}, "invitation": {c.invitation}}).assertPage(t, c.status, c.text)
	}
}

func TestExpiredConnectLinkGrantsNoAccessAndDoesNotNameItsAgent(t *testing.T) {
	f := newFixture(t)
	back := f.withChat()
	f.state.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
		Name: "forbidden", URL: "https://keys.example/mcp", Grant: raftfsm.GrantAuthorizationCode,
	}})
	f.browser.get(f.gateway.URL+"/connect/forbidden?invitation=alice-Chat-old").
		assertPage(t, http.StatusGone, "This link has expired", "Ask your agent for a new link", "Go back to")
	f.browser.get(f.gateway.URL+"/connect/forbidden?invitation=bob-Chat-old").assertPage(t, http.StatusNotFound, "nothing to connect")

	permitted := f.browser.get(f.gateway.URL + chatLink + "-old")
	permitted.assertPage(t, http.StatusOK, "You are about to let agents use your account")
	if got := f.decline(permitted).Header.Get("Refresh"); got != "0; url="+back {
		t.Errorf("the way back leads to %s, want %s", got, back)
	}
}

func TestUserEntersAPersonalValueForEachOfAnUpstreamsKeyHeaders(t *testing.T) {
	f := newFixture(t)
	f.state.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
		Name: "keys", URL: "https://keys.example/mcp", Grant: raftfsm.GrantStatic, Header: "X-Key", Headers: []string{"X-App"}, EachUser: true,
	}})
	page := f.browser.get(f.gateway.URL + "/connect/keys")
	page.assertPage(t, http.StatusOK, "Your value for X-Key", "Your value for X-App")
	done := f.browser.submit(page, "/connect/keys", url.Values{"do": {"enter"}, "value:X-App": {"app"}, "value:X-Key": {"key"}})
	done.assertPage(t, http.StatusOK, "keys is connected")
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
			f.browser.get(f.gateway.URL+test.path).assertPage(t, test.status, test.text)
			form := f.browser.get(f.gateway.URL+"/connect/crm").form(t, "/connect/crm", url.Values{"do": {"connect"}})
			at, err := url.Parse(f.gateway.URL + test.path)
			if err != nil {
				t.Fatal(err)
			}
			form["token"], form["scope"] = at.Query()["token"], at.Query()["scope"]
			at.RawQuery = ""
			f.browser.post(at.String(), form).assertPage(t, test.status, test.text)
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
	page.assertPage(t, http.StatusForbidden, "Signed in as alice", "Sign in as somebody else")
	if strings.Contains(page.body, "bob") {
		t.Error("the page reveals which user the link is for")
	}
	f.provider.Behave(oauthtest.Behaviour{Subject: "bob"})
	f.browser.get(f.gateway.URL+page.link(t, "Sign in as somebody else")).assertPage(t, http.StatusOK, "Signed in as bob", "Connect crm")
	if got := f.provider.Prompts(); got[len(got)-1] != "select_account" {
		t.Errorf("prompt parameters = %q, want select_account last", got)
	}
}

func TestConnectFormIsRefusedAfterItsTokenIsRevoked(t *testing.T) {
	f := newFixture(t)
	f.token("gt-1", "corp#alice", nil)
	page := f.browser.get(f.gateway.URL + "/connect/crm?token=gt-1")
	f.state.Must(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r1", Kind: raftfsm.RevokeToken, Subject: "gt-1"}})
	f.browser.submit(page, "/connect/crm", url.Values{"do": {"connect"}}).assertPage(t, http.StatusGone, "no longer valid")
}

func TestUpstreamDiscoveryFailureIsShownAndLogged(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	f.connections.set(func(c *connections) { c.describeErr = &Error{Kind: Server, Err: errors.New("the cause")} })
	f.browser.get(f.gateway.URL+"/connect/crm").assertPage(t, http.StatusBadGateway, "The sign-in server cannot be used", "Start again")
	if !strings.Contains(f.log.String(), "the cause") {
		t.Error("the cause of the failure was not logged")
	}
}

func TestConnectionStatusDescribesEachCredentialState(t *testing.T) {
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
	callback := f.consentUntilCallback(f.browser)
	f.browser.get(callback)
	if s := f.console.stateOf(v, u); s.Text != "Connected." || !s.Held || !slices.Equal(s.Scopes, []string{"crm.read"}) {
		t.Errorf("status = %+v, want \"Connected.\" with the scope crm.read", s)
	}
	f.state.Must(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r1", Kind: raftfsm.RevokeCredential, Subject: id}})
	if s := f.console.stateOf(v, u); s.Text != "Disconnected." || s.Held {
		t.Errorf("status = %+v, want \"Disconnected.\" and no credential", s)
	}
}
