package server

import (
	"net/http"
	"sync"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestRegisteredOAuthClientStillWorksAfterAClusterKeyRotation_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	c := newCallers(t, f)
	a := c.newApp(f)
	before, _ := f.cluster.Read().Keyring(raftfsm.KeyringControl)
	f.assertAdmin(f.admin(http.MethodPost, "/v1/keys/rotate", "{}"), http.StatusAccepted, "")
	f.waitFor("the retirement of the old control key", func() bool {
		now, _ := f.cluster.Read().Keyring(raftfsm.KeyringControl)
		return now.Primary != before.Primary && len(now.Keys) == 1
	})
	access, _ := a.redeem(f, "", a.code(c.browse()), nil)
	c.assertAllowed("notes", access)
}

func TestClientTokenRefreshesSucceedWhileTheLeaderChanges_Long(t *testing.T) {
	t.Parallel()
	lead := launchInRegion(t, "a", "eu")
	follower := lead.join("b", raftfsm.RoleVoter, "eu")
	lead.waitForVoters(2)
	c := newCallers(t, lead, follower)
	changed := make(chan struct{})
	var clients sync.WaitGroup
	for _, n := range c.nodes {
		a := c.newApp(n)
		_, refresh := a.redeem(n, "", a.code(c.browse()), nil)
		clients.Go(func() {
			// A failed refresh fails the test and returns no token, which stops this loop.
			for refresh != "" {
				select {
				case <-changed:
					return
				default:
					_, refresh = a.renew(n, "", refresh)
				}
			}
		})
	}
	defer clients.Wait()
	defer close(changed)
	lead.transferLeadership(lead, follower)
	lead.transferLeadership(follower, lead)
	lead.transferLeadership(lead, follower)
}
