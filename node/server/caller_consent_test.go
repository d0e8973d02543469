package server

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/testing/browsertest"
)

// This file has the subtests of TestMCPClientSignsInAcrossNodes in which an attacker tries to get another user's or app's access.

func testRedirectURIValidation(c *callers) {
	resp, got := c.send(
		c.nodes[1], http.MethodPost, "/oauth/register", `{"redirect_uris":["https://app.example/callback"],"token_endpoint_auth_method":"none"}`,
		"Content-Type", "application/json",
	)
	id, _ := got["client_id"].(string)
	if resp.StatusCode != http.StatusCreated {
		c.t.Fatalf("registration = %d %v, want 201", resp.StatusCode, got)
	}
	local := c.newApp(c.nodes[1])
	web := &app{c: c, server: local.server, id: id}
	b := c.browse()
	b.assertPage(
		b.open(web.address(map[string]string{"redirect_uri": "https://app.example/callback"})), http.StatusOK, "<strong>app.example</strong>",
	)
	for _, uri := range []string{
		"https://app.example/callback/", "https://app.example/callbac", "https://app.example/Callback", "https://app.example/callback?x=1",
		"https://app.example/callback#x",
		"https://app.example/x/../callback", "https://app.example/%63allback", "https://app.example:443/callback", "https://APP.example/callback",
		"http://app.example/callback",
		"https://app.example@evil.example/callback", "https://app.example.evil.example/callback", "https://evil.example/callback",
		"//app.example/callback", "javascript:alert(1)",
	} {
		got := b.open(web.address(map[string]string{"redirect_uri": uri}))
		assertThat(
			c.t, "400 for the unregistered redirect URI "+uri+", without echoing it",
			got.StatusCode == http.StatusBadRequest && strings.Contains(got.text, "has not registered") && !strings.Contains(got.text, "evil"),
			got.StatusCode, got.text,
		)
	}
	// A native app picks any free loopback port (RFC 8252 section 7.3), so only the port of the redirect URI may differ.
	for uri, fine := range map[string]bool{
		"http://127.0.0.1:1/callback": true, "http://localhost:1/callback": false, "http://127.0.0.1:1/callback2": false,
		"http://127.0.0.1.evil.example/callback": false,
		"https://127.0.0.1:1/callback":           false, "http://127.0.0.2:1/callback": false,
	} {
		got := b.open(local.address(map[string]string{"redirect_uri": uri}))
		assertThat(c.t, "200 for a matching redirect URI and otherwise 400, for "+uri,
			got.StatusCode == map[bool]int{true: http.StatusOK, false: http.StatusBadRequest}[fine], got.StatusCode, got.text)
	}
	for _, uri := range []string{
		"http://app.example/callback", "javascript:alert(1)", "https://app.example/#x", "data:text/html,x", "/callback",
	} {
		resp, got := c.send(
			c.nodes[1], http.MethodPost, "/oauth/register", fmt.Sprintf(`{"redirect_uris":[%q]}`, uri), "Content-Type", "application/json",
		)
		assertThat(
			c.t, "400 invalid_redirect_uri for registering "+uri,
			resp.StatusCode == http.StatusBadRequest && got["error"] == "invalid_redirect_uri", resp.StatusCode,
			got,
		)
	}
}

func testInvalidAuthorizationRequests(c *callers) {
	a, b := c.newApp(c.nodes[1]), c.browse()
	for _, test := range []struct {
		changes map[string]string
		problem string
	}{
		{map[string]string{"response_type": "token"}, "unsupported_response_type"},
		{map[string]string{"code_challenge": ""}, "invalid_request"},
		{map[string]string{"code_challenge_method": "plain"}, "invalid_request"},
		{map[string]string{"request_uri": "https://evil.example/request"}, "invalid_request"},
		{map[string]string{"resource": "https://evil.example/mcp"}, "invalid_target"},
		{map[string]string{"resource": publicAddress + "/mcp/nothing"}, "invalid_target"},
	} {
		b.open(a.address(test.changes))
		got := a.answer()
		assertThat(
			c.t, "a redirect with error "+test.problem+", state and iss, and no code",
			got.Get("error") == test.problem && got.Get("state") == "a state" && got.Get("iss") == publicAddress && !got.Has("code"),
			got, test.changes,
		)
	}
}

