package cluster

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/internal/health"
)

// raiseTerm overwrites the Raft term in a stopped node's data directory, so that the node restarts with a higher term than the leader.
func (n *simNode) raiseTerm(term uint64) {
	n.s.t.Helper()
	log, err := storage.OpenLog(storage.LogPath(n.path), storage.NewRetrier(n.s.t.Context(), n.s.log.logger(n.id), storage.NewReserve(n.path)))
	checkErr(n.s.t, err, "")
	checkErr(n.s.t, log.SetUint64([]byte(storage.TermKey), term), "")
	checkErr(n.s.t, log.Close(), "")
}

// withHealth enables health reporting in a node's configuration, so that a test can inspect the node's warnings.
func withHealth(c *Config) { c.Health = health.New(slog.New(slog.DiscardHandler)) }

// needsAttention reports whether the node's health condition with the given name currently shows a problem.
func (n *simNode) needsAttention(name string) bool {
	return slices.ContainsFunc(n.conditions.Conditions(), func(c health.Condition) bool { return c.Name() == name && c.NeedsAttention() })
}

func TestEdgeWithAHigherTermDeposesNoLeader(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.change = withHealth
		voters, edges := s.form(3, 2)
		rogue, honest := edges[0], edges[1]
		rogue.stop()
		rogue.raiseTerm(1 << 40)
		rogue.start()
		for _, write := range []string{"first-leader", "second-leader"} {
			leader := s.leader()
			term := leader.currentRaft().CurrentTerm()
			s.remains("the leader and its term stay, and the others are fresh", 12*time.Second, func() bool {
				return s.currentLeader() == leader && leader.currentRaft().CurrentTerm() == term && allFresh(append(voters, honest))()
			})
			if !leader.needsAttention("edge/e1/raft") || leader.needsAttention("edge/e2/raft") {
				t.Errorf("the leader has the conditions %v, want a warning about e1 only", leader.conditions.Conditions())
			}
			_, err := leader.PromoteNode(testContext(t), rogue.id)
			checkErr(t, err, "cannot become a voter")
			s.mustPut(write)
			// The edge with the higher Raft term must still receive writes, because an honest edge also has a higher term after the voters were
			// restored from older disks.
			s.waitForAgents(edges, write)
			s.until("the edges are fresh", time.Minute, allFresh(edges))
			checkErr(t, leader.Transfer(""), "")
			s.newLeader(leader)
		}
		rogue.doomed = true
		_, err := s.leader().RemoveNode(testContext(t), Removal{ID: rogue.id})
		checkErr(t, err, "")
		if s.leader().needsAttention("edge/e1/raft") {
			t.Error("the warning about the edge outlasts its removal")
		}
	})
}

func TestEdgeFailsTheFreshnessCheckIfItsRaftLogHasAHigherTermThanTheLeader(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(1, 1)
		older := indexResponse{Follow: true, Index: 1, Term: voters[0].currentRaft().CurrentTerm() - 1}
		checkErr(t, edges[0].follower.onLeaderIndex(t.Context(), voters[0].id, older), "writes that the cluster lacks")
	})
}

func TestDemotedVoterWithAHigherTermCatchesUp_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.change = func(c *Config) { c.ReplaceDead = 10 * time.Second }
		voters, _ := s.form(4, 0)
		rest, late := voters[:3], voters[3]
		late.stop()
		s.waitForMembers(ids(rest...), ids(late))
		term := s.term() + 2
		late.raiseTerm(term)
		s.mustPut("missed")
		late.start()
		s.waitForMembers(ids(voters...), nil)
		if !late.has("missed") || s.leader().currentRaft().CurrentTerm() < term {
			t.Errorf("the voter has its vote again, but lacks a write, or the leader has not reached its term %d", term)
		}
	})
}
