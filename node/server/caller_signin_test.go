package server

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// app is an MCP client with a loopback port, to which the user's browser is redirected.
type app struct {
	c      *callers
	server *httptest.Server
	got    chan url.Values
	id     string // the app's OAuth client_id
}

const codeVerifier = "a-verifier-of-forty-three-characters-or-more"

// newApp registers an app through a node.
func (c *callers) newApp(n *fixture) *app {
	c.t.Helper()
	a := &app{c: c, got: make(chan url.Values, 8)}
	a.server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		a.got <- r.URL.Query()
		_, _ = fmt.Fprint(w, "you can close this page")
	}))
	cleanUp(c.t, a.server.Close)
	resp, got := c.send(n, http.MethodPost, "/oauth/register", fmt.Sprintf(
		`{"client_name":"An app","redirect_uris":[%q],"token_endpoint_auth_method":"none","grant_types":["authorization_code",`+
			`"refresh_token"]}`, a.redirect()),
		"Content-Type", "application/json")
	a.id, _ = got["client_id"].(string)
	if resp.StatusCode != http.StatusCreated || a.id == "" {
		c.t.Fatalf("registration = %d %v, want 201", resp.StatusCode, got)
	}
	return a
}

func (a *app) redirect() string { return a.server.URL + "/callback" }

// address returns the app's authorization URL with the given parameters changed. An empty value omits a parameter.
func (a *app) address(changes map[string]string) string {
	challenge := sha256.Sum256([]byte(codeVerifier))
	all := map[string]string{
		"client_id": a.id, "redirect_uri": a.redirect(), "response_type": "code", "state": "a state", "scope": "mcp:tools",
		"resource":       publicAddress + "/mcp/notes",
		"code_challenge": base64.RawURLEncoding.EncodeToString(challenge[:]), "code_challenge_method": "S256",
	}
	maps.Copy(all, changes)
	query := url.Values{}
	for name, value := range all {
		if value != "" {
			query.Set(name, value)
		}
	}
	return "/oauth/authorize?" + query.Encode()
}

// answer returns the parameters of the browser's callback, or nil if there was none.
func (a *app) answer() url.Values {
	select {
	case got := <-a.got:
		return got
	default:
		return nil
	}
}

// code has a user approve the app, and returns its authorization code.
func (a *app) code(b *browser) string {
	a.c.t.Helper()
	b.shows(b.press(b.open(a.address(nil)), "approve"), http.StatusOK, "you can close this page")
	got := a.answer()
	if got.Get("code") == "" || got.Get("state") != "a state" || got.Get("iss") != publicAddress {
		a.c.t.Fatalf("the app's callback received %v, want a code, state and iss", got)
	}
	return got.Get("code")
}

// ask sends a request to a node's token endpoint. It expects the OAuth error code problem, or success if problem is empty.
func (a *app) ask(n *fixture, problem string, form map[string]string) (access, refresh string) {
	a.c.t.Helper()
	values := url.Values{"client_id": {a.id}}
	for name, value := range form {
		values.Set(name, value)
	}
	resp, got := a.c.post(n, "/oauth/token", values)
	failed, _ := got["error"].(string)
	if status := map[bool]int{true: http.StatusOK, false: http.StatusBadRequest}[problem == ""]; failed != problem ||
		resp.StatusCode != status {
		a.c.t.Errorf("%s answers %v with %d %v, want %q", n.ID(), form, resp.StatusCode, got, problem)
	}
	access, _ = got["access_token"].(string)
	refresh, _ = got["refresh_token"].(string)
	return access, refresh
}

func (a *app) redeem(n *fixture, problem, code string, changes map[string]string) (access, refresh string) {
	a.c.t.Helper()
	form := map[string]string{"grant_type": "authorization_code", "code": code, "redirect_uri": a.redirect(), "code_verifier": codeVerifier}
	maps.Copy(form, changes)
	return a.ask(n, problem, form)
}

func (a *app) renew(n *fixture, problem, refresh string) (access, next string) {
	a.c.t.Helper()
	return a.ask(n, problem, map[string]string{"grant_type": "refresh_token", "refresh_token": refresh})
}

func TestMCPClientSignsInAcrossNodes(t *testing.T) {
	t.Parallel()
	lead := inRegion(t, "a", "eu")
	edge := lead.join("e", raftfsm.RoleEdge, "eu")
	c := newCallers(t, lead, edge)
	for _, part := range []struct {
		name string
		test func(*callers)
	}{
		{"the whole way", wholeWay},
		{"clients that are somebody's agent", appsOfAgents},
		{"groups of the sign-in", groupsOfSignIns},
		{"metadata documents", metadataDocuments},
		{"redirect URIs", redirectURIs},
		{"requests that are refused", refusedRequests},
		{"codes", codesCountOnce},
		{"refresh tokens", refreshTokensRotate},
		{"consent", consentIsAsked},
		{"other browsers", otherBrowsers},
		{"open redirects", openRedirects},
	} {
		t.Run(part.name, func(t *testing.T) { part.test(c.in(t)) })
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
		c.opens("notes", access)
	}
}

