package cluster

import (
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// formHeld forms a cluster of three voters and an edge. The voter v1 reports the level of 0.4.0, which keeps the whole cluster on the
// Raft commands of that release.
func (s *sim) formHeld() {
	s.level = raftfsm.OldestLevel
	s.bootstrap("v1")
	s.addMember("v2", raftfsm.RoleVoter, "eu")
	s.addMember("v3", raftfsm.RoleVoter, "eu")
	s.addMember("e1", raftfsm.RoleEdge, "eu")
	s.waitForMembers([]string{"v1", "v2", "v3"}, []string{"e1"})
}

func (n *simNode) restartWithLevel(level uint16) {
	n.stop()
	n.self.Level = level
	n.start()
}

func (s *sim) recordedLevel(id string) uint16 {
	m, _ := s.leader().Read().Node(id)
	return m.Level
}

func (s *sim) isUpgraded() bool { return s.leader().Read().UsesLevel(raftfsm.Level) }

func TestOneMemberInCompatibilityModeKeepsTheClusterFromUsingNewRaftCommands_Long(t *testing.T) {
	for _, id := range []string{"v3", "e1"} {
		t.Run(id, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				s.formHeld()
				s.nodes[id].restartWithLevel(raftfsm.OldestLevel)
				s.until("the member's level is lowered", time.Minute, func() bool { return s.recordedLevel(id) == raftfsm.OldestLevel })
				s.nodes["v1"].restartWithLevel(raftfsm.Level)
				s.remains("the level is held", 3*recordUpdateInterval, func() bool { return !s.isUpgraded() })
				s.nodes[id].restartWithLevel(raftfsm.Level)
				s.until("the upgrade is finished", time.Minute, s.isUpgraded)
			})
		})
	}
}

func TestClusterBootstrappedInCompatibilityModeUsesOnlyTheOlderRaftCommands(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.change = func(c *Config) { c.Self.Level = raftfsm.ReleasedLevel }
		if got := s.bootstrap("v1").Read().LevelInUse(); got != raftfsm.ReleasedLevel {
			t.Errorf("the cluster uses level %d, want %d", got, raftfsm.ReleasedLevel)
		}
	})
}

func TestClusterUsesTheNewestRaftCommandsThatAllMembersSupport_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.formHeld()
		s.nodes["v1"].restartWithLevel(raftfsm.ReleasedLevel)
		isAtRelease := func() bool { return s.leader().Read().LevelInUse() == raftfsm.ReleasedLevel }
		s.until("the level is the previous release's", time.Minute, isAtRelease)
		s.remains("the level is held", 3*recordUpdateInterval, isAtRelease)
	})
}

func TestNodeInCompatibilityModeStopsIfTheUpgradeHasFinished_Long(t *testing.T) {
	for name, test := range map[string]struct {
		id      string
		wasDown bool
	}{
		"voter":               {id: "v3"},
		"voter that was down": {id: "v3", wasDown: true},
		"edge that was down":  {id: "e1", wasDown: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				s.formHeld()
				n := s.nodes[test.id]
				n.doomed = true
				if test.wasDown {
					n.stop()
				}
				s.nodes["v1"].restartWithLevel(raftfsm.Level)
				s.until("the upgrade is finished", time.Minute, s.isUpgraded)
				n.restartWithLevel(raftfsm.OldestLevel)
				if got := n.waitForFailure(); got != errUpgradeFinished.Error() {
					t.Errorf("the node stopped with %q, want %q", got, errUpgradeFinished)
				}
				s.remains("the node refuses calls and blocks no write", 3*recordUpdateInterval, func() bool {
					return n.Freshness().Check() != nil && s.recordedLevel(n.id) == raftfsm.Level
				})
				n.restartWithLevel(raftfsm.Level)
				s.waitForMembers([]string{"v1", "v2", "v3"}, []string{"e1"})
			})
		})
	}
}

func TestNodeCannotJoinUnlessItSupportsTheRaftCommandsThatTheClusterUses(t *testing.T) {
	for name, test := range map[string]struct {
		cluster, joiner uint16
		want            string
	}{
		"held":                         {raftfsm.OldestLevel, raftfsm.OldestLevel, ""},
		"upgraded":                     {raftfsm.Level, raftfsm.OldestLevel, "remove its setting compatible-with"},
		"held higher":                  {raftfsm.ReleasedLevel, raftfsm.OldestLevel, "remove its setting compatible-with"},
		"both at the previous release": {raftfsm.ReleasedLevel, raftfsm.ReleasedLevel, ""},
		"too old":                      {raftfsm.OldestLevel, raftfsm.OldestLevel - 1, "upgrade it"},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				s.level = test.cluster
				first := s.bootstrap("v1")
				for _, role := range []raftfsm.NodeRole{raftfsm.RoleEdge, raftfsm.RoleVoter} {
					n := s.add(string(role), "eu")
					n.self.Level = test.joiner
					checkErr(t, n.join(s.token(role), first), test.want)
				}
			})
		})
	}
}
