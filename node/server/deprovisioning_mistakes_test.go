package server

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The test sends its SCIM requests to a Raft follower, so that they are forwarded to the leader.
func TestSCIMMisconfigurationsAreReported_Long(t *testing.T) {
	t.Parallel()
	c := newStaff(t)
	follower := c.nodes[1]
	c.provider("corp", c.company, `,"provisioning":{"token":"`+provisioningToken+`","grace":"1h"}`)
	ada := c.hire(follower)
	path := "/Users/" + ada.account
	c.company.setNextSignIn(ada.name, ada.sid)
	c.browse().connect("/connect/crm")

	// If SCIM sets a wrong externalId, the user is blocked. Her connected upstream account is kept, so that the mistake can be undone.
	c.scim(follower, http.MethodPatch, path, `{"Operations":[{"op":"replace","path":"externalId","value":"wrong"}]}`)
	c.waitForReplication()
	follower.assertAdmin(follower.admin(http.MethodGet, "/v1/health", ""), http.StatusOK, `"provider":"corp","accounts":1`)
	browser := c.browse()
	browser.assertPage(browser.open("/login"), http.StatusForbidden, "You have no access")
	var refusals []audit.Record
	follower.waitFor("a record of the refused sign-in", func() bool {
		for _, n := range c.nodes {
			refusals = append(refusals, n.records(audit.Filter{
				Kind: string(auditrecord.KindLogin), Decision: auditrecord.Denied,
				User: ada.user(),
			})...)
		}
		return len(refusals) > 0
	})
	assertThat(t, "the cause and the address", strings.Contains(refusals[0].Reason, "deactivated") && refusals[0].Address != "", refusals)
	c.scim(follower, http.MethodPut, path, ada.resource(true))
	browser.assertPage(browser.open("/login"), http.StatusOK, "")
	c.waitForReplication()
	assertThat(t, "her account to be back", c.credential(ada.user()).State == raftfsm.CredentialActive)

	// The provisioning token is replaced at the gateway, while the provider still sends the old one.
	c.provider("corp", c.company, `,"provisioning":{"token":"new-`+provisioningToken+`"}`)
	// The SCIM requests are sent again in every poll, because a change of leader can make one fail for another reason.
	follower.waitFor("the condition on each node, and the counts", func() bool {
		for _, provider := range []string{"corp", "invented"} {
			c.send(follower, http.MethodDelete, "/idp/"+provider+"/scim/v2"+path, "", "Authorization", "Bearer "+provisioningToken)
		}
		isSilent := func(n *fixture) bool { return !n.hasCondition("identity_provider/corp/scim", health.Failing) }
		counts := c.scimResponses()
		return !slices.ContainsFunc(c.nodes, isSilent) && counts["corp 401"] > 0 && counts[" 401"] > 0
	})
	if got := c.scimResponses(); got["corp 200"] < 2 || got["invented 401"] > 0 {
		t.Errorf("the metric counts %v, want both updates, and no series for an invented provider", got)
	}
}

// scimResponses sums the metric of SCIM responses over all nodes, by identity provider and HTTP status.
func (c *callers) scimResponses() map[string]float64 {
	counts := map[string]float64{}
	for _, n := range c.nodes {
		families, err := n.metrics.Gather()
		if err != nil {
			c.t.Fatal(err)
		}
		for _, family := range families {
			if family.GetName() != "sallyport_scim_responses_total" {
				continue
			}
			for _, m := range family.GetMetric() {
				counts[m.GetLabel()[0].GetValue()+" "+m.GetLabel()[1].GetValue()] += m.GetCounter().GetValue()
			}
		}
	}
	return counts
}