// browse opens a browser whose requests take turns between the nodes.
func (c *callers) browse() *browser {
	b, turn := newBrowser(c.t, c.idp, c.nodes[0]), 0
	b.to = func(string) *fixture {
		turn++
		return c.nodes[turn%len(c.nodes)]
	}
	return b
}

func wholeWay(c *callers) {
	lead, edge := c.nodes[0], c.nodes[1]
	// The app starts discovery knowing only the MCP URL that refused its request.
	resp, _ := edge.in(c.t).do(c.rt, edge.modern("notes", "1", "t", "{}", "Authorization", ""))
	_, at, _ := strings.Cut(resp.Header.Get("WWW-Authenticate"), `resource_metadata="`)
	at, _, _ = strings.Cut(at, `"`)
	server := c.metadata(edge, at)["authorization_servers"].([]any)[0].(string)
	_, m := c.send(edge, http.MethodGet, strings.TrimPrefix(server, publicAddress)+"/.well-known/oauth-authorization-server", "")
	for name, path := range map[string]string{
		"registration_endpoint": "/oauth/register", "authorization_endpoint": "/oauth/authorize", "token_endpoint": "/oauth/token",
		"revocation_endpoint": "/oauth/revoke",
	} {
		hold(c.t, "the metadata field "+name+" to be the public URL plus "+path, m[name] == publicAddress+path, m[name])
	}
	a := c.newApp(edge)
	b := c.browse()
	consent := b.open(a.address(nil)) // redirects through the identity provider, where alice is signed in
	for _, says := range []string{"<strong>An app</strong>", "An unverified app", "Alice at", "<strong>notes</strong>", "Call tools"} {
		b.shows(consent, http.StatusOK, says)
	}
	hold(c.t, "no approval before the user consents", a.answer() == nil)
	b.shows(b.press(consent, "approve"), http.StatusOK, "you can close this page")
	access, refresh := a.redeem(edge, "", a.answer().Get("code"), nil)
	c.known()
	c.opens("notes", access)
	hold(c.t, "the call recorded as agent interactive for corp#alice", c.recorded() == "interactive corp#alice", c.recorded())
	named := c.nodes[0].in(c.t).admin(http.MethodGet, "/v1/audit?upstream=notes&kind=use", "").body
	hold(c.t, "the search to name the user and the app", strings.Contains(named, `"caller":"Alice, in An app (unverified)"`), named)
	for range 3 {
		next, again := a.renew(edge, "", refresh)
		hold(c.t, "new access and refresh tokens from a refresh", next != access && again != refresh && again != "")
		c.known()
		c.opens("notes", next)
		access, refresh = next, again
	}
	resp, got := c.post(edge, "/oauth/revoke", url.Values{"client_id": {a.id}, "token": {refresh}})
	hold(c.t, "status 200", resp.StatusCode == http.StatusOK, resp.StatusCode, got)
	c.closed("notes", access, "revoked") // the revocation applies immediately on all nodes
	a.renew(lead, "invalid_grant", refresh)
}

func appsOfAgents(c *callers) {
	a := c.newApp(c.nodes[1])
	c.apply("Agent", "agents/Editor", fmt.Sprintf(`{"roles":["r"],"clients":[%q]}`, a.id))
	b := c.browse()
	b.shows(b.open(a.address(nil)), http.StatusOK, "<dd>Editor</dd>")
	access, _ := a.redeem(c.nodes[1], "", a.code(b), nil)
	c.known()
	c.opens("notes", access)
	hold(c.t, "the call recorded as agent Editor for corp#alice", c.recorded() == "Editor corp#alice", c.recorded())
	c.apply("Agent", "agents/Editor", fmt.Sprintf(`{"clients":[%q]}`, a.id))
	c.denied("notes", access, "agent Editor")
}

// groupsOfSignIns checks that the groups from a sign-in apply to the gateway's tokens, and that a missing claim does not count as no
// groups.
func groupsOfSignIns(c *callers) {
	c.apply("Policy", "policies/users", `{"cedar":"permit (principal in Group::\"corp#staff\", action, resource);"}`)
	c.provider("corp", c.company, `,"claims":{"groups":"groups"}`)
	a := c.newApp(c.nodes[1])
	access, _ := a.redeem(c.nodes[1], "", a.code(c.browse()), nil)
	c.known()
	c.denied("notes", access, "left out the claim groups")
	for groups, opens := range map[string]bool{"staff": true, "former staff": false} {
		c.company.tells([]string{groups})
		c.browse().open("/login")
		c.known()
		if opens {
			c.opens("notes", access)
		} else {
			c.denied("notes", access, "no policy permits")
		}
	}
	c.company.tells(nil)
	c.apply("Policy", "policies/users", `{"cedar":"permit (principal is User, action, resource);"}`)
	c.provider("corp", c.company, "")
}

// metadataDocuments checks that a client_id cannot make the gateway fetch from its own network.
func metadataDocuments(c *callers) {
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
		hold(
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
