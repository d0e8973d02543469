package server

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

// The tests in this file check for bugs in on-behalf-of token exchange that users have reported in other products.

// List requests need an exchanged token just as tool calls do. See https://github.com/BerriAI/litellm/issues/31609.
func TestCallersTokenIsExchangedForListsAsWellAsToolCalls(t *testing.T) {
	x, n := withPresentedTokens(t, onlyModernEra)
	n.token = x.userToken("bob", nil)
	session := n.openSession(x.rt, "files")
	_, body := n.do(x.rt, n.legacy("files", session, "1", "tools/list", ""))
	assertThat(t, "the tool in a session's list", strings.Contains(body, `"name":"t"`), body)

	n.token = x.userToken("bob", nil)
	_, body = n.do(x.rt, n.legacy("files", session, "2", "tools/call", `{"name":"t","arguments":{}}`))
	assertThat(t, "the session to continue with the next token", strings.Contains(body, "files of bob"), body)
	r := n.modern("files", "3", "files__t", "{}")
	r.URL.Path = "/mcp"
	_, body = n.do(x.rt, r)
	assertThat(t, "a call through /mcp", strings.Contains(body, "files of bob"), body)
	n.do(x.rt, n.message("files", "4", "prompts/list", ""))
	assertThat(t, "a list of prompts at the upstream", len(x.files.got("prompts/list")) == 1)
}

// When the upstream no longer accepts the cached token, a streaming call must get a new one. See
// https://github.com/danny-avila/LibreChat/issues/15569.
func TestStreamingCallRepeatsTheTokenExchangeIfTheUpstreamRefusesTheToken(t *testing.T) {
	x, n := withPresentedTokens(t, onlyModernEra)
	n.token = x.userToken("bob", nil)
	x.assertReaches("files", n.token, "bob")
	x.with(func() { clear(x.results) })
	s := n.stream(n.protocols()["HTTP/2.0"], n.modern("files", "1", "slow", "{}"))
	defer s.resp.Body.Close()
	assertThat(t, "an open stream", s.next() == note)
}

func TestEntraRefusalsReachTheCallerAsActionableErrors(t *testing.T) {
	x, n := withPresentedTokens(t, onlyModernEra)
	withClaims := entraError("invalid_grant", 50076, "you must use multi-factor authentication")
	withClaims["suberror"], withClaims["claims"] = "basic_action", entraMFA
	for _, c := range []struct {
		refusal   map[string]any
		status    int
		challenge string
	}{
		// A demand for multi-factor authentication must reach the client as a claims challenge. See
		// https://github.com/AzureAD/microsoft-authentication-library-for-js/issues/5491.
		{withClaims, http.StatusUnauthorized, `Bearer error="insufficient_claims", claims="eyJ`},
		// If Entra ID finds the caller's token expired, the client must get 401. See https://github.com/microsoft/AuthJanitor/issues/88.
		{
			entraError("invalid_grant", 500133, "Assertion is not within its valid time range."),
			http.StatusUnauthorized, `Bearer error="invalid_token"`,
		},
		// A disabled user's call must not be sent with a token from an earlier exchange. See
		// https://github.com/danny-avila/LibreChat/pull/12986.
		{entraError("invalid_grant", 50057, "The user account is disabled."), http.StatusOK, ""},
	} {
		x.with(func() { x.refusal = nil })
		x.assertReaches("files", x.userToken("bob", nil), "bob")
		x.with(func() { x.refusal = func(string) map[string]any { return c.refusal } })
		before := len(x.files.got(""))
		resp, body := x.callTool(n, "files", x.userToken("bob", nil))
		challenge := resp.Header.Get("WWW-Authenticate")
		if resp.StatusCode != c.status || !strings.HasPrefix(challenge, c.challenge) || len(x.files.got("")) != before {
			t.Errorf("after %v the call got %d, %q, %s; want %d and %q, and no request to the upstream",
				c.refusal, resp.StatusCode, challenge, body, c.status, c.challenge)
		}
	}
}

func TestDetailsOfARefusedTokenExchangeAreAuditedButHiddenFromTheCaller(t *testing.T) {
	x, n := withPresentedTokens(t, onlyModernEra)
	x.with(func() {
		x.refusal = func(string) map[string]any { return entraError("invalid_grant", 53003, "Access has been blocked.") }
	})
	_, body := x.callTool(n, "files", x.userToken("bob", nil))
	assertThat(t, "only the code for the caller", strings.Contains(body, "invalid_grant") && !strings.Contains(body, "AADSTS"), body)
	waitUntil(t, func() bool {
		records := n.admin(http.MethodGet, "/v1/audit?upstream=files&decision=denied", "").body
		return regexp.MustCompile(`"refusal": ?"[^"]*\\"AADSTS53003`).MatchString(records)
	})
	denials := n.records(audit.Filter{Upstream: "files", Decision: auditrecord.Denied})
	assertThat(t, "a reason with the status and code alone", slices.ContainsFunc(denials, func(r audit.Record) bool {
		return strings.Contains(r.Reason, "files") && strings.Contains(r.Reason, "status 400, invalid_grant") &&
			!strings.Contains(r.Reason, "AADSTS")
	}), denials)
	x.assertNoSecretLeaked()
}
