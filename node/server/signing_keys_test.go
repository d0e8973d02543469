package server

import (
	"net/http"
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestRemovingAVoterReplacesTheKeyOfAccessTokens_Long(t *testing.T) {
	t.Parallel()
	lead := inRegion(t, "a", "eu")
	c := newCallers(t, lead, lead.join("e", raftfsm.RoleEdge, "eu"))
	lead.join("other", raftfsm.RoleEdge, "eu")
	lead.join("b", raftfsm.RoleVoter, "eu")
	first := c.ownToken(nil)
	lead.wants(lead.admin(http.MethodDelete, "/v1/members/b", ""), http.StatusOK, "")
	lead.reached("a second key", func() bool { return len(slices.Collect(lead.cluster.Read().SigningKeys())) == 2 })
	second := c.ownToken(nil)
	lead.wants(lead.admin(http.MethodDelete, "/v1/members/other?compromised=true", ""), http.StatusOK, "") // an edge holds no signing key
	c.opens("notes", first)
	c.opens("notes", second)

	lead.wants(lead.admin(http.MethodDelete, "/v1/members/b?compromised=true", ""), http.StatusOK, `"withdrawnKeys":["access tokens"]`)
	third := c.ownToken(nil)
	c.closed("notes", first, "revoked") // although each node has cached its signature
	c.opens("notes", third)
	c.opens("notes", lead.token)
}
