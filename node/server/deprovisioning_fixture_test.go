package server

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// newStaff starts a cluster of three voters, with an identity provider that provisions users through SCIM.
func newStaff(t *testing.T) *callers {
	t.Helper()
	a := launchInRegion(t, "a", "eu")
	b, c := a.join("b", raftfsm.RoleVoter, "eu"), a.join("c", raftfsm.RoleVoter, "eu")
	a.waitForVoters(3)
	staff := newCallers(t, a, b, c)
	staff.provider("corp", staff.company, `,"provisioning":{"token":"`+provisioningToken+`"}`)
	staff.at = newIssuer(t)
	staff.crm = newProtectedUpstream(t, onlyModernEra, staff.at)
	staff.applyUpstream("")
	return staff
}

// leaver is a user who leaves the company.
type leaver struct {
	name    string // the user's subject at the identity provider
	sid     string // the user's session id at the identity provider
	account string // the id of the user's SCIM resource
}

func (l *leaver) user() string { return "corp#" + l.name }

func (c *callers) hire(n *fixture) *leaver {
	c.t.Helper()
	l := &leaver{name: "p-" + strings.ToLower(rand.Text()[:12]), sid: rand.Text()}
	l.account = c.scim(n, http.MethodPost, "/Users", l.resource(true))
	return l
}

// resource returns the user as a SCIM resource.
func (l *leaver) resource(active bool) string {
	return fmt.Sprintf(
		`{"schemas":["urn:ietf:params:scim:schemas:core:2.0:User"],"userName":"%s@corp.example","externalId":%q,"active":%t}`, l.name, l.name,
		active,
	)
}

// subjectOf returns the body of a Universal Logout request, which names the user by issuer and subject (RFC 9493).
func (c *callers) subjectOf(l *leaver) string {
	return fmt.Sprintf(`{"sub_id":{"format":"iss_sub","iss":%q,"sub":%q}}`, c.company.Issuer(), l.name)
}

// way is one method by which an identity provider or an operator tells the gateway that a user has left the company.
type way struct {
	name string
	// report tells a node that the user has left the company, and returns once the node has responded.
	report func(*callers, *fixture, *leaver)
	// reinstate lets the user sign in again. It is nil if this deprovisioning method does not block sign-ins.
	reinstate func(*callers, *fixture, *leaver)
	// hasGrace is set if a reinstated user gets their connected accounts back.
	hasGrace bool
}

func ways() []way {
	patch := func(operation string) func(*callers, *fixture, *leaver) {
		return func(c *callers, n *fixture, l *leaver) {
			c.scim(
				n, http.MethodPatch, "/Users/"+l.account, `{"schemas":["urn:ietf:params:scim:api:messages:2.0:PatchOp"],"Operations":[`+operation+`]}`,
			)
		}
	}
	reactivate := patch(`{"op":"replace","value":{"active":true}}`)
	return []way{
		{"SCIM PATCH as Okta sends it", patch(`{"op":"replace","value":{"active":false}}`), reactivate, true},
		{"SCIM PATCH as Entra sends it", patch(`{"op":"Replace","path":"active","value":"False"}`), reactivate, true},
		{"SCIM PUT", func(c *callers, n *fixture, l *leaver) {
			c.scim(n, http.MethodPut, "/Users/"+l.account, l.resource(false))
		}, reactivate, true},
		{"SCIM DELETE", func(c *callers, n *fixture, l *leaver) {
			c.scim(n, http.MethodDelete, "/Users/"+l.account,
				"")
		}, func(c *callers, n *fixture, l *leaver) {
			l.account = c.scim(n, http.MethodPost, "/Users", l.resource(true))
		}, false},
		{"session-revoked", func(c *callers, n *fixture, l *leaver) { c.event(n, l, sessionRevoked) }, nil, false},
		{"account-disabled", func(c *callers, n *fixture, l *leaver) { c.event(n, l, accountDisabled) }, reactivate, true},
		{"Universal Logout", (*callers).logsOutEverywhere, nil, false},
		{"revoke user", func(c *callers, n *fixture, l *leaver) {
			n.forSubtest(c.t).assertAdmin(
				n.forSubtest(c.t).admin(http.MethodPost, "/v1/revocations", fmt.Sprintf(`{"kind":"user","id":%q,"wait":true}`, l.user())),
				http.StatusCreated,
				"committed",
			)
		}, nil, false},
	}
}

func (c *callers) logsOut(n *fixture, claims map[string]any) {
	c.t.Helper()
	token := c.company.Sign("logout+jwt", c.company.claims("", c.company.logout(claims)))
	resp, got := c.post(n, "/idp/corp/backchannel-logout", url.Values{"logout_token": {token}})
	assertThat(c.t, "status 200", resp.StatusCode == http.StatusOK, resp.StatusCode, got)
}

func (c *callers) event(n *fixture, l *leaver, kind string) {
	c.t.Helper()
	resp, got := c.send(n, http.MethodPost, "/idp/corp/events", c.securityEvent(l, kind), "Content-Type", "application/secevent+jwt")
	assertThat(c.t, "status 202", resp.StatusCode == http.StatusAccepted, resp.StatusCode, got)
}

