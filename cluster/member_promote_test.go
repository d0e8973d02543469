package cluster

import (
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestEdgeWithAHigherRaftTermThanTheLeaderCannotBePromoted_Long(t *testing.T) {
	for name, form := range map[string]func(*sim) (voters, edges []*simNode){
		"in the Raft group": func(s *sim) (_, _ []*simNode) { return s.form(1, 1) },
		"follower":          func(s *sim) (_, _ []*simNode) { return s.formWithFollowers(1) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				voters, edges := form(s)
				leader, rogue := voters[0], edges[len(edges)-1]
				term := leader.currentRaft().CurrentTerm()
				rogue.stop()
				rogue.raiseTerm(1 << 40)
				_, err := leader.PromoteNode(testContext(t), rogue.id)
				checkErr(t, err, "does not answer the leader")
				rogue.start()
				s.until("the edge is fresh", time.Minute, allFresh(edges))
				_, err = leader.PromoteNode(testContext(t), rogue.id)
				checkErr(t, err, "higher than the leader's term")
				s.remains("the leader and its term stay", 10*time.Second, func() bool {
					return s.currentLeader() == leader && leader.currentRaft().CurrentTerm() == term
				})
			})
		})
	}
}

// A new node gets its vote once it lags by at most maxVoterLag Raft entries. That must also happen if the leader commits more entries than
// that between two of the node's status reports.
func TestJoiningNodeIsPromotedToVoterInABusyCluster_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		leader := s.bootstrap("v1")
		s.addMember("v2", raftfsm.RoleVoter, "eu")
		s.until("v2 has its vote", 15*time.Second, func() bool {
			s.mustPut(names("a", 12)...) // Keep the cluster busy: 12 writes at each poll, every 20 ms, make 600 writes a second.
			voters, _ := configuration(leader.Node)
			return len(voters) == 2
		})
	})
}

// In a cluster that is compatible with old releases, nodes do not compare their Raft histories. A returning node must therefore have had
// its state confirmed by the leader recently before it may vote again.
func TestReturningNodeIsPromotedOnlyAfterANewFreshnessCheck(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.level = raftfsm.OldestLevel
		mb := s.bootstrap("v1").membership
		healthy := map[string]time.Duration{"v2": mb.bootTime() - stableFor}
		for age, want := range map[time.Duration]bool{-1: false, stableFor / 2: true, 2 * stableFor: false} {
			if err := mb.reports.add("v2", Report{Age: age}, 0, time.Minute); err != nil {
				t.Fatal(err)
			}
			if got := mb.isStable(healthy, "v2"); got != want {
				t.Errorf("a node that was confirmed %s ago may vote: %t, want %t", age, got, want)
			}
		}
	})
}
