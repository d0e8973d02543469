package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// newChat creates the upstream "crm", and an agent for a chat app. The agent has the given OAuth client id, and a returnURL to which users
// are sent after connecting an account.
func (c *callers) newChat(name, client string) *platform {
	c.t.Helper()
	home := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "back from ", r.URL.RawQuery) }))
	c.t.Cleanup(home.Close)
	c.at = newIssuer(c.t)
	c.crm = newProtectedUpstream(c.t, onlyModernEra, c.at)
	c.applyUpstream("")
	chat := c.newPlatform(name)
	c.apply("Agent", "agents/"+name, fmt.Sprintf(`{"roles":["r"],"clients":["%s-app",%q],"returnURL":%q}`, name, client, home.URL))
	return chat
}

// accounts asks /v1/whoami which upstream accounts a token's user has connected. It returns them as text such as "crm true", and the link
// for connecting the last one.
func (c *callers) accounts(token, query string) (states, link string) {
	c.t.Helper()
	resp, described := c.send(c.nodes[0], http.MethodGet, "/v1/whoami"+query, "", "Authorization", "Bearer "+token)
	accounts, ok := described["accounts"].([]any)
	if !ok {
		c.t.Fatalf("whoami = %d %v, want a list of accounts", resp.StatusCode, described)
	}
	for _, item := range accounts {
		account, _ := item.(map[string]any)
		states += fmt.Sprint(account["upstream"], " ", account["connected"])
		link, _ = account["url"].(string)
	}
	return states, link
}

func TestUserConnectsAnAccountAndReturnsToTheAppWithEveryKindOfToken(t *testing.T) {
	t.Parallel()
	n := launch(t)
	c := newCallers(t, n)
	// The agent's name has the maximum length, because it is encoded in the link for connecting, which has a size limit.
	editor, name := c.newApp(n), "Chat"+strings.Repeat("x", 59)
	chat := c.newChat(name, editor.id)
	for user, issue := range map[string]func(*browser) string{
		"gateway": func(*browser) string {
			var token issued
			answer := n.admin(http.MethodPost, "/v1/tokens", `{"agent":"`+name+`","user":"corp#gateway"}`)
			if err := json.Unmarshal([]byte(answer.body), &token); err != nil {
				t.Fatal(err)
			}
			return token.Token
		},
		"signed-in": func(b *browser) string {
			b.press(b.open(editor.address(map[string]string{"resource": publicAddress + "/mcp"})), "approve")
			token, _ := editor.redeem(n, "", editor.answer().Get("code"), nil)
			return token
		},
		"presented": func(*browser) string { return c.company.access("presented", map[string]any{"azp": name + "-app"}) },
		"traded": func(*browser) string {
			return chat.exchange(n, "", c.company.idToken("traded", map[string]any{"aud": name + "-app"}), "id_token", nil)
		},
		"id-jag": func(*browser) string {
			claims := c.company.claims("id-jag", map[string]any{"azp": nil, "client_id": name, "exp": time.Now().Add(5 * time.Minute).Unix()})
			return chat.ask(n, "", map[string]string{
				"grant_type": "urn:ietf:params:oauth:grant-type:jwt-bearer", "assertion": c.company.Sign("oauth-id-jag+jwt", claims),
			})
		},
	} {
		c.company.setNextSignIn(user, "")
		b := c.browse()
		token := issue(b)
		states, offered := c.accounts(token, "")
		assertThat(t, "only the unconnected crm for "+user, states == "crm false", states)
		for _, tool := range []string{"t", "connect_crm"} {
			var reply struct {
				Result struct {
					Meta map[string]struct {
						Code int
						URL  string
					} `json:"_meta"`
				}
			}
			body := c.call(n, token, tool)
			err := json.Unmarshal([]byte(body), &reply)
			failure := reply.Result.Meta["sallyport/error"]
			if err != nil || failure.Code != 1004 {
				t.Fatalf("%s calls %s and gets %s, want code 1004 in _meta", user, tool, body)
			}
			b.assertPage(b.open(failure.URL), http.StatusOK, "The agent <strong>"+name+"</strong> asks")
		}
		b.assertPage(b.press(b.open(offered), "connect"), http.StatusOK, "back from upstream=crm")
		states, _ = c.accounts(token, "")
		assertThat(t, "a connected crm for "+user, states == "crm true", states)
		c.assertServed(token)
		c.revokeAccess("credential", "crm:user/corp#"+user)
		states, _ = c.accounts(token, "")
		assertThat(t, "an unconnected crm after the revocation for "+user, states == "crm false", states)
	}
}

func TestWhoAmIListsOnlyTheUpstreamAccountsThatTheCallerMayUse(t *testing.T) {
	t.Parallel()
	n := launch(t)
	c := newCallers(t, n)
	chat := c.newChat("Chat", "other")
	c.apply("Upstream", "upstreams/erp", fmt.Sprintf(
		`{"url":"%s/erp","userData":true,"credential":{"grant":"token_exchange","tokenURL":"%[1]s/token","clientID":"c","clientSecret":"s"}}`,
		c.crm.URL))
	c.apply("Policy", "policies/no-crm", `{"cedar":"forbid (principal, action, resource in Upstream::\"crm\");"}`)
	states, _ := c.accounts(chat.token, "")
	assertThat(t, "no accounts without a user", states == "", states)

	token := chat.exchange(n, "", c.company.idToken("alice", map[string]any{"aud": "Chat-app"}), "id_token", nil)
	states, link := c.accounts(token, "")
	assertThat(t, "only erp, which needs a sign-in", states == "erp false", states)
	b := c.browse()
	b.assertPage(b.open(link), http.StatusOK, "back from upstream=erp")
	states, _ = c.accounts(token, "")
	assertThat(t, "erp connected by the sign-in", states == "erp true", states)

	limited := chat.exchange(n, "", token, "access_token", map[string]string{"resource": publicAddress + "/mcp/notes"})
	states, _ = c.accounts(limited, "?path=/mcp/notes")
	assertThat(t, "no accounts for a token that is valid only at notes", states == "", states)
}
