package cluster

import (
	"errors"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/directory"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The cluster is recovered from one surviving voter, which removes the other two. They later restart, and must stop when they contact it.
func TestReturningVotersStopWhenTheyReachTheSurvivor(t *testing.T) {
	for name, absence := range map[string]time.Duration{"soon": removalGrace, "with expired certificates": 400 * 24 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				s.reportConditions()
				voters, _ := s.form(3, 0)
				survivor, lost := voters[0], voters[1:]
				crashAll(voters...)
				survivor.recoverAlone()
				survivor.stop()
				s.advanceTime(absence)
				startAll(lost...)
				s.converge()
				leader := s.leader()
				s.wires.isolate(survivor.id)
				survivor.start()
				s.until("the survivor serves", time.Minute, survivor.fresh)

				for _, n := range append(except(lost, leader), leader) {
					n.doomed = true
					s.wires.unblock(n.id, survivor.id)
					s.until(n.id+" stops", 10*time.Second, func() bool { return n.stopReason() != nil })
					if !survivor.warnsOf(n.id + "/removed") {
						t.Errorf("the survivor does not report the call of %s", n.id)
					}
				}
				crashAll(voters...)
				for _, n := range lost {
					if _, isRefused := errors.AsType[*directory.RemovedError](n.open(false)); !isRefused {
						t.Errorf("%s starts again while the survivor is down", n.id)
					}
					n.stop()
				}
				leader.recoverAlone()
			})
		})
	}
}

func TestVoterIgnoresARemovalNoticeFromAnEdge(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		_, edges := s.form(3, 1)
		leader, edge := s.leader(), edges[0]
		entry, _ := edge.dir.Lookup(leader.id)
		entry.Removed = true
		lie := directory.Contents{Cluster: edge.record().ID, CA: string(edge.record().Trusted()), Nodes: map[string]directory.Entry{}}
		lie.Nodes[leader.id] = entry
		if err := edge.dir.Merge(lie); err != nil {
			t.Fatal(err)
		}
		edge.sock.Disconnect(leader.id)
		s.until("the edge refuses the leader", 10*time.Second, func() bool {
			return s.log.hasLine(leader.id, directory.RemovedMessage(leader.id))
		})
		s.remains("the leader serves", 5*time.Second, leader.fresh)
	})
}

// The cluster is recovered from one voter. The other two come back with their old data before the operator has removed them, and are
// restarted whenever they stop, as systemd would do.
func TestReturningDivergedVotersDoNotStopTheRecoveredVoter_Long(t *testing.T) {
	for name, level := range map[string]uint16{"upgraded": raftfsm.Level, "at the oldest level": raftfsm.OldestLevel} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				s.level = level
				voters, _ := s.form(3, 0)
				survivor, lost := voters[0], voters[1:]
				crashAll(voters...)
				survivor.continueAlone()
				s.wires.isolate(survivor.id)
				lost[0].doomed, lost[1].doomed = true, true
				startAll(lost...)
				s.until("the lost voters serve", time.Minute, lost[0].fresh)
				s.wires.heal()
				for range 30 {
					s.remains("the survivor leads as the only voter", time.Second, func() bool {
						voting, _ := configuration(survivor.Node)
						return len(voting) == 1 && survivor.Leads() && survivor.fresh()
					})
					for _, n := range lost {
						if n.stopReason() != nil {
							n.crash()
							startAll(n)
						}
					}
				}
				if lost[0].fresh() || lost[1].fresh() {
					t.Error("a lost voter serves")
				}
			})
		})
	}
}
