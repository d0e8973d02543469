package cluster

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// compact takes a Raft snapshot and trims the log. The parameter trailing is the number of entries to keep.
func (n *simNode) compact(trailing uint64) {
	n.s.t.Helper()
	r := n.currentRaft()
	c := r.ReloadableConfig()
	c.TrailingLogs = trailing
	if err := r.ReloadConfig(c); err != nil {
		n.s.t.Fatal(err)
	}
	if err := r.Snapshot().Error(); err != nil {
		n.s.t.Fatal(err)
	}
}

func names(prefix string, count int) (list []string) {
	for i := range count {
		list = append(list, fmt.Sprintf("%s%d", prefix, i))
	}
	return list
}

func TestFarBehindNodeGetsASnapshot_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(3, 1)
		leader := s.leader()
		follower := voters[slices.IndexFunc(voters, func(n *simNode) bool { return n != leader })]
		for _, away := range []*simNode{edges[0], follower} {
			s.wires.isolate(away.id)
			cut := time.Now()
			list := names("A-"+away.id+"-", 50)
			s.mustPut(list...)
			leader.compact(5)
			away.waitUntilStale(cut)
			s.wires.heal()
			s.until(away.id+" is fresh", 20*time.Second, away.fresh)
			s.waitForAgents([]*simNode{away}, list...)
			if !s.log.hasLine(away.id, "Installed remote snapshot") {
				t.Errorf("%s was not given a snapshot", away.id)
			}
			if s.log.hasLine(away.id, "the same snapshot was installed several times") {
				t.Errorf("%s wrongly reported a snapshot livelock", away.id)
			}
			// The node that installed the snapshot must still be able to decrypt its keyring, and must keep the state across a restart.
			if _, err := away.Keys().Keyring(raftfsm.KeyringSession); err != nil {
				t.Error(err)
			}
			away.stop()
			away.start()
			s.until(away.id+" is fresh again", 20*time.Second, away.fresh)
			s.waitForAgents([]*simNode{away}, list...)
		}
	})
}

func TestNodeJoiningAfterLogCompactionGetsTheFullState(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		first := s.bootstrap("v1")
		list := names("A", 100)
		s.mustPut(list...)
		first.compact(0)
		n := s.addMember("e1", raftfsm.RoleEdge, "eu")
		s.until("e1 is fresh", 20*time.Second, n.fresh)
		s.waitForAgents([]*simNode{n}, list...)
	})
}

// This test reproduces hashicorp/raft issue 697: a follower whose log has uncommitted entries beyond the leader's snapshot installs that
// snapshot again and again. The node's watchdog must break the loop by restarting Raft.
func TestWatchdogResolvesAnInstallSnapshotLivelock_Long(t *testing.T) {
	for name, watched := range map[string]bool{"with the watchdog": true, "without the watchdog": false} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				if !watched {
					// Disable the livelock watchdog by giving it a new detector, to which no snapshot installation is ever reported.
					s.tamper = func(n *Node) { n.runner.stuck = newLivelock() }
				}
				voters, _ := s.form(3, 0)
				old := s.leader()
				s.mustPut("before")
				time.Sleep(time.Second)
				s.wires.isolate(old.id)
				var futures []raft.ApplyFuture
				for _, name := range names("lost", 200) {
					data, err := raftfsm.Encode(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: name}}, raftfsm.RequestID{})
					if err != nil {
						t.Fatal(err)
					}
					futures = append(futures, old.currentRaft().Apply(data, time.Second))
				}
				next := s.newLeader(old)
				for _, f := range futures {
					if f.Error() == nil {
						t.Fatal("a write was acknowledged without a quorum")
					}
				}
				s.mustPut("after")
				next.compact(0)
				time.Sleep(10 * time.Second) // Wait until no more messages to the old leader are in flight.
				at := next.currentRaft().LastIndex()
				if last := old.currentRaft().LastIndex(); last <= at {
					t.Fatalf("test setup: the old leader's log ends at %d, want it beyond the snapshot at %d", last, at)
				}
				s.wires.slowDown(old.id, next.id, 20*time.Millisecond)
				others := slices.DeleteFunc(ids(voters...), func(id string) bool { return id == old.id })
				for _, other := range others {
					s.wires.unblock(other, old.id)
				}
				installed := func() int { return s.log.count(old.id, "Installed remote snapshot") }
				if !watched {
					s.until("the snapshot livelock occurs", 20*time.Second, func() bool { return installed() > 20 })
					s.mustPut("later")
					written := time.Now()
					s.remains("the old leader is stuck", 5*time.Second, func() bool { return !old.has("later") })
					old.waitUntilStale(written)
					t.Logf("%d snapshots were installed", installed())
					return
				}
				s.mustPut("later")
				s.until("the old leader is fresh", 20*time.Second, old.fresh)
				s.waitForAgents(voters, "before", "after", "later")
				if old.has("lost0") {
					t.Error("a write that was not acknowledged took effect on one node")
				}
				if !s.log.hasLine(old.id, "the same snapshot was installed several times") {
					t.Error("test setup: the snapshot livelock did not occur")
				}
				t.Logf("%d snapshots were installed", installed())
				healed := installed()
				s.mustPut(names("more", 5)...)
				s.waitForAgents(voters, "more4")
				if again := installed(); again != healed {
					t.Errorf("%d more snapshots were installed after the livelock was resolved, want 0", again-healed)
				}
				// The watchdog has restarted Raft on the former leader. Check that this node can still become leader and commit writes.
				if err := s.leader().Transfer(old.id); err != nil {
					t.Fatal(err)
				}
				s.until("the old leader leads", 10*time.Second, func() bool { return s.currentLeader() == old })
				s.mustPut("last")
				s.waitForAgents(voters, "last")
			})
		})
	}
}

// Installing a large snapshot takes minutes, so repeated installations must be detected by their Raft index, however far apart they are.
func TestInstallingTheSameSnapshotThreeTimesIsReportedAsALivelock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLivelock()
		found := func() bool {
			select {
			case <-l.found:
				return true
			default:
				return false
			}
		}
		for _, index := range []uint64{7, 8, 9, 9, 8, 9, 9} {
			l.restored(index)
			if found() {
				t.Fatalf("advancing snapshots were reported as a livelock at index %d", index)
			}
			time.Sleep(10 * time.Minute)
		}
		if l.restored(9); !found() {
			t.Error("installing the same snapshot three times was not reported as a livelock")
		}
	})
}

func TestFormerLeaderCatchesUpIfItsFirstEntryAfterASnapshotWasNeverCommitted(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(3, 0)
		old := s.leader()
		s.converge()
		old.compact(0)
		s.wires.isolate(old.id)
		if old.put("lost") == nil {
			t.Fatal("a write was acknowledged without a quorum")
		}
		s.newLeader(old)
		s.mustPut("after")
		s.wires.heal()
		s.waitForAgents(voters, "after")
	})
}
