package server

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
)

// platform is an agent that requests tokens to act for users.
type platform struct {
	c         *callers
	name      string
	id, token string // the agent's gateway token and its id
}

// newPlatform creates an agent that has a client id at the identity provider.
func (c *callers) newPlatform(name string) *platform {
	c.t.Helper()
	c.apply("Agent", "agents/"+name, `{"roles":["r"],"clients":["`+name+`-app"]}`)
	p := &platform{c: c, name: name}
	p.id, p.token = c.nodes[0].forSubtest(c.t).issue(name)
	c.waitForReplication()
	return p
}

// ask sends a request to a node's token endpoint. The parameter problem is the expected OAuth error code, or empty for success.
func (p *platform) ask(n *fixture, problem string, form map[string]string) (access string) {
	p.c.t.Helper()
	values := url.Values{"client_id": {p.name}, "client_secret": {p.token}}
	for name, value := range form {
		values.Set(name, value)
	}
	resp, got := p.c.post(n, "/oauth/token", values)
	failed, _ := got["error"].(string)
	access, _ = got["access_token"].(string)
	if failed != problem || (problem == "") != (resp.StatusCode == http.StatusOK && access != "") {
		p.c.t.Errorf("%s answers %s with %d %v, want %q", n.ID(), p.name, resp.StatusCode, got, problem)
	}
	p.c.waitForReplication()
	return access
}

// exchange trades a user's token for one with which the agent acts for that user (RFC 8693).
func (p *platform) exchange(n *fixture, problem, subject, kind string, changes map[string]string) string {
	p.c.t.Helper()
	form := map[string]string{
		"grant_type": "urn:ietf:params:oauth:grant-type:token-exchange", "subject_token": subject,
		"subject_token_type": "urn:ietf:params:oauth:token-type:" + kind,
	}
	maps.Copy(form, changes)
	return p.ask(n, problem, form)
}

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

// answer returns the query parameters with which the browser was redirected to the app, or nil if it has not been.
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
	b.assertPage(b.press(b.open(a.address(nil)), "approve"), http.StatusOK, "you can close this page")
	got := a.answer()
	if got.Get("code") == "" || got.Get("state") != "a state" || got.Get("iss") != publicAddress {
		a.c.t.Fatalf("the app's callback received %v, want a code, state and iss", got)
	}
	return got.Get("code")
}

// ask sends a request to a node's token endpoint. The parameter problem is the expected OAuth error code, or empty for success.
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

// browse opens a browser whose requests take turns between the nodes.
func (c *callers) browse() *browser {
	b, turn := newBrowser(c.t, c.idp, c.nodes[0]), 0
	b.to = func(string) *fixture {
		turn++
		return c.nodes[turn%len(c.nodes)]
	}
	return b
}
