package cluster

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A new node applies the cluster record, with the sealed gossip keys, long before it gets the keyring that decrypts them.
func TestGossipTriesToStartAsSoonAsAKeyringChanges(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(1, 0)
		n := voters[0].node()
		s.advanceTime(time.Minute)

		// Each attempt asks for the node's load. It then fails at the address, because a simulation cannot use real sockets.
		var attempts atomic.Int32
		gs := &gossiper{replica: n.gossiper.replica, keyRotator: n.gossiper.keyRotator, listen: "no address"}
		gs.load = func() (calls int, draining bool) {
			attempts.Add(1)
			return 0, false
		}
		gs.work.Keep(gs.ctx, gs.runGossip)
		s.until("gossip has tried to start", time.Second, func() bool { return attempts.Load() == 1 })

		if err := n.RotateKeys(t.Context(), raftfsm.KeyringData(n.Region())); err != nil {
			t.Fatal(err)
		}
		s.until("gossip has tried again", time.Second, func() bool { return attempts.Load() > 1 })
	})
}
