package server

import (
	"encoding/base64"
	"encoding/json"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// An agent exchanges a user's token from the identity provider for a gateway token, even if the user has never signed in to the gateway.
func TestAgentsExchangeProviderTokensToActForUsers(t *testing.T) {
	t.Parallel()
	lead := launchInRegion(t, "a", "eu")
	c := newCallers(t, lead, lead.join("e", raftfsm.RoleEdge, "eu"))
	c.apply("Upstream", "upstreams/other", `{"url":"`+c.notes.URL+`/other","credential":{"grant":"none"}}`)
	first, second := c.newPlatform("First"), c.newPlatform("Second")
	t.Run("exchanges", func(t *testing.T) { testTokenExchange(c.forSubtest(t), *first, *second) })
	t.Run("assertions", func(t *testing.T) { testIdentityAssertionGrant(c.forSubtest(t), *first, *second) })
	t.Run("introspection", func(t *testing.T) { testTokenIntrospection(c.forSubtest(t), *second) })
}

func testTokenExchange(c *callers, first, second platform) {
	first.c, second.c = c, c
	lead, edge := c.nodes[0], c.nodes[1]
	carol := c.company.idToken("carol", map[string]any{"aud": "First-app"})
	one := first.exchange(edge, "", carol, "id_token", nil)
	c.assertAllowed("notes", one)
	assertThat(c.t, "the call recorded as agent First for corp#carol", c.lastAuditedCaller() == "First corp#carol", c.lastAuditedCaller())
	for what, subject := range map[string]string{
		"an ID token of another agent's client": c.company.idToken("carol", map[string]any{"aud": "Second-app"}),
		"an ID token of nobody's client":        c.company.idToken("carol", map[string]any{"aud": "elsewhere"}),
		"an access token for something else":    c.company.access("carol", map[string]any{"aud": "https://other.example"}),
		"a logout token": c.company.Sign(
			"logout+jwt", c.company.claims("", c.company.logout(map[string]any{"sub": "carol", "aud": publicAddress})),
		),
		"an identity assertion": c.company.Sign("oauth-id-jag+jwt", c.company.claims("carol", nil)),
		"a token of a service":  c.company.access("First-app", map[string]any{"azp": "First-app"}),
		"one that has expired":  c.company.access("carol", map[string]any{"exp": time.Now().Add(-time.Hour).Unix()}),
		"a gateway token":       second.token,
	} {
		c.t.Run(what, func(t *testing.T) {
			inPart := first
			inPart.c = c.forSubtest(t)
			inPart.exchange(edge, "invalid_request", subject, "jwt", nil)
		})
	}

	// The second agent exchanges a token that the first agent got by exchange. The new token must give no more access than the first agent's,
	// and must name both agents.
	notes := first.exchange(lead, "", carol, "id_token", map[string]string{"resource": publicAddress + "/mcp/notes", "scope": "mcp:tools"})
	two := second.exchange(edge, "", notes, "access_token", nil)
	c.assertAllowed("notes", two)
	assertThat(c.t, "the call recorded as agent Second for corp#carol", c.lastAuditedCaller() == "Second corp#carol", c.lastAuditedCaller())
	c.assertTokenRefused("other", two, "it is for another resource")
	second.exchange(edge, "invalid_target", notes, "access_token", map[string]string{"resource": publicAddress + "/mcp/other"})
	second.exchange(edge, "invalid_scope", notes, "access_token", map[string]string{"scope": "mcp:prompts"})
	payload, err := base64.RawURLEncoding.DecodeString(strings.Split(two, ".")[1])
	var says struct {
		Act struct {
			Sub string
			Act struct{ Sub string }
		}
	}
	if err != nil || json.Unmarshal(payload, &says) != nil || says.Act.Sub != "Second" || says.Act.Act.Sub != "First" {
		c.t.Errorf("token claims = %s (err %v), want the actor Second, then First", payload, err)
	}

	// Revoking the first agent's gateway token also revokes the exchanged token.
	c.revokeAccess("token", first.id)
	c.assertTokenRefused("notes", one, "revoked")
	c.assertTokenRefused("notes", two, "revoked")
	c.assertAllowed("notes", second.exchange(edge, "", c.company.access("carol", nil), "access_token", nil))
}

// testIdentityAssertionGrant tests the JWTs by which an identity provider lets a client act for a user
// (draft-ietf-oauth-identity-assertion-authz-grant). Such a JWT stays valid until it expires.
func testIdentityAssertionGrant(c *callers, _, client platform) {
	client.c = c
	lead, edge := c.nodes[0], c.nodes[1]
	sign := func(typ string, changes map[string]any) map[string]string {
		all := map[string]any{
			"azp": nil, "client_id": client.name, "resource": publicAddress + "/mcp/notes", "exp": time.Now().Add(5 * time.Minute).Unix(),
		}
		maps.Copy(all, changes)
		return map[string]string{
			"grant_type": "urn:ietf:params:oauth:grant-type:jwt-bearer", "assertion": c.company.Sign(typ, c.company.claims("dave", all)),
		}
	}
	const assertion = "oauth-id-jag+jwt"
	good := sign(assertion, nil)
	token := client.ask(edge, "", good)
	c.assertAllowed("notes", token)
	assertThat(c.t, "the call recorded as agent Second for corp#dave", c.lastAuditedCaller() == "Second corp#dave", c.lastAuditedCaller())
	c.assertTokenRefused("other", token, "it is for another resource")
	c.assertAllowed("notes", client.ask(lead, "", good))
	c.assertAllowed("notes", client.ask(edge, "", good))
	for _, bad := range []map[string]string{
		sign("JWT", nil), sign("at+jwt", nil), sign(assertion, map[string]any{"client_id": "First"}),
		sign(assertion, map[string]any{"client_id": nil}),
		sign(assertion, map[string]any{"aud": publicAddress + "/mcp/notes"}),
		sign(assertion, map[string]any{"aud": []string{publicAddress, "https://other.example"}}),
		sign(assertion, map[string]any{"jti": nil}), sign(assertion, map[string]any{"exp": time.Now().Add(-time.Hour).Unix()}),
		sign(assertion, map[string]any{"sub": nil}),
	} {
		client.ask(edge, "invalid_grant", bad)
	}
	client.ask(edge, "invalid_target", sign(assertion, map[string]any{"resource": "https://other.example"}))
	app := c.newApp(edge)
	// A public OAuth client may not use this grant: it has no secret, so anyone could claim its id.
	app.ask(edge, "unauthorized_client", sign(assertion, map[string]any{"client_id": app.id}))
}

// testTokenIntrospection checks that tokens are introspected if the provider requires it, also at edges, which have no client secret.
func testTokenIntrospection(c *callers, agent platform) {
	agent.c = c
	edge := c.nodes[1]
	good, bad := c.company.access("erin", nil), c.company.access("erin", nil)
	c.company.Put("/introspect", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, secret, _ := r.BasicAuth()
		assertThat(c.t, "introspection with the gateway's client id and secret", id == oauthtest.ClientID && secret == "secret", id)
		writeJSON(w, http.StatusOK, `{"active":`+strconv.FormatBool(r.PostFormValue("token") == good)+`}`)
	}))
	c.assertAllowed("notes", bad)
	c.provider("corp", c.company, `,"introspect":true`)
	c.assertAllowed("notes", good)
	c.assertTokenRefused("notes", bad, "revoked")
	agent.exchange(edge, "", good, "access_token", nil)
	agent.exchange(edge, "invalid_request", bad, "access_token", nil)
	c.company.Put("/introspect", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) }))
	before := len(c.notes.got(""))
	for _, n := range c.nodes {
		resp, body := c.callTool(n, "notes", c.company.access("erin", nil))
		assertThat(
			c.t, "503 with Retry-After from "+n.ID()+" while introspection fails",
			resp.StatusCode == http.StatusServiceUnavailable && resp.Header.Get("Retry-After") != "", resp.StatusCode,
			body,
		)
	}
	assertThat(c.t, "no unverified call to reach the upstream", len(c.notes.got("")) == before)
	// This token still works while introspection fails, because its earlier result is cached for a minute.
	c.assertAllowed("notes", good)
}