// securityEvent builds an event of the Shared Signals Framework 1.0.
func (c *callers) securityEvent(l *leaver, kind string) string {
	return c.company.Sign("secevent+jwt", c.company.claims("", map[string]any{
		"sub": nil, "azp": nil, "exp": nil, "aud": oauthtest.ClientID,
		"sub_id": map[string]string{"format": "iss_sub", "iss": c.company.Issuer(), "sub": l.name},
		"events": map[string]any{kind: map[string]any{"event_timestamp": time.Now().Unix(), "initiating_entity": "admin"}},
	}))
}

const pathRevocation = "/idp/corp/global-token-revocation"

func (c *callers) logsOutEverywhere(n *fixture, l *leaver) {
	c.t.Helper()
	resp, got := c.send(
		n, http.MethodPost, pathRevocation, c.subjectOf(l), "Content-Type", "application/json", "Authorization", "Bearer "+c.universalLogout(),
	)
	assertThat(c.t, "status 204", resp.StatusCode == http.StatusNoContent, resp.StatusCode, got)
}

// universalLogout returns a token that authorizes one Universal Logout request by the identity provider.
func (c *callers) universalLogout() string {
	return c.company.Sign("global-token-revocation+jwt", c.company.claims(oauthtest.ClientID, map[string]any{
		"azp": nil, "aud": publicAddress + pathRevocation, "exp": time.Now().Add(5 * time.Minute).Unix(),
	}))
}

// userAccessSet holds everything that gives a user, or the user's agents, access to the gateway.
type userAccessSet struct {
	tokens  map[string]string // keyed by the kind of token
	streams map[string]*stream
	browser *browser
	app     *app
	refresh string
	held    *oauthtest.Family // the user's tokens at the authorization server of the upstream "crm"
}

// These kinds of tokens are the keys of userAccessSet.tokens.
const (
	gatewayToken   = "gateway token for the user"
	ownToken       = "token of the gateway's authorization server"
	providersToken = "token of the identity provider"
	delegatedToken = "delegated token"
)

// fullAccess gives a user every kind of access: a browser session, an account at the upstream "crm", and each kind of token, with an open
// stream. The steps are spread over the nodes.
func (c *callers) fullAccess(l *leaver) *userAccessSet {
	c.t.Helper()
	a := &userAccessSet{tokens: map[string]string{}, streams: map[string]*stream{}}
	c.company.setNextSignIn(l.name, l.sid)
	a.browser = c.browse()
	a.browser.connect("/connect/crm")
	a.app = c.newApp(c.nodes[1])
	a.tokens[ownToken], a.refresh = a.app.redeem(c.nodes[2], "", a.app.code(a.browser), nil)
	a.tokens[gatewayToken] = c.token(l.user()).Token
	a.tokens[providersToken] = c.company.access(l.name, map[string]any{"sid": l.sid})
	resp, got := c.post(c.nodes[1], "/oauth/token", url.Values{
		"grant_type": {"urn:ietf:params:oauth:grant-type:token-exchange"}, "client_id": {"A"}, "client_secret": {c.nodes[0].token},
		"subject_token": {a.tokens[providersToken]}, "subject_token_type": {"urn:ietf:params:oauth:token-type:access_token"},
	})
	assertThat(c.t, "status 200", resp.StatusCode == http.StatusOK, resp.StatusCode, got)
	a.tokens[delegatedToken], _ = got["access_token"].(string)
	c.waitForReplication()
	a.held = c.familyOf(c.t, c.credential(l.user()))
	node := 0
	for kind, token := range a.tokens {
		c.assertAllowed("notes", token)
		n := c.nodes[node%len(c.nodes)].forSubtest(c.t)
		node++
		a.streams[kind] = n.stream(c.rt, n.modern("notes", "7", "slow", "{}", "Authorization", "Bearer "+token))
		assertThat(c.t, "the first event on the stream of a "+kind, a.streams[kind].next() == note)
	}
	assertThat(c.t, "the browser to be signed in on all nodes", c.countSignedInNodes(a.browser) == len(c.nodes))
	return a
}

// countSignedInNodes counts the nodes that accept a browser's session.
func (c *callers) countSignedInNodes(b *browser) (count int) {
	c.t.Helper()
	take := b.to
	defer func() { b.to = take }()
	for _, n := range c.nodes {
		b.to = func(string) *fixture { return n }
		r, err := http.NewRequestWithContext(c.t.Context(), http.MethodGet, publicAddress+"/connect", nil)
		if err != nil {
			c.t.Fatal(err)
		}
		if p := b.load(r); p.StatusCode == http.StatusOK {
			count++
		}
	}
	return count
}

// assertAccessRevoked checks that every node refuses one kind of token, and that the token's stream has closed.
func (c *callers) assertAccessRevoked(a *userAccessSet, kind string) {
	c.t.Helper()
	c.assertTokenRefused("notes", a.tokens[kind], "revoked")
	if s := a.streams[kind]; s != nil {
		s.t = c.t
		last := decode(c.t, strings.Join(s.rest(), ""))
		assertThat(c.t, "the stream of a "+kind+" to end with error 1001 \"revoked\"",
			last.Error.Code == 1001 && strings.Contains(last.text(), "revoked"), last.text())
		delete(a.streams, kind)
	}
}
