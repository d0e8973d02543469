package server

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// There is one subtest for each MUST in the MCP specification (basic/authorization).
func TestNodeMeetsTheResourceServerRequirements(t *testing.T) {
	t.Parallel()
	f := launchInRegion(t, "a", "eu")
	edge := f.join("e", raftfsm.RoleEdge, "eu")
	if !t.Run("without an identity provider there is no authorization server to tell of",
		func(t *testing.T) { testNoResourceMetadataWithoutSignIn(t, f.forSubtest(t)) }) {
		return
	}
	c := newCallers(t, f, edge)
	c.apply("Upstream", "upstreams/other", `{"url":"`+c.notes.URL+`/other","credential":{"grant":"none"}}`)
	for _, part := range []struct {
		name string
		test func(*callers)
	}{
		{"protected resource metadata is served for the gateway and for each upstream", testProtectedResourceMetadata},
		{"401 names the metadata and the scopes", testChallengesNameTheMetadata},
		{"403 names all scopes at once", testInsufficientScopeChallenge},
		{"tokens for another resource are refused", testTokenAudienceIsEnforced},
		{"a token for a tool set opens that alone", testTokenIsLimitedToItsToolset},
		{"tokens are taken from the Authorization header alone, with each request", testTokenMustBeInTheHeader},
		{"the caller's token does not reach the upstream", testCallersTokenIsNotForwarded},
		{"malformed authorization requests are answered with 400", testMalformedAuthorizationIsRefused},
		{"names that do not lead here are refused", testForgedHostsAreRefused},
	} {
		t.Run(part.name, func(t *testing.T) { part.test(c.forSubtest(t)) })
	}
}

func testNoResourceMetadataWithoutSignIn(t *testing.T, f *fixture) {
	f.upstream("early", "http://127.0.0.1:1")
	rt := f.protocols()["HTTP/2.0"]
	for _, path := range []string{"", "/mcp", "/mcp/early"} {
		r := f.request(http.MethodGet, "", "", "Authorization", "")
		r.URL.Path = "/.well-known/oauth-protected-resource" + path
		resp, body := f.do(rt, r)
		assertThat(t, "404 for "+path, resp.StatusCode == http.StatusNotFound, resp.StatusCode, body)
	}
	resp, _ := f.do(rt, f.modern("early", "1", "t", "{}", "Authorization", ""))
	assertThat(
		t, "401 with a plain Bearer challenge",
		resp.StatusCode == http.StatusUnauthorized && resp.Header.Get("WWW-Authenticate") == "Bearer", resp.StatusCode,
		resp.Header,
	)
}

func testProtectedResourceMetadata(c *callers) {
	for _, n := range c.nodes {
		for _, path := range []string{"", "/mcp", "/mcp/notes", "/mcp/notes/", "/mcp/other"} {
			other := c.nodes[len(c.nodes)-1].URL()
			assertThat(
				c.t, "metadata for the node's own URL", c.metadata(n, other+"/.well-known/oauth-protected-resource"+path)["resource"] == other+path,
			)
			m := c.metadata(n, publicAddress+"/.well-known/oauth-protected-resource"+path)
			servers, scopes := fmt.Sprint(m["authorization_servers"]), fmt.Sprint(m["scopes_supported"])
			if m["resource"] != publicAddress+path || servers != "["+publicAddress+"]" || strings.Contains(scopes, "offline_access") ||
				fmt.Sprint(m["bearer_methods_supported"]) != "[header]" {
				c.t.Errorf("%s: metadata of %q = %v, want that resource, the gateway as issuer and no offline_access", n.ID(), path, m)
			}
			resp, _ := c.send(n, http.MethodOptions, "/.well-known/oauth-protected-resource"+path, "", "Origin", "https://tool.example")
			assertThat(
				c.t, "204 that allows any origin for the preflight of "+path,
				resp.StatusCode == http.StatusNoContent && resp.Header.Get("Access-Control-Allow-Origin") == "*",
				resp.StatusCode, resp.Header,
			)
		}
		resp, _ := c.send(n, http.MethodGet, "/.well-known/oauth-protected-resource/mcp/nothing", "")
		assertThat(c.t, "404 for the metadata of an unknown upstream", resp.StatusCode == http.StatusNotFound, resp.StatusCode)
		// The authorization server that the resource metadata names publishes its own metadata, with the same issuer.
		resp, m := c.send(n, http.MethodGet, "/.well-known/oauth-authorization-server", "")
		assertThat(c.t, "200 with the public URL as the issuer", resp.StatusCode == http.StatusOK && m["issuer"] == publicAddress, m["issuer"])
	}
}

const allScopes = "mcp:tools mcp:prompts mcp:resources"

