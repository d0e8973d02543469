package server

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestUserMustSignInAgainOnEveryNodeAfterTheProviderRefusesARefresh_Long(t *testing.T) {
	t.Parallel()
	staff := newStaff(t)
	staff.provider("corp", staff.company, `,"scopes":["offline_access"],"provisioning":{"token":"`+provisioningToken+`"}`)
	staff.company.setTokenLifetime(3600, true)
	colleague := staff.fullAccess(staff.hire(staff.nodes[0]))

	t.Run("agents continue under SCIM", func(t *testing.T) {
		c := staff.forSubtest(t)
		a := c.refusedByProvider(c.hire(c.nodes[0]), "continue, because SCIM")
		c.assertAllowed("notes", a.tokens[gatewayToken])
		c.assertAllowed("notes", a.tokens[delegatedToken])
	})
	t.Run("agents pause without SCIM", func(t *testing.T) {
		c := staff.forSubtest(t)
		a := c.refusedByProvider(&leaver{name: "guest", sid: "guest"}, "are refused until")
		for _, kind := range []string{gatewayToken, delegatedToken} {
			for _, n := range c.nodes {
				_, body := c.callTool(n, "notes", a.tokens[kind])
				assertThat(t, "a sign-in link for a "+kind, strings.Contains(body, "/login") && !strings.Contains(body, `"done"`), body)
			}
		}
		a.browser.open("/login")
		c.waitForReplication()
		c.assertAllowed("notes", a.tokens[gatewayToken])
		c.assertAccessRevoked(a, ownToken)
	})
	for _, token := range colleague.tokens {
		staff.assertAllowed("notes", token)
	}
	assertThat(t, "the colleague to stay signed in", staff.countSignedInNodes(colleague.browser) == len(staff.nodes))
}

// refusedByProvider gives a user every kind of access, and then has the identity provider refuse to refresh the user's sign-in. It checks
// the consequences that are the same with and without SCIM.
func (c *callers) refusedByProvider(l *leaver, wantFinding string) *userAccessSet {
	a, lead := c.fullAccess(l), c.nodes[0].forSubtest(c.t)
	c.company.setTokenLifetime(3600, false)
	signIn, _ := lead.cluster.Read().Credential("@corp:user/" + l.user())
	lead.apply(&raftfsm.RequestRefresh{Time: time.Now().UnixMilli(), Credential: signIn.ID, Generation: signIn.Generation})
	lead.waitFor("the end of the sign-in", func() bool {
		now, _ := lead.cluster.Read().Credential(signIn.ID)
		return now.State == raftfsm.CredentialEnded
	})
	c.waitForReplication()
	c.company.setTokenLifetime(3600, true)

	c.assertAccessRevoked(a, ownToken)
	a.app.renew(c.nodes[1], "invalid_grant", a.refresh)
	assertThat(c.t, "the browser to be signed out on all nodes", c.countSignedInNodes(a.browser) == 0)
	assertThat(c.t, "the connected account to stay", c.credential(l.user()).State == raftfsm.CredentialActive)
	c.assertAllowed("notes", a.tokens[providersToken])
	lead.assertAdmin(lead.admin(http.MethodGet, "/v1/users/"+url.PathEscape(l.user())+"/problems", ""), http.StatusOK, wantFinding)
	lead.waitFor("the audit record of the refusal", func() bool {
		found := lead.admin(http.MethodGet, "/v1/audit?kind=user&user="+url.QueryEscape(l.user()), "")
		return strings.Contains(found.body, "refusal to refresh")
	})
	return a
}
