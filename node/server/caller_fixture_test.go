package server

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

// company is an identity provider that signs any claims, and signs users in without a prompt.
type company struct {
	*oauthtest.Provider

	// who and sid are the subject and the session id of the next sign-in. The provider's lock protects them and the fields below.
	who, sid string
	groups   any            // the groups claim of ID tokens, or nil to omit it
	more     map[string]any // other claims of ID tokens
}

func newCompany(t *testing.T) *company {
	const callback = publicAddress + "/callback"
	c := &company{Provider: oauthtest.NewProvider(t, callback), who: "alice"}
	c.Clients[oauthtest.ClientID] = oauthtest.Client{RedirectURI: callback, Secret: "secret"}
	c.Silent = true
	c.NoRefresh = false
	c.Scope = "openid offline_access"
	c.Behave(oauthtest.Behaviour{
		Metadata: func(m map[string]any) { delete(m, "end_session_endpoint") },
		Claims: func(claims map[string]any) {
			changes := map[string]any{"nonce": claims["nonce"], "sid": c.sid, "groups": c.groups}
			maps.Copy(changes, c.more)
			clear(claims)
			maps.Copy(claims, c.idClaims(c.who, changes))
		},
	})
	return c
}

// setNextSignIn sets the user and session of the next sign-in.
func (c *company) setNextSignIn(who, sid string) {
	c.Lock()
	defer c.Unlock()
	c.who, c.sid = who, sid
}

// setGroups sets the groups claim of the next sign-in.
func (c *company) setGroups(groups any) {
	c.Lock()
	defer c.Unlock()
	c.groups = groups
}

// setTokenLifetime sets the lifetime of the provider's tokens in seconds, and whether it refreshes them.
func (c *company) setTokenLifetime(lifetime int, more bool) {
	c.Lock()
	defer c.Unlock()
	c.Lifetime, c.NoRefresh = lifetime, !more
}

// claims returns the claims of a new token, with changes. A nil value removes a claim.
func (c *company) claims(sub string, changes map[string]any) map[string]any {
	now := time.Now()
	all := map[string]any{
		"iss": c.Issuer(), "sub": sub, "aud": publicAddress, "iat": now.Unix(), "exp": now.Add(time.Hour).Unix(), "jti": rand.Text(),
		"azp": "some-app",
	}
	maps.Copy(all, changes)
	maps.DeleteFunc(all, func(_ string, v any) bool { return v == nil })
	return all
}

// access returns a JWT access token for the gateway (RFC 9068).
func (c *company) access(sub string, changes map[string]any) string {
	return c.Sign("at+jwt", c.claims(sub, changes))
}

func (c *company) idToken(sub string, changes map[string]any) string {
	return c.Sign("JWT", c.idClaims(sub, changes))
}

func (c *company) idClaims(sub string, changes map[string]any) map[string]any {
	all := map[string]any{"aud": oauthtest.ClientID, "azp": nil, "nonce": "n", "name": strings.ToUpper(sub[:1]) + sub[1:]}
	maps.Copy(all, changes)
	return c.claims(sub, all)
}

// callers is a test cluster that accepts both its own tokens and those of the identity provider "corp". Its upstream
// "notes" accepts every call.
type callers struct {
	*people
	company *company
	notes   *streaming
}

func newCallers(t *testing.T, nodes ...*fixture) *callers {
	t.Helper()
	c := &callers{people: &people{t: t, nodes: nodes}, company: newCompany(t), notes: newStreamingUpstream(t, onlyModernEra)}
	c.rt = &transcript{RoundTripper: nodes[0].protocols()["HTTP/2.0"]}
	c.idp = c.company.Provider // the test's browsers trust this provider's certificate
	c.apply("Cluster", "clusters/default", `{"publicURL":"`+publicAddress+`","registration":true}`)
	c.provider("corp", c.company, "")
	c.apply("Upstream", "upstreams/notes", `{"url":"`+c.notes.URL+`","credential":{"grant":"none"}}`)
	return c
}

// provider configures an identity provider at the gateway. The last argument has extra JSON members for its spec.
func (c *callers) provider(name string, at *company, more string) {
	c.t.Helper()
	ca, err := json.Marshal(string(at.CA()))
	if err != nil {
		c.t.Fatal(err)
	}
	c.apply(
		"IdentityProvider", "identityproviders/"+name,
		fmt.Sprintf(`{"issuer":%q,"clientID":%q,"clientSecret":"secret","caCert":%s%s}`, at.Issuer(), oauthtest.ClientID, ca, more),
	)
}