func testAuthorizationCodesAreSingleUse(c *callers) {
	lead, edge := c.nodes[0], c.nodes[1]
	a := c.newApp(edge)
	other := c.newApp(lead)
	b := c.browse()
	code := a.code(b)
	// An attacker who has only seen the authorization code can neither redeem it nor make it invalid for the real app.
	a.redeem(edge, "invalid_grant", code, map[string]string{"code_verifier": strings.ToUpper(codeVerifier)})
	a.redeem(edge, "invalid_grant", code, map[string]string{"code_verifier": ""})
	a.redeem(edge, "invalid_grant", code, map[string]string{"redirect_uri": a.redirect() + "/"})
	a.redeem(edge, "invalid_grant", code+"x", nil)
	a.redeem(edge, "invalid_target", code, map[string]string{"resource": publicAddress + "/mcp/other"})
	other.redeem(lead, "invalid_grant", code, map[string]string{"redirect_uri": a.redirect()})
	access, refresh := a.redeem(edge, "", code, nil)
	c.waitForReplication()
	c.assertAllowed("notes", access)
	// An authorization code that is redeemed twice counts as stolen, so the tokens issued for it are revoked.
	a.redeem(lead, "invalid_grant", code, nil)
	c.assertTokenRefused("notes", access, "revoked")
	a.renew(edge, "invalid_grant", refresh)
}

func testRefreshTokenRotation(c *callers) {
	lead, edge := c.nodes[0], c.nodes[1]
	a := c.newApp(edge)
	other := c.newApp(lead)
	b := c.browse()
	access, first := a.redeem(edge, "", a.code(b), nil)
	other.renew(lead, "invalid_grant", first)
	_, second := a.renew(lead, "", first)
	// A token response can get lost, so the previous refresh token stays valid for a short time.
	_, third := a.renew(edge, "", first)
	assertThat(c.t, "a new refresh token with every refresh", first != second && second != third)
	c.waitForReplication()
	c.assertAllowed("notes", access)
	// All refresh tokens of one sign-in share a prefix. An unknown token with that prefix counts as an old, stolen one, so the gateway
	// revokes the current tokens too.
	family, _, _ := strings.Cut(first, ".")
	a.renew(edge, "invalid_grant", family+"."+strings.Repeat("A", 52))
	c.assertTokenRefused("notes", access, "revoked")
	a.renew(edge, "invalid_grant", third)
}

// testOnlyTheUserCanConsent checks that only the user at the consent page can approve an app.
func testOnlyTheUserCanConsent(c *callers) {
	a, b := c.newApp(c.nodes[1]), c.browse()
	consent := b.open(a.address(nil))
	policy := consent.Header.Get("Content-Security-Policy")
	assertThat(
		c.t, "a Content-Security-Policy that forbids framing and all sources",
		strings.Contains(policy, "frame-ancestors 'none'") && strings.Contains(policy, "default-src 'none'"),
		policy,
	)
	formToken := func(p page) string {
		forms, err := browsertest.Forms(p.text)
		if err != nil || len(forms) == 0 || !forms[0].Hidden.Has("form") {
			c.t.Fatalf("the first form has no CSRF token: %s", p.text)
		}
		return forms[0].Hidden.Get("form")
	}
	token := formToken(consent)
	_, query, _ := strings.Cut(a.address(nil), "?")

	c.company.setNextSignIn("mallory", "")
	stolen := formToken(c.browse().open(a.address(nil)))
	c.company.setNextSignIn("alice", "")
	send := func(b *browser, form, origin, site string) page {
		r, err := http.NewRequestWithContext(
			c.t.Context(), http.MethodPost, publicAddress+"/oauth/authorize",
			strings.NewReader(url.Values{"do": {"approve"}, "query": {query}, "form": {form}}.Encode()),
		)
		if err != nil {
			c.t.Fatal(err)
		}
		r.Header = http.Header{"Content-Type": {"application/x-www-form-urlencoded"}, "Origin": {origin}, "Sec-Fetch-Site": {site}}
		return b.follow(r)
	}
	for what, got := range map[string]page{
		"without its token":        send(b, "", publicAddress, "same-origin"),
		"with somebody's token":    send(b, stolen, publicAddress, "same-origin"),
		"from another site":        send(b, token, "https://evil.example", "cross-site"),
		"from a sister site":       send(b, token, "https://other.gateway.example", "same-site"),
		"from an old browser":      send(b, token, "https://evil.example", ""),
		"of a browser without any": send(c.browse(), token, publicAddress, "same-origin"),
	} {
		assertThat(c.t, "4xx for a form "+what, got.StatusCode/100 == 4, got.StatusCode, got.text)
	}
	b.open(a.address(map[string]string{"do": "approve", "form": token}))
	assertThat(c.t, "no approval from a forged form", a.answer() == nil)
	send(b, token, publicAddress, "same-origin")
	assertThat(c.t, "a code from the user's own form", a.answer().Get("code") != "")
	b.press(b.open(a.address(nil)), "deny")
	got := a.answer()
	assertThat(c.t, "access_denied and no code after the user declined", got.Get("error") == "access_denied" && !got.Has("code"), got)
}