func testChallengesNameTheMetadata(c *callers) {
	for _, n := range c.nodes {
		for _, upstream := range []string{"notes", "other"} {
			at := n.URL() + "/.well-known/oauth-protected-resource/mcp/" + upstream
			want := fmt.Sprintf(`resource_metadata="%s", scope="%s"`, at, allScopes)
			for authorization, problem := range map[string]string{
				"": "", "Bearer hunter2": `error="invalid_token", `, "Bearer a.b.c": `error="invalid_token", `,
			} {
				for _, r := range []*http.Request{
					n.modern(upstream, "1", "t", "{}", "Authorization", authorization),
					n.request(http.MethodGet, upstream, "", "Authorization", authorization),
				} {
					resp, body := n.forSubtest(c.t).do(c.rt, r)
					if got := resp.Header.Get("WWW-Authenticate"); resp.StatusCode != http.StatusUnauthorized || got != "Bearer "+problem+want {
						c.t.Errorf("%s with Authorization %q = %d with challenge %s, want 401 with %s: %s",
							n.ID(), authorization, resp.StatusCode, got, "Bearer "+problem+want, body)
					}
				}
			}
			assertThat(c.t, "the challenge to lead to the metadata of the requested upstream",
				c.metadata(n, at)["resource"] == n.URL()+"/mcp/"+upstream)
		}
		// Quotes in the request's path must not inject parameters into the WWW-Authenticate header.
		r := n.modern("notes", "1", "t", "{}", "Authorization", "")
		r.URL.Path = `/mcp/a", error="x`
		resp, _ := n.forSubtest(c.t).do(c.rt, r)
		assertThat(c.t, "no quotes from the path in the challenge", strings.Count(resp.Header.Get("WWW-Authenticate"), `"`) == 4, resp.Header)
	}
}

func testInsufficientScopeChallenge(c *callers) {
	token := c.ownToken(map[string]string{"scope": "mcp:prompts mcp:resources"})
	before := len(c.notes.got(""))
	for _, n := range c.nodes {
		resp, body := c.callTool(n, "notes", token)
		want := fmt.Sprintf(`Bearer error="insufficient_scope", resource_metadata="%s/.well-known/oauth-protected-resource/mcp/notes", `+
			`scope="mcp:prompts mcp:resources mcp:tools"`, n.URL())
		if got := resp.Header.Get("WWW-Authenticate"); resp.StatusCode != http.StatusForbidden || got != want {
			c.t.Errorf("%s: response = %d with challenge %s, want 403 with %s: %s", n.ID(), resp.StatusCode, got, want, body)
		}
	}
	assertThat(c.t, "no call without its scope to reach the upstream", len(c.notes.got("")) == before)
	for _, n := range c.nodes {
		resp, body := n.forSubtest(c.t).do(c.rt, n.message("notes", "1", "prompts/get", `"name":"p"`, "Authorization", "Bearer "+token))
		assertThat(c.t, "a call within its scopes to succeed",
			resp.StatusCode == http.StatusOK && strings.Contains(body, `"done"`), resp.StatusCode, body)
	}
	c.assertAllowed("notes", c.ownToken(map[string]string{"scope": "mcp:tools"}))
}

func testTokenAudienceIsEnforced(c *callers) {
	for name, token := range map[string]func(resource string) string{
		"of the gateway":           func(resource string) string { return c.ownToken(map[string]string{"resource": resource}) },
		"of the identity provider": func(resource string) string { return c.company.access("alice", map[string]any{"aud": resource}) },
	} {
		c.t.Run(name, func(t *testing.T) {
			c := c.forSubtest(t)
			all, notes := token(publicAddress), token(publicAddress+"/mcp/notes")
			for _, upstream := range []string{"notes", "other"} {
				c.assertAllowed(upstream, all)
			}
			c.assertAllowed("notes", notes)
			c.assertTokenRefused("other", notes, "it is for another resource than "+publicAddress+"/mcp/other")
			c.assertAllowed("notes", notes) // the refusal at another upstream leaves the token valid
		})
	}
	for _, n := range c.nodes { // a client may use a node's own address instead of the public URL
		notes := c.ownToken(map[string]string{"resource": n.URL() + "/mcp/notes"})
		c.assertAllowed("notes", notes)
		c.assertTokenRefused("other", notes, "it is for another resource than "+publicAddress+"/mcp/other")
	}
	for _, audience := range []any{
		"https://elsewhere.example", publicAddress + ".evil.example", publicAddress + "/mcp/notes/", publicAddress + "/mcp/note",
		strings.ToUpper(publicAddress),
		[]string{},
		[]string{"https://elsewhere.example", "sallyport"},
		nil,
	} {
		c.assertTokenRefused("notes", c.company.access("alice", map[string]any{"aud": audience}), "the token is not valid")
	}
	c.assertAllowed("notes", c.company.access("alice", map[string]any{"aud": []string{"https://elsewhere.example", publicAddress}}))
	// A token whose audience is the merged endpoint /mcp is valid for every upstream.
	c.assertAllowed("notes", c.company.access("alice", map[string]any{"aud": publicAddress + "/mcp"}))
}