// forSubtest returns a copy of c that reports failures to the subtest t.
func (c *callers) forSubtest(t *testing.T) *callers {
	part, inPart := *c, *c.people
	inPart.t, part.people = t, &inPart
	return &part
}

// callTool calls the tool "t" of an upstream through the node n.
func (c *callers) callTool(n *fixture, upstream, token string) (*http.Response, string) {
	c.t.Helper()
	return n.forSubtest(c.t).do(c.rt, n.forSubtest(c.t).modern(upstream, "1", "t", "{}", "Authorization", "Bearer "+token))
}

// assertAllowed checks that a token gives access to an upstream on every node.
func (c *callers) assertAllowed(upstream, token string) {
	c.t.Helper()
	for _, n := range c.nodes {
		if resp, body := c.callTool(n, upstream, token); resp.StatusCode != http.StatusOK || !strings.Contains(body, `"done"`) {
			c.t.Errorf("%s: call to %s = %d %s, want 200 with \"done\"", n.ID(), upstream, resp.StatusCode, body)
		}
	}
}

// assertTokenRefused checks that every node refuses a token with an RFC 6750 challenge and the reason,
// and that the upstream receives nothing.
func (c *callers) assertTokenRefused(upstream, token, why string) {
	c.t.Helper()
	before := len(c.notes.got(""))
	for _, n := range c.nodes {
		resp, body := c.callTool(n, upstream, token)
		if challenge := resp.Header.Get("WWW-Authenticate"); resp.StatusCode != http.StatusUnauthorized ||
			!strings.HasPrefix(challenge, `Bearer error="invalid_token", resource_metadata="`) ||
			!strings.Contains(body, why) {
			c.t.Errorf("%s answers a call of %s with %d, %s: %s; want %q", n.ID(), upstream, resp.StatusCode, challenge, body, why)
		}
	}
	assertThat(c.t, "no refused call to reach the upstream", len(c.notes.got("")) == before)
}

// post sends a form to one of the gateway's OAuth endpoints, and returns the response and its JSON.
func (c *callers) post(n *fixture, path string, form url.Values, header ...string) (*http.Response, map[string]any) {
	c.t.Helper()
	return c.send(n, http.MethodPost, path, form.Encode(), append([]string{"Content-Type", "application/x-www-form-urlencoded"}, header...)...)
}

