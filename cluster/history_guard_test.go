package cluster

import (
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// moveVoters restarts each voter at a new IP address. A node that is down meanwhile knows only the old addresses when it returns.
func (s *sim) moveVoters(voters ...*simNode) {
	for i, n := range voters {
		n.stop()
		n.move(net.IPv4(10, 1, 0, byte(i+1)))
		n.start()
		s.until("the new address is recorded", time.Minute, func() bool { return n.dir.Recorded().ClusterAddr == n.self.ClusterAddr })
		s.converge()
	}
}

// Two of three voters restart from old disk copies and elect a leader. The third voter has newer writes. It must stop rather than let
// that leader overwrite them.
func TestOldMajorityCannotEraseTheCurrentVoter(t *testing.T) {
	for name, c := range map[string]struct {
		level                                  uint16
		compactEarly, compactOwn, compactLater bool
	}{
		"by entries":                     {level: raftfsm.Level},
		"by entries, during an upgrade":  {level: raftfsm.OldestLevel},
		"by a snapshot from before":      {level: raftfsm.Level, compactEarly: true, compactOwn: true},
		"by a snapshot with a later end": {level: raftfsm.Level, compactLater: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				s.reportConditions()
				s.level = c.level
				voters, _ := s.form(3, 0)
				current, old := voters[0], voters[1:]
				s.gatewayToken("t")
				if c.compactEarly {
					old[0].compact(0)
					old[1].compact(0)
				}
				putBack := s.copyDisks(old...)
				s.mustPut(names("lost", 5)...)
				if _, err := current.revoke("t", true, 10*time.Second); err != nil {
					t.Fatal(err)
				}
				s.converge()
				if c.compactOwn {
					current.compact(0)
					s.mustPut("last")
					s.converge()
				}
				crashAll(voters...)
				putBack()
				startAll(old...)
				s.converge()
				if c.compactLater {
					s.moveVoters(old...)
					s.mustPut(names("other", 20)...)
					s.leader().compact(0)
				}

				current.doomed = true
				current.start()
				current.stopsWith(errLeaderLacksWrites, errOtherHistory)
				if !s.leader().warnsOf(current.id + "/history") {
					t.Error("the leader of the old voters does not report the lost writes")
				}
				crashAll(old...)
				current.recoverAlone()
				if current.acceptsToken("t") || !current.has("lost4") {
					t.Error("the current voter has lost the revocation or an earlier write")
				}
			})
		})
	}
}

// Two of three voters restart from old disk copies and accept new writes. They reuse the third voter's last Raft term, so Raft's own
// consistency check passes. The third voter must still stop rather than mix their entries with its own.
func TestRolledBackMajorityCannotAppendToAnUpToDateVotersLog(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(3, 0)
		current, old := voters[0], voters[1:]
		crashAll(voters...)
		putBack := s.copyDisks(old...)
		current.start()
		s.mustPut("kept")
		s.converge()
		crashAll(voters...)
		putBack()
		startAll(old...)
		s.mustPut(names("other", 20)...)
		current.doomed = true
		current.start()
		current.stopsWith(errLeaderLacksWrites, errOtherHistory)
		crashAll(old...)
		current.recoverAlone()
		if !current.has("kept") || current.has("other19") {
			t.Error("the recovered state is a mixture of both histories")
		}
	})
}

func TestFollowerRefusesRaftEntriesWhileItCannotCheckTheLeaderForLostWrites(t *testing.T) {
	const requests = 10
	for name, c := range map[string]struct {
		level   uint16
		status  int
		refused int
	}{
		"a leader that cannot answer":           {raftfsm.Level, http.StatusServiceUnavailable, maxQuestions - 1},
		"an earlier release during the upgrade": {raftfsm.OldestLevel, http.StatusNotFound, 0},
		"an earlier release after the upgrade":  {raftfsm.Level, http.StatusNotFound, requests},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				s.reportConditions()
				s.level = c.level
				voters, _ := s.form(2, 0)
				leader, n := voters[0], voters[1]
				// The follower asks the leader whether it lacks any applied entries. Override the leader's handler, so that it responds with c.status.
				// The override works because ServeMux prefers a pattern with a host name.
				for _, method := range []string{"GET ", "POST "} {
					leader.peerNet.members.mux.HandleFunc(method+leader.id+pathLacks, func(w http.ResponseWriter, _ *http.Request) {
						w.WriteHeader(c.status)
					})
				}
				guard := &logGuard{replica: n.replica, peerNet: n.peerNet, runner: n.runner}
				request := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ID: []byte(leader.id)}, Term: n.currentRaft().CurrentTerm() + 1}
				for i := range requests {
					if err := guard.check(testContext(t), raft.RPC{Command: request}); (err != nil) != (i < c.refused) {
						t.Errorf("request %d: got the error %v, want only the first %d refused", i+1, err, c.refused)
					}
				}
				if got, want := n.warnsOf(n.id+"/history"), c.refused == requests; got != want {
					t.Errorf("the follower reports lost writes: %t, want %t", got, want)
				}
			})
		})
	}
}

