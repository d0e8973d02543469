package userpages

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const chatLink = "/connect/crm?invitation=alice-Chat"

// withChat signs alice in, and creates the agent "Chat" with a returnURL. It returns the URL to which alice should be sent after
// connecting her account at the upstream "crm".
func (f *fixture) withChat() string {
	app := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	f.t.Cleanup(app.Close)
	f.state.Must(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "Chat", ReturnURL: app.URL + "/back?tab=1"}})
	f.signIn(f.browser, "alice")
	return app.URL + "/back?tab=1&upstream=crm"
}

func (f *fixture) agree(path string) *view {
	return f.browser.submit(f.browser.get(f.gateway.URL+path), "/connect/crm", url.Values{"do": {"connect"}})
}

func TestUserIsSentBackToTheAppAfterConnectingAnAccount(t *testing.T) {
	for name, connect := range map[string]func(*fixture) *view{
		"after OAuth": func(f *fixture) *view { return f.agree(chatLink) },
		"after entering a key": func(f *fixture) *view {
			f.state.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
				Name: "crm", URL: "https://crm.example/mcp", Grant: raftfsm.GrantStatic, Header: "X-Api-Key", EachUser: true,
			}})
			form := f.browser.get(f.gateway.URL+chatLink).form(f.t, "/connect/crm", url.Values{"do": {"enter"}, "value": {"key"}})
			return f.browser.post(f.gateway.URL+"/connect/crm", form)
		},
		"after a sign-in": func(f *fixture) *view {
			return f.newBrowser().get(f.gateway.URL + "/login?return=" + escape("/connect/crm/return?invitation=alice-Chat"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			back := f.withChat()
			if page := connect(f); page.Header.Get("Refresh") != "0; url="+back || page.link(t, "Go on to") != back {
				t.Errorf("the page has Refresh %q, want %s there and in its link:\n%s", page.Header.Get("Refresh"), back, page.body)
			}
		})
	}
}

func TestUserWhoFailsCanGoBackToTheApp(t *testing.T) {
	failing := func(change func(*connections)) func(*fixture) *view {
		return func(f *fixture) *view {
			page := f.browser.get(f.gateway.URL + chatLink)
			f.connections.set(change)
			return f.browser.submit(page, "/connect/crm", url.Values{"do": {"connect"}})
		}
	}
	for name, test := range map[string]struct {
		link string
		open func(*fixture) *view
	}{
		"refusal at the authorization server": {"Go back to", failing(func(c *connections) {
			c.answer = func(url.Values) { c.err = credential.ErrDeclined }
		})},
		"wrong issuer":     {"Go back to", failing(func(c *connections) { c.answer = func(v url.Values) { v.Del("iss") } })},
		"unexpected fault": {"Go back to", failing(func(c *connections) { c.err = errors.New("the cause") })},
		"expired flow": {"Go back to", func(f *fixture) *view {
			began := credential.ConnectRequest{User: "corp#alice", Upstream: "crm", Return: chatLink}
			f.state.Must(&raftfsm.PutFlow{Flow: f.connections.flow(began, "late", time.Now().Add(-time.Second)), Sealed: []byte("sealed")})
			return f.browser.get(f.gateway.URL + "/callback?code=a&state=late")
		}},
		"failed first sign-in": {"Go back to", func(f *fixture) *view {
			f.provider.Behave(oauthtest.Behaviour{Subject: "alice", Claims: func(claims map[string]any) { claims["aud"] = "other" }})
			return f.newBrowser().get(f.gateway.URL + chatLink)
		}},
		"sign-in that cannot begin": {"Go back to", func(f *fixture) *view {
			return f.newBrowser().get(f.gateway.URL + "/login?idp=gone&return=" + escape(chatLink))
		}},
		"failed sign-in": {"Go back to", func(f *fixture) *view {
			f.provider.Behave(oauthtest.Behaviour{Subject: "alice", Claims: func(claims map[string]any) { claims["aud"] = "other" }})
			return f.browser.get(f.gateway.URL + "/login?return=" + escape("/connect/crm/return?invitation=alice-Chat"))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			back := f.withChat()
			if got := test.open(f).link(t, test.link); got != back {
				t.Errorf("%q leads to %s, want %s", test.link, got, back)
			}
		})
	}
}

func TestUserIsSentToAnAgentsReturnURLOnlyWithAValidInvitationFromThatAgent(t *testing.T) {
	f := newFixture(t)
	back := f.withChat()
	f.state.Must(
		&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "Ended", ReturnURL: back}},
		&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r1", Kind: raftfsm.RevokeAgent, Subject: "Ended"}},
	)
	for _, query := range []string{
		"invitation=alice-Ended", "invitation=alice-Deleted", "invitation=alice-SupportAgent", "invitation=valid",
		"agent=Chat&return=" + escape(back) + "&returnURL=" + escape(back),
	} {
		// Recreate the upstream to drop its connected account, because the fake credential manager can connect an account only once.
		f.state.Must(
			&raftfsm.DeleteUpstream{Name: "crm"},
			&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "crm", URL: "https://crm.example/mcp", Grant: raftfsm.GrantAuthorizationCode}},
		)
		f.agree("/connect/crm?"+query).assertPage(t, http.StatusOK, "You can close this page")
		f.browser.get(f.gateway.URL+"/connect/crm/return?"+query).assertPage(t, http.StatusOK, "Who acts for you")
	}
	f.browser.get(f.gateway.URL+"/connect/crm/return?invitation=bob-Chat").assertPage(t, http.StatusOK, "Who acts for you")
	if got := f.newBrowser().get(f.gateway.URL + "/connect/crm/return?invitation=bob-Chat").Header.Get("Refresh"); got != "" {
		t.Errorf("a browser that is not signed in gets Refresh %q, want none", got)
	}
}

func TestConnectPageListsRecentlyActiveAgentsThatHaveNoStoredToken(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	now := time.Now()
	f.access.uses = map[string]audit.Record{
		"gt-of-the-app": {Time: now.Add(-time.Hour), Agent: "Chat", Upstream: "crm", Item: "older"},
		"presented":     {Time: now, Agent: "Chat", Upstream: "crm", Item: "newer", Status: "ok"},
		"oa-ended":      {Time: now, Agent: "Ended", Upstream: "crm", Item: "ended"},
	}
	page := f.browser.get(f.gateway.URL + "/connect")
	page.assertPage(t, http.StatusOK, "Chat Has recently acted for you Last activity: used newer at crm")
	for _, unwanted := range []string{"older", "Ended", "End its access"} {
		if strings.Contains(page.text(), unwanted) {
			t.Errorf("the page shows %q: %s", unwanted, page.text())
		}
	}
}
