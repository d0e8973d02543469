package cluster

import (
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestPromotingAnEdgeWithARaisedTermIsRefused_Long(t *testing.T) {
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

// More than maxVoterLag entries are committed between two reports of the new node.
func TestJoiningNodeIsPromotedToVoterInABusyCluster_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		leader := s.bootstrap("v1")
		s.addMember("v2", raftfsm.RoleVoter, "eu")
		s.until("v2 has its vote", 15*time.Second, func() bool {
			s.mustPut(names("a", 12)...) // This makes 600 writes a second.
			voters, _ := configuration(leader.Node)
			return len(voters) == 2
		})
	})
}

// Below raftfsm.Level12, a successful freshness check is the only evidence that a node shares the leader's history.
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