// testSignInIsBoundToItsBrowser checks that the provider's response signs in only the browser that began the sign-in, and only once.
func testSignInIsBoundToItsBrowser(c *callers) {
	b := c.browse()
	step := func(address string) string {
		r, err := http.NewRequestWithContext(c.t.Context(), http.MethodGet, address, nil)
		if err != nil {
			c.t.Fatal(err)
		}
		return b.load(r).Header.Get("Location")
	}
	begin := func() string {
		answer := step(step(publicAddress + "/login"))
		if !strings.HasPrefix(answer, publicAddress+"/callback?") {
			c.t.Fatalf("the identity provider redirects to %s, want the gateway's callback", answer)
		}
		return answer
	}
	answer, other := begin(), c.browse()
	other.assertPage(other.open(answer), http.StatusBadRequest, "This sign-in is unknown")
	assertThat(c.t, "the other browser to stay signed out", strings.Contains(other.open("/logout").text, "not signed in"))
	b.assertPage(b.open(strings.Replace(answer, "state=", "state=x", 1)), http.StatusBadRequest, "This sign-in is unknown")
	b.assertPage(b.open(answer), http.StatusOK, "Alice")
	b.assertPage(b.open(answer), http.StatusConflict, "This link has already been used")
}

func testOpenRedirectsAreRefused(c *callers) {
	b := c.browse()
	for _, to := range []string{
		"https://evil.example", "//evil.example", `/\evil.example`, "/connect//evil.example", "/connect/../..//evil.example",
		"/connect@evil.example", "javascript:alert(1)",
		"/oauth/authorize/../x", "/oauth/token", "/connect\n", "evil.example",
	} {
		got := b.open("/login?return=" + url.QueryEscape(to))
		assertThat(c.t, "400 and a warning for /login returning to "+to,
			got.StatusCode == http.StatusBadRequest && got.Request.URL.Host == "gateway.example" &&
				strings.Contains(got.text, "This link leads to another site"), got.StatusCode, got.text)
	}
	// An invalid authorization request must not send the browser to a client's website, or the gateway would be an open redirector.
	_, registered := c.send(
		c.nodes[1], http.MethodPost, "/oauth/register", `{"redirect_uris":["https://evil.example/callback"],"token_endpoint_auth_method":"none"}`,
		"Content-Type", "application/json",
	)
	a := &app{c: c, server: c.company.Server, id: fmt.Sprint(registered["client_id"])}
	got := b.open(a.address(map[string]string{"redirect_uri": "https://evil.example/callback", "response_type": "token"}))
	assertThat(
		c.t, "no redirect to another site",
		got.Header.Get("Refresh")+got.Header.Get("Location") == "" && got.Request.URL.Host == "gateway.example", got.Header,
	)
}