func (c *callers) send(n *fixture, method, path, body string, header ...string) (*http.Response, map[string]any) {
	c.t.Helper()
	r, err := http.NewRequestWithContext(c.t.Context(), method, n.URL()+path, strings.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Add(header[i], header[i+1])
	}
	r.Host = cmp.Or(r.Header.Get("Host"), strings.TrimPrefix(publicAddress, "https://"))
	resp, err := c.rt.RoundTrip(r)
	if err != nil {
		c.t.Fatalf("%s %s failed: %v", method, path, err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		c.t.Fatalf("%s %s failed: %v", method, path, err)
	}
	var out map[string]any
	if strings.Contains(resp.Header.Get("Content-Type"), "json") {
		if err := json.Unmarshal(text, &out); err != nil {
			c.t.Fatalf("decode the response of %s %s, %q: %v", method, path, text, err)
		}
	}
	return resp, out
}

// revokeAccess revokes access through the admin API, as `sallyport revoke` does.
func (c *callers) revokeAccess(kind, id string) {
	c.t.Helper()
	n := c.nodes[0].forSubtest(c.t)
	n.assertAdmin(
		n.admin(http.MethodPost, "/v1/revocations", fmt.Sprintf(`{"kind":%q,"id":%q,"wait":true}`, kind, id)), http.StatusCreated, "committed",
	)
}

const (
	sessionRevoked  = "https://schemas.openid.net/secevent/caep/event-type/session-revoked"
	accountDisabled = "https://schemas.openid.net/secevent/risc/event-type/account-disabled"
)

// logout returns the claims of a logout token (OpenID Connect Back-Channel Logout 1.0).
func (c *company) logout(changes map[string]any) map[string]any {
	all := map[string]any{
		"aud": oauthtest.ClientID, "azp": nil, "sub": nil,
		"events": map[string]any{"http://schemas.openid.net/event/backchannel-logout": map[string]any{}},
		"exp":    time.Now().Add(2 * time.Minute).Unix(),
	}
	maps.Copy(all, changes)
	return all
}

// lastAuditedCaller returns the agent and the user in the audit record of the last allowed call.
func (c *callers) lastAuditedCaller() string {
	c.t.Helper()
	uses := c.nodes[0].forSubtest(c.t).records(audit.Filter{Upstream: "notes", Kind: string(auditrecord.KindUse)})
	if len(uses) == 0 {
		c.t.Fatal("no call was recorded")
	}
	last := uses[0]
	for _, use := range uses {
		if use.Time.After(last.Time) {
			last = use
		}
	}
	return strings.TrimSpace(last.Agent + " " + last.User)
}

// assertDenied checks that the policies refuse a call with the given text.
func (c *callers) assertDenied(upstream, token, says string) {
	c.t.Helper()
	before := len(c.notes.got(""))
	for _, n := range c.nodes {
		resp, body := c.callTool(n, upstream, token)
		a := decode(c.t, body)
		if resp.StatusCode != http.StatusOK || a.Error.Code != 1001 || !strings.Contains(a.text(), says) {
			c.t.Errorf("%s answers a call of %s with %d %s, want %q", n.ID(), upstream, resp.StatusCode, body, says)
		}
	}
	assertThat(c.t, "no denied call to reach the upstream", len(c.notes.got("")) == before)
}

const provisioningToken = "provisioning-token-of-at-least-32-characters"

// scim sends a SCIM request, and returns the id of the resource in the response.
func (c *callers) scim(n *fixture, method, path, body string) (id string) {
	c.t.Helper()
	send := func(method, path, body string) (*http.Response, map[string]any) {
		return c.send(
			n, method, "/idp/corp/scim/v2"+path, body, "Authorization", "Bearer "+provisioningToken, "Content-Type", "application/scim+json",
		)
	}
	resp, got := send(method, path, body)
	// On a busy machine, a change of leader can fail a write with 503. Retry as an identity provider would. If the retry gets 409, the first
	// attempt did create the user, so look that user up.
	for again := 0; resp.StatusCode == http.StatusServiceUnavailable && again < 3; again++ {
		var user struct{ UserName string }
		if resp, got = send(method, path, body); resp.StatusCode == http.StatusConflict && json.Unmarshal([]byte(body), &user) == nil {
			found, list := send(http.MethodGet, "/Users?filter="+url.QueryEscape(fmt.Sprintf("userName eq %q", user.UserName)), "")
			if all, _ := list["Resources"].([]any); len(all) == 1 {
				resp, got = found, all[0].(map[string]any)
			}
		}
	}
	if resp.StatusCode/100 != 2 {
		c.t.Fatalf("%s %s: got %d %v, want 2xx", method, path, resp.StatusCode, got)
	}
	id, _ = got["id"].(string)
	return id
}

// metadata reads the metadata of a protected resource.
func (c *callers) metadata(n *fixture, address string) map[string]any {
	c.t.Helper()
	u, err := url.Parse(address)
	if err != nil {
		c.t.Fatal(err)
	}
	resp, m := c.send(n, http.MethodGet, u.Path, "", "Host", u.Host)
	if resp.StatusCode != http.StatusOK || m == nil || resp.Header.Get("Access-Control-Allow-Origin") != "*" {
		c.t.Fatalf("GET %s = %d with headers %v, want 200 with metadata for any origin", address, resp.StatusCode, resp.Header)
	}
	return m
}

// ownToken returns an access token that the gateway's authorization server issues to the agent "A".
func (c *callers) ownToken(form map[string]string) string {
	c.t.Helper()
	values := map[string][]string{"grant_type": {"client_credentials"}, "client_id": {"A"}, "client_secret": {c.nodes[0].token}}
	for name, value := range form {
		values[name] = []string{value}
	}
	resp, got := c.post(c.nodes[len(c.nodes)-1], "/oauth/token", values)
	text, _ := got["access_token"].(string)
	if resp.StatusCode != http.StatusOK || text == "" {
		c.t.Fatalf("token response = %d %v, want 200 with a token", resp.StatusCode, got)
	}
	c.waitForReplication()
	return text
}