func testTokenMustBeInTheHeader(c *callers) {
	token := c.company.access("alice", nil)
	before := len(c.notes.got(""))
	for _, n := range c.nodes {
		for what, change := range map[string]func(*http.Request){
			"the query":      func(r *http.Request) { r.URL.RawQuery = "access_token=" + token },
			"a cookie":       func(r *http.Request) { r.Header.Set("Cookie", "access_token="+token) },
			"another header": func(r *http.Request) { r.Header.Set("X-Access-Token", token) },
			// This request has no token at all. A valid token that was sent earlier on the same connection must not count.
			"an earlier call":  func(*http.Request) {},
			"the proxy's name": func(r *http.Request) { r.Header.Set("Proxy-Authorization", "Bearer "+token) },
		} {
			r := n.modern("notes", "1", "t", "{}", "Authorization", "")
			change(r)
			resp, body := n.forSubtest(c.t).do(c.rt, r)
			assertThat(
				c.t, "401 from "+n.ID()+" for a token in "+what,
				resp.StatusCode == http.StatusUnauthorized && !strings.Contains(resp.Header.Get("WWW-Authenticate"), "error="), resp.StatusCode, body,
			)
		}
	}
	assertThat(c.t, "no call without a token to reach the upstream", len(c.notes.got("")) == before)
}

func testCallersTokenIsNotForwarded(c *callers) {
	tokens := canaries{
		"gateway token": c.nodes[0].token, "the provider's token": c.company.access("alice", nil), "the gateway's own token": c.ownToken(nil),
	}
	before := len(c.notes.got(""))
	for _, token := range tokens {
		for _, n := range c.nodes {
			r := n.modern("notes", "1", "t", "{}", "Authorization", "Bearer "+token, "X-Forwarded-Authorization", token, "Cookie", "t="+token)
			r.URL.RawQuery = "access_token=" + token // a token in the query must not reach the upstream
			resp, body := n.forSubtest(c.t).do(c.rt, r)
			assertThat(c.t, "status 200", resp.StatusCode == http.StatusOK, resp.StatusCode, body)
		}
	}
	seen := c.notes.got("")[before:]
	assertThat(c.t, "one upstream request per token and node", len(seen) == len(tokens)*len(c.nodes), len(seen))
	for _, s := range seen {
		if what, how, found := tokens.find([]byte(fmt.Sprint(s.Header, s.RequestURI, s.Body))); found {
			c.t.Errorf("%s leaked to the upstream (%s)", what, how)
		}
		assertThat(c.t, "no Authorization header at the upstream", s.Header.Get("Authorization") == "", s.Header)
	}
	for _, n := range c.nodes {
		what, how, found := tokens.find([]byte(n.logs.String()))
		assertThat(c.t, "no token in the log of "+n.ID(), !found, what, how)
	}
}

func testMalformedAuthorizationIsRefused(c *callers) {
	for _, n := range c.nodes {
		for _, query := range []string{"", "client_id=a&client_id=b", "response_type=code", "%zz"} {
			resp, _ := c.send(n, http.MethodGet, "/oauth/authorize?"+query, "")
			assertThat(c.t, "400 without a redirect for the authorization request "+query,
				resp.StatusCode == http.StatusBadRequest && resp.Header.Get("Location") == "", resp.StatusCode)
		}
		for form, code := range map[string]string{
			"": "unsupported_grant_type", "grant_type=password&client_id=A": "unsupported_grant_type",
			"grant_type=client_credentials&grant_type=client_credentials": "invalid_request",
			"grant_type=authorization_code":                               "invalid_client",
		} {
			resp, got := c.send(n, http.MethodPost, "/oauth/token", form, "Content-Type", "application/x-www-form-urlencoded")
			assertThat(c.t, "400 with "+code+" for the token request "+form,
				resp.StatusCode == http.StatusBadRequest && got["error"] == code, resp.StatusCode, got)
		}
	}
}

func testForgedHostsAreRefused(c *callers) {
	token := c.company.access("alice", nil)
	before := len(c.notes.got(""))
	for _, n := range c.nodes {
		for _, host := range []string{"evil.example", "gateway.example.evil.example", "localhost.evil.example"} {
			resp, body := n.forSubtest(c.t).do(c.rt, n.modern("notes", "1", "t", "{}", "Authorization", "Bearer "+token, "Host", host))
			assertThat(c.t, "421 for the host "+host, resp.StatusCode == http.StatusMisdirectedRequest, resp.StatusCode, body)
			// The metadata does not depend on the host name in the request.
			for _, path := range []string{"/.well-known/oauth-protected-resource/mcp/notes", "/.well-known/oauth-authorization-server"} {
				r := n.request(http.MethodGet, "", "", "Host", host)
				r.URL.Path = path
				_, body := n.forSubtest(c.t).do(c.rt, r)
				assertThat(c.t, path+" to name the public URL and not the forged host",
					strings.Contains(body, publicAddress) && !strings.Contains(body, "evil"), body)
			}
		}
	}
	assertThat(c.t, "no call with a forged host to reach the upstream", len(c.notes.got("")) == before)
}
