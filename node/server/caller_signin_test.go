package server

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestMCPClientSignsInAcrossNodes(t *testing.T) {
	t.Parallel()
	lead := launchInRegion(t, "a", "eu")
	edge := lead.join("e", raftfsm.RoleEdge, "eu")
	c := newCallers(t, lead, edge)
	for _, part := range []struct {
		name string
		test func(*callers)
	}{
		{"the whole way", testFullAuthorizationCodeFlow},
		{"clients that are somebody's agent", testOAuthClientActsAsItsAgent},
		{"groups of the sign-in", testGroupsFromSignIn},
		{"metadata documents", testClientMetadataDocuments},
		{"redirect URIs", testRedirectURIValidation},
		{"requests that are refused", testInvalidAuthorizationRequests},
		{"codes", testAuthorizationCodesAreSingleUse},
		{"refresh tokens", testRefreshTokenRotation},
		{"consent", testOnlyTheUserCanConsent},
		{"other browsers", testSignInIsBoundToItsBrowser},
		{"open redirects", testOpenRedirectsAreRefused},
	} {
		t.Run(part.name, func(t *testing.T) { part.test(c.forSubtest(t)) })
	}
}

func TestClientsKeepRefreshingWhileTheProviderIsDown(t *testing.T) {
	t.Parallel()
	f := launch(t)
	c := newCallers(t, f)
	a := c.newApp(f)
	_, refresh := a.redeem(f, "", a.code(c.browse()), nil)
	c.company.Close()
	for range 2 {
		var access string
		access, refresh = a.renew(f, "", refresh)
		c.assertAllowed("notes", access)
	}
}

func testFullAuthorizationCodeFlow(c *callers) {
	lead, edge := c.nodes[0], c.nodes[1]
	// The app knows only the MCP URL. It finds the authorization server through the WWW-Authenticate header of a refused request.
	resp, _ := edge.forSubtest(c.t).do(c.rt, edge.modern("notes", "1", "t", "{}", "Authorization", ""))
	_, at, _ := strings.Cut(resp.Header.Get("WWW-Authenticate"), `resource_metadata="`)
	at, _, _ = strings.Cut(at, `"`)
	server := c.metadata(edge, at)["authorization_servers"].([]any)[0].(string)
	_, m := c.send(edge, http.MethodGet, strings.TrimPrefix(server, publicAddress)+"/.well-known/oauth-authorization-server", "")
	for name, path := range map[string]string{
		"registration_endpoint": "/oauth/register", "authorization_endpoint": "/oauth/authorize", "token_endpoint": "/oauth/token",
		"revocation_endpoint": "/oauth/revoke",
	} {
		assertThat(c.t, "the metadata field "+name+" to be the public URL plus "+path, m[name] == publicAddress+path, m[name])
	}
	a := c.newApp(edge)
	b := c.browse()
	// On its way to the consent page, the browser is redirected through the identity provider, which signs alice in.
	consent := b.open(a.address(nil))
	for _, says := range []string{"<strong>An app</strong>", "An unverified app", "Alice at", "<strong>notes</strong>", "Call tools"} {
		b.assertPage(consent, http.StatusOK, says)
	}
	assertThat(c.t, "no approval before the user consents", a.answer() == nil)
	b.assertPage(b.press(consent, "approve"), http.StatusOK, "you can close this page")
	access, refresh := a.redeem(edge, "", a.answer().Get("code"), nil)
	c.waitForReplication()
	c.assertAllowed("notes", access)
	assertThat(c.t, "the call recorded as agent interactive for corp#alice",
		c.lastAuditedCaller() == "interactive corp#alice", c.lastAuditedCaller())
	named := c.nodes[0].forSubtest(c.t).admin(http.MethodGet, "/v1/audit?upstream=notes&kind=use", "").body
	assertThat(c.t, "the search to name the user and the app", strings.Contains(named, `"caller":"Alice, in An app (unverified)"`), named)
	for range 3 {
		next, again := a.renew(edge, "", refresh)
		assertThat(c.t, "new access and refresh tokens from a refresh", next != access && again != refresh && again != "")
		c.waitForReplication()
		c.assertAllowed("notes", next)
		access, refresh = next, again
	}
	resp, got := c.post(edge, "/oauth/revoke", url.Values{"client_id": {a.id}, "token": {refresh}})
	assertThat(c.t, "status 200", resp.StatusCode == http.StatusOK, resp.StatusCode, got)
	// Revoking the refresh token must also revoke the access token, immediately and on all nodes.
	c.assertTokenRefused("notes", access, "revoked")
	a.renew(lead, "invalid_grant", refresh)
}

func testOAuthClientActsAsItsAgent(c *callers) {
	a := c.newApp(c.nodes[1])
	c.apply("Agent", "agents/Editor", fmt.Sprintf(`{"roles":["r"],"clients":[%q]}`, a.id))
	b := c.browse()
	b.assertPage(b.open(a.address(nil)), http.StatusOK, "<dd>Editor</dd>")
	access, _ := a.redeem(c.nodes[1], "", a.code(b), nil)
	c.waitForReplication()
	c.assertAllowed("notes", access)
	assertThat(c.t, "the call recorded as agent Editor for corp#alice", c.lastAuditedCaller() == "Editor corp#alice", c.lastAuditedCaller())
	c.apply("Agent", "agents/Editor", fmt.Sprintf(`{"clients":[%q]}`, a.id))
	c.assertDenied("notes", access, "agent Editor")
}

// testGroupsFromSignIn checks that the groups claim of a user's sign-in applies to the tokens that the gateway issues. If the claim is
// missing, the user's groups count as unknown, not as empty.
func testGroupsFromSignIn(c *callers) {
	c.apply("Policy", "policies/users", `{"cedar":"permit (principal in Group::\"corp#staff\", action, resource);"}`)
	c.provider("corp", c.company, `,"claims":{"groups":"groups"}`)
	a := c.newApp(c.nodes[1])
	access, _ := a.redeem(c.nodes[1], "", a.code(c.browse()), nil)
	c.waitForReplication()
	c.assertDenied("notes", access, "left out the claim groups")
	for groups, opens := range map[string]bool{"staff": true, "former staff": false} {
		c.company.setGroups([]string{groups})
		c.browse().open("/login")
		c.waitForReplication()
		if opens {
			c.assertAllowed("notes", access)
		} else {
			c.assertDenied("notes", access, "no policy permits")
		}
	}
	c.company.setGroups(nil)
	c.apply("Policy", "policies/users", `{"cedar":"permit (principal is User, action, resource);"}`)
	c.provider("corp", c.company, "")
}

// testClientMetadataDocuments checks that a client_id that is a URL cannot make the gateway fetch a document from its internal network.
func testClientMetadataDocuments(c *callers) {
	asked := make(chan string, 8)
	inside := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { asked <- r.URL.Path }))
	cleanUp(c.t, inside.Close)
	b := c.browse()
	for _, id := range []string{
		inside.URL + "/client.json", "https://localhost:1/client.json", "https://[::1]:1/client.json", "http://example.com/client.json",
		"https://example.com",
	} {
		a := &app{c: c, id: id, server: inside}
		got := b.open(a.address(nil))
		assertThat(
			c.t, "400 \"cannot be allowed\" for the client "+id,
			got.StatusCode == http.StatusBadRequest && strings.Contains(got.text, "cannot be allowed"), got.StatusCode,
			got.text,
		)
	}
	select {
	case path := <-asked:
		c.t.Errorf("the gateway fetched the client document %s from loopback", path)
	default:
	}
}
