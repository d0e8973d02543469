package cluster

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// diverge corrupts the state of each given node in a different way, so that it no longer matches the Raft log. The applied index stays the
// same, so Raft does not notice.
func (s *sim) diverge(nodes ...*simNode) {
	s.t.Helper()
	s.converge()
	var before bytes.Buffer
	err := s.leader().state.Snapshot().Write(&before)
	s.mustPut("skipped")
	s.converge()
	for _, n := range nodes {
		n.doomed = true
		other, _ := raftfsm.New()
		entry, _ := raftfsm.Encode(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "only-" + n.id}}, raftfsm.RequestID{})
		err = errors.Join(err, other.Restore(bytes.NewReader(before.Bytes())))
		_, applying := other.Apply(n.state.Applied(), entry)
		var after bytes.Buffer
		err = errors.Join(err, applying, other.Snapshot().Write(&after), n.state.Restore(&after))
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

func TestOnlyTheNodeWithADivergedHistoryStops_Long(t *testing.T) {
	// Corrupt the state of each kind of node in turn: the leader (v1), another voter (v2) and an edge (e1).
	for _, id := range []string{"v1", "v2", "e1"} {
		t.Run(id, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				s.form(3, 2)
				wrong := s.nodes[id]
				healthy := except(s.running(), wrong)
				s.diverge(wrong)
				s.remains("the other nodes serve", 15*time.Second, func() bool {
					if wrong.node() != nil && wrong.stopReason() != nil {
						wrong.stopsWith(errOtherHistory, errDiverged)
					}
					for _, n := range healthy {
						if !n.fresh() {
							return false
						}
					}
					return true
				})
				if wrong.node() != nil {
					t.Fatal("the node with another history still runs")
				}
				wrong.revive()
				if err := wrong.open(false); errors.Is(err, errOtherHistory) == (id == "e1") {
					t.Errorf("the next start returns %v, want only a voter to be refused", err)
				}
				s.converge()
			})
		})
	}
}

func TestDivergedVoterDetectsThatItsHistoryDiffersFromTheLeaders(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(3, 0)
		s.diverge(voters[1])
		if err := voters[1].history.confirm(testContext(t), voters[0].Read().Period().Last); !errors.Is(err, errOtherHistory) {
			t.Errorf("confirm = %v, want %v", err, errOtherHistory)
		}
	})
}

func TestDivergedNodeStopsOnlyOnceAMajorityDisagreesWithIt_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(3, 0)
		leader, healthy, absent := voters[0], voters[1], voters[2]
		s.diverge(leader)
		absent.crash()
		s.until("the healthy voter refuses calls", 5*time.Second, func() bool { return !healthy.fresh() })
		s.remains("both run", 10*time.Second, func() bool { return leader.stopReason() == nil && !healthy.fresh() })
		absent.start()
		leader.stopsWith(errOtherHistory)
		s.converge()
	})
}

func TestLeaderKeepsServingWhenTwoVotersDivergeInDifferentWays_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(3, 0)
		s.diverge(voters[1:]...)
		s.remains("the healthy leader serves", 15*time.Second, voters[0].fresh)
		if voters[1].fresh() || voters[2].fresh() {
			t.Error("a voter with another history serves")
		}
	})
}

func TestClusterCanBeRecoveredFromAVoterThatStoppedBecauseItsStateDiverged(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(3, 0)
		s.diverge(voters[1])
		voters[1].stopsWith(errOtherHistory)
		crashAll(voters...)
		voters[1].recoverAlone()
		voters[1].stop()
		voters[1].start()
		s.converge()
	})
}
