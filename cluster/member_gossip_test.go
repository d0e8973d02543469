package cluster

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A new node receives the encrypted gossip keys before the keyring that decrypts them, so its first attempt to start gossip fails. It must
// try again as soon as a keyring changes.
func TestGossipTriesToStartAsSoonAsAKeyringChanges(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(1, 0)
		n := voters[0].node()
		s.advanceTime(time.Minute)

		// Count the attempts to start gossip through the callback load, which each attempt calls once. The invalid listen address makes every
		// attempt fail before it opens a real socket.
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
