package cluster

import (
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// downgrade restarts a node as one of the previous release.
func (n *simNode) downgrade() {
	n.stop()
	n.self.Level, n.self.Version = raftfsm.ReleasedLevel, "0.4.0"
	n.start()
}

func (s *sim) recordedLevel(id string) uint16 {
	m, _ := s.leader().Read().Node(id)
	return m.Level
}

func TestDowngradedMembersHoldBackNewCommands(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.form(3, 1)
		s.nodes["e1"].downgrade()
		s.pass(3 * recordUpdateInterval)
		if level := s.recordedLevel("e1"); level != raftfsm.Level {
			t.Errorf("an edge alone lowered its level to %d", level)
		}
		s.nodes["v3"].downgrade()
		s.until("both levels are lowered", 30*time.Second, func() bool {
			return s.recordedLevel("v3") == raftfsm.ReleasedLevel && s.recordedLevel("e1") == raftfsm.ReleasedLevel
		})
	})
}