func TestDivergedEdgeStopsIfTheLeadersSnapshotIsOlderThanItsOwn(t *testing.T) {
	for name, c := range map[string]struct {
		ownIndexAhead, offeredTermAhead uint64
		stops                           bool
	}{
		"an older snapshot of the same history": {0, 0, false},
		"an older snapshot of another history":  {1000, 0, true},
		"a newer snapshot of another history":   {1000, 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				s.reportConditions()
				voters, edges := s.form(1, 1)
				leader, n := voters[0], edges[0]
				s.converge()
				n.doomed = c.stops
				index, term := n.state.Applied(), n.currentRaft().CurrentTerm()
				sink, err := n.runner.snapshots.Create(1, index+c.ownIndexAhead, term, raft.Configuration{}, 1, nil)
				if err != nil {
					t.Fatal(err)
				}
				if err := sink.Close(); err != nil {
					t.Fatal(err)
				}
				guard := &logGuard{replica: n.replica, peerNet: n.peerNet, runner: n.runner}
				offer := &raft.InstallSnapshotRequest{
					RPCHeader: raft.RPCHeader{ID: []byte(leader.id)}, Term: term + 1, LastLogIndex: index - 1, LastLogTerm: term + c.offeredTermAhead,
				}
				if err := guard.check(testContext(t), raft.RPC{Command: offer}); (err != nil) != c.stops {
					t.Fatalf("got the error %v, want one: %t", err, c.stops)
				}
				if c.stops {
					n.stopsWith(errDiverged)
				}
				if leader.warnsOf(n.id + "/history") {
					t.Error("the leader reports the edge as a voter with lost writes")
				}
			})
		})
	}
}

func TestAppliedIndexIsPersistedWhenARevocationIsApplied(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(3, 0)
		// Revoke three tokens. With only one, a periodic save of the applied index could make the test pass by coincidence.
		for _, id := range names("t", 3) {
			s.gatewayToken(id)
			progress, err := s.leader().revoke(id, false, 10*time.Second)
			if err != nil {
				t.Fatal(err)
			}
			for _, n := range voters {
				if err := n.state.WaitApplied(testContext(t), progress.Index); err != nil {
					t.Fatal(err)
				}
				restarted := &appliedTracker{replica: n.replica, store: n.runner.store, snapshots: n.runner.snapshots}
				err := restarted.load()
				got := restarted.last.Load()
				if want, _ := n.state.PointAt(got.Index); err != nil || got.Index < progress.Index || got.Period.Last != want {
					t.Errorf("%s would restart with %v as applied, want index %d and point %v (err %v)", n.id, got, progress.Index, want, err)
				}
			}
		}
	})
}

func TestLaggingVoterIsNotMistakenForADivergedOne_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(3, 0)
		behind := except(voters, s.leader())[0]
		behind.crash()
		if err := <-s.leader().beginRestore(s.saveBackup()); err != nil {
			t.Fatal(err)
		}
		crashAll(s.running()...)
		startAll(except(voters, behind)...)
		s.mustPut("later")
		s.moveVoters(s.running()...)
		last := s.leader()
		last.compact(0)
		crashAll(s.running()...)
		// Start only two voters, so that the leader can commit nothing until the lagging one has installed the leader's snapshot.
		startAll(last, behind)
		s.converge()
		s.waitForAgents([]*simNode{behind}, "later")
	})
}

func TestRecoverySucceedsWhenTheSurvivingVotersHaveDifferentRaftLogs_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(3, 0)
		deposed := s.leader()
		s.wires.isolate(deposed.id)
		var writes sync.WaitGroup
		for _, name := range names("uncommitted", 10) {
			writes.Go(func() { _ = deposed.put(name) })
		}
		writes.Wait()
		survivors := []*simNode{deposed, s.newLeader(deposed)}
		s.mustPut("committed")
		crashAll(voters...)
		s.wires.heal()
		for _, n := range survivors {
			stopped := n.stopped()
			if _, err := stopped.Recover(ids(survivors...), nil); err != nil || stopped.Close() != nil {
				t.Fatal(err)
			}
			s.commit = max(s.commit, stopped.Index)
		}
		startAll(survivors...)
		s.converge()
		s.waitForAgents(survivors, "committed")
	})
}
