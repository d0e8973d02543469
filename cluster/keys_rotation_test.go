package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestRemovingAVoterRotatesTheSessionKeyOnlyIfTheVoterIsCompromised(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(3, 0)
		leader := s.leader()
		gone := voters[slices.IndexFunc(voters, func(n *simNode) bool { return n != leader })]
		s.until("the level is raised", time.Minute, func() bool { return leader.Read().UsesLevel(raftfsm.Level) })
		first, _ := leader.Read().Keyring(raftfsm.KeyringSession)
		gone.stop()

		// remove removes a node and waits for the resulting key rotations. It returns two key IDs: sealedGossip is the session key that encrypted
		// the new gossip key, and remaining is the session key after the rotations.
		remove := func(r Removal) (sealedGossip, remaining uint32) {
			before, _ := leader.Read().Cluster()
			if _, err := leader.RemoveNode(testContext(t), r); err != nil {
				t.Fatal(err)
			}
			s.until("there is a new gossip key", time.Minute, func() bool {
				c, _ := leader.Read().Cluster()
				newest := c.GossipKeys[len(c.GossipKeys)-1]
				sealedGossip, _ = crypto.SealedKeyID(newest.Sealed)
				return newest.Generation > before.GossipKeys[0].Generation
			})
			s.until("all rotations have ended", 2*time.Minute, func() bool {
				c, _ := leader.Read().Cluster()
				isRotating := func(k keyrings.KeyringStatus) bool { return k.Step != keyrings.StepNone }
				return len(c.GossipKeys) == 1 && !slices.ContainsFunc(leader.KeyringStatus(), isRotating)
			})
			session, _ := leader.Read().Keyring(raftfsm.KeyringSession)
			return sealedGossip, session.Primary
		}

		if _, key := remove(Removal{ID: gone.id}); key != first.Primary {
			t.Errorf("after a retirement the session key is %d, want it to stay %d", key, first.Primary)
		}
		if keyrings.HasValuesForRemovedVoter(leader.Read()) {
			t.Error("backups still wait for a rotation, want the keys settled")
		}
		if sealedGossip, key := remove(Removal{ID: gone.id, IsCompromised: true}); key == first.Primary || sealedGossip != key {
			t.Errorf("the session key is %d and the gossip key was sealed with %d, want one key other than %d", key, sealedGossip, first.Primary)
		}
	})
}
