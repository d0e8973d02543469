package server

import (
	"net/http"
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestRemovingAVoterRotatesTheKeyThatSignsAccessTokens_Long(t *testing.T) {
	t.Parallel()
	lead := launchInRegion(t, "a", "eu")
	c := newCallers(t, lead, lead.join("e", raftfsm.RoleEdge, "eu"))
	lead.join("other", raftfsm.RoleEdge, "eu")
	lead.join("b", raftfsm.RoleVoter, "eu")
	first := c.ownToken(nil)
	lead.assertAdmin(lead.admin(http.MethodDelete, "/v1/members/b", ""), http.StatusOK, "")
	lead.waitFor("a second key", func() bool { return len(slices.Collect(lead.cluster.Read().SigningKeys())) == 2 })
	second := c.ownToken(nil)
	// Removing a compromised edge leaves all access tokens valid, because an edge never has the key that signs them.
	lead.assertAdmin(lead.admin(http.MethodDelete, "/v1/members/other?compromised=true", ""), http.StatusOK, "")
	c.assertAllowed("notes", first)
	c.assertAllowed("notes", second)

	lead.assertAdmin(lead.admin(http.MethodDelete, "/v1/members/b?compromised=true", ""), http.StatusOK, `"withdrawnKeys":["access tokens"]`)
	third := c.ownToken(nil)
	// A token signed with the withdrawn key is refused, even though every node has already verified and cached it.
	c.assertTokenRefused("notes", first, "revoked")
	c.assertAllowed("notes", third)
	c.assertAllowed("notes", lead.token)
}
