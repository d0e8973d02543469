package cluster

import (
	"encoding/json"
	"errors"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/internal/format"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// copyDir copies a data directory, as a backup of the disk would.
func copyDir(t *testing.T, from, to string) {
	t.Helper()
	if err := os.RemoveAll(to); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(to, 0o700); err != nil {
		t.Fatal(err)
	}
}

// A node that starts from an old copy of its data directory has forgotten Raft entries and votes that it acknowledged. Letting it take part
// could lose committed writes.
func TestNodeStartedFromAnOldCopyOfItsDataDirectoryStops_Long(t *testing.T) {
	for _, compacted := range []bool{false, true} {
		name := map[bool]string{false: "it gets entries", true: "it gets a snapshot"}[compacted]
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				voters, _ := s.form(3, 0)
				leader := s.leader()
				n := voters[slices.IndexFunc(voters, func(n *simNode) bool { return n != leader })]
				n.stop()
				copyDir(t, n.path, n.path+"-old")
				n.start()
				s.waitForMembers(ids(voters...), nil)
				s.mustPut(names("A", 30)...)
				s.waitForAgents(voters, "A29")
				// Let the node report its progress, so that the leader can later notice that the node has gone back to older data.
				time.Sleep(3 * time.Second)
				n.stop()
				if compacted {
					leader.compact(0)
				}
				copyDir(t, n.path+"-old", n.path)
				n.doomed = true
				n.start()
				if reason := n.waitForFailure(); !strings.Contains(reason, "the data directory is an old copy") ||
					!strings.Contains(reason, "join it again") {
					t.Errorf("the node stopped with %q, want a report of an old data directory and advice to join again", reason)
				}
				s.remains("the node is not fresh", 10*time.Second, func() bool { return !n.fresh() })
				s.mustPut("after")
				// The node was once started from outdated data, so it must refuse to start again, even though the leader has
				// resent the missing entries.
				n.stop()
				if err := n.open(false); !errors.Is(err, ErrOldData) {
					t.Errorf("the next start returned %v, want %v", err, ErrOldData)
				}
			})
		})
	}
}

// A node that crashes and restarts repeatedly must never be taken for an old copy of its data directory.
func TestFrequentRestartsAreNotMistakenForOldData_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(3, 1)
		for i := range 6 {
			n := append(voters, edges...)[i%4]
			s.mustPut("A" + n.id)
			n.crash()
			n.start()
			s.mustPut("B" + n.id)
			if i == 3 {
				s.leader().compact(0)
			}
			s.waitForMembers(ids(voters...), ids(edges...))
		}
		for _, n := range s.running() {
			if s.log.hasLine(n.id, "old copy") || s.log.hasLine(n.id, "two processes") {
				t.Errorf("%s was mistaken for an old copy or a duplicate process", n.id)
			}
		}
	})
}

// move changes the address of a stopped node.
func (n *simNode) move(addr net.IP) {
	n.addr = &net.UDPAddr{IP: addr, Port: 7443}
	n.self.ClusterAddr = n.addr.String()
}

// Nodes restart at new IP addresses, first one at a time and then in pairs, in which neither knows the other's new address.
func TestNodesRejoinAtNewAddresses_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(3, 1)
		for i, moving := range [][]*simNode{{voters[0]}, {edges[0]}, {voters[1], voters[2]}, {voters[0], edges[0]}} {
			for _, n := range moving {
				n.stop()
			}
			for j, n := range moving {
				n.move(net.IPv4(10, 1, byte(i), byte(j+1)))
				n.start()
			}
			s.waitForMembers(ids(voters...), ids(edges...))
			for _, n := range moving {
				s.until("the record of "+n.id+" has its new address", 20*time.Second, func() bool {
					m, _ := s.leader().Read().Node(n.id)
					return m.ClusterAddr == n.addr.String()
				})
			}
		}
		s.mustPut("A")
		s.waitForAgents(s.running(), "A")
	})
}

func TestAddressChangeIsRecordedAfterTheLeadersClockWasAhead(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		first := s.bootstrap("v1")
		e1 := s.addMember("e1", raftfsm.RoleEdge, "eu")
		s.waitForMembers([]string{"v1"}, []string{"e1"})
		m, _ := first.Read().Node("e1")
		if _, err := first.Apply(testContext(t), &raftfsm.PutNode{Time: time.Now().Add(time.Hour).UnixMilli(), Node: *m}); err != nil {
			t.Fatal(err)
		}
		e1.stop()
		e1.move(net.IPv4(10, 1, 0, 1))
		e1.start()
		s.until("the record of e1 has its new address", time.Minute, func() bool {
			m, _ := first.Read().Node("e1")
			return m.ClusterAddr == e1.self.ClusterAddr
		})
	})
}

func TestRemovingANodeRotatesTheClusterKeysThatItKnew(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(3, 2)
		leader := s.leader()
		gossip := func() []byte {
			keys, err := s.leader().GossipKeys()
			if err != nil {
				t.Fatal(err)
			}
			return keys[0].Expose()
		}
		held := func(n *simNode) map[string]uint32 {
			primaries := map[string]uint32{}
			for k := range leader.Read().Keyrings() {
				if _, err := n.Keys().Keyring(k.Name); err == nil {
					primaries[k.Name] = k.Primary
				}
			}
			return primaries
		}
		for _, gone := range []*simNode{edges[0], voters[slices.IndexFunc(voters, func(n *simNode) bool { return n != leader })]} {
			gone.doomed = true
			had, before := held(gone), gossip()
			if len(had) < 2 {
				t.Fatalf("%s holds the keyrings %v, want at least 2", gone.id, had)
			}
			if _, err := leader.RemoveNode(testContext(t), Removal{ID: gone.id, Force: true, IsCompromised: true}); err != nil {
				t.Fatal(err)
			}
			removed, _ := leader.Read().Node(gone.id)
			s.until("all keyrings that "+gone.id+" held have new keys", time.Minute, func() bool {
				for name, old := range had {
					k, _ := leader.Read().Keyring(name)
					if k.Primary == old || k.Wrapped[gone.id] != nil {
						return false
					}
				}
				return true
			})
			s.until("all values are resealed", time.Minute, func() bool {
				return !slices.ContainsFunc(leader.KeyringStatus(), func(k keyrings.KeyringStatus) bool {
					return (k.Name != raftfsm.KeyringSession && (k.Step != keyrings.StepNone || len(k.Keys) != 1)) || (k.ExposedIndex != 0 &&
						k.ExposedIndex < removed.RemovedIndex && had[k.Name] != 0)
				})
			})
			s.until("gossip has only the new key", time.Minute, func() bool {
				c, _ := leader.Read().Cluster()
				return len(c.GossipKeys) == 1 && !slices.Equal(gossip(), before)
			})
			for _, n := range s.running() {
				if n == gone {
					continue
				}
				for name := range held(n) {
					if k, err := n.Keys().Keyring(name); err != nil {
						t.Errorf("%s cannot open %s: %v", n.id, name, err)
					} else if record, _ := leader.Read().Keyring(name); k.KeyID() != record.Primary {
						t.Errorf("%s seals %s with an old key", n.id, name)
					}
				}
			}
			gone.stop()
		}
		if _, _, err := leader.openCA(); err != nil {
			t.Errorf("open the CA key after the rotation: %v", err)
		}
	})
}

// recoverBy writes the file that makes the node recover from a lost quorum at its next start, with the members listed in r.
func (n *simNode) recoverBy(r recovery) {
	n.s.t.Helper()
	data, err := json.Marshal(r)
	if err != nil {
		n.s.t.Fatal(err)
	}
	if err := os.WriteFile(n.path+"/"+recoveryFile, data, 0o600); err != nil {
		n.s.t.Fatal(err)
	}
}

func TestRecoveryRestoresALostQuorum(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(3, 1)
		s.mustPut("before")
		s.waitForAgents(voters, "before")
		leader := s.leader()
		left := voters[slices.IndexFunc(voters, func(n *simNode) bool { return n != leader })]
		for _, n := range voters {
			n.crash()
			if n != left {
				if err := os.RemoveAll(n.path); err != nil {
					t.Fatal(err)
				}
			}
		}
		left.start()
		s.remains("the single remaining voter does not lead", 10*time.Second, func() bool { return s.currentLeader() == nil })
		left.stop()

		for _, c := range []struct {
			file recovery
			want string
		}{
			{recovery{}, "does not name this node"},
			{recovery{Voters: []string{"v9", left.id}}, "v9 is not the id of a member"},
			{recovery{Voters: []string{left.id, "e1"}}, "e1 is not the id of a member with the role voter"},
			{recovery{Edges: []string{left.id}}, "names no voter"},
			{recovery{Voters: []string{left.id, left.id}}, "twice"},
		} {
			left.recoverBy(c.file)
			err := left.open(false)
			if err == nil {
				t.Fatalf("the invalid recovery file %+v was accepted", c.file)
			}
			if !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), recoveryFile) {
				t.Errorf("the file %+v: %v, want %q", c.file, err, c.want)
			}
			left.stop()
		}

		left.recoverBy(recovery{Voters: []string{left.id}, Edges: []string{"e1"}})
		left.start()
		s.until("the recovered node leads", 20*time.Second, func() bool { return s.currentLeader() == left })
		if _, err := os.Stat(left.path + "/" + recoveryFile); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the recovery file still exists after the recovery (stat: %v)", err)
		}
		if _, err := os.Stat(left.path + "/" + recoveryFile + recoveredSuffix); err != nil {
			t.Errorf("the recovery file was not renamed: %v", err)
		}
		if !left.has("before") {
			t.Error("an acknowledged write is lost")
		}
		recovered, _ := left.Read().Cluster()
		if recovered.RecoveredIndex == 0 {
			t.Error("the cluster record has no RecoveredIndex after the recovery")
		}
		s.mustPut("after")
		s.waitForAgents([]*simNode{left, edges[0]}, "before", "after")
		s.until("the edge is fresh", 20*time.Second, edges[0].fresh)

		// A restart must not run the recovery again.
		left.stop()
		left.start()
		s.until("the recovered node leads again", 20*time.Second, func() bool { return s.currentLeader() == left })
		if !left.has("after") {
			t.Error("a write made after the recovery is gone: the recovery ran again")
		}
		if now, _ := left.Read().Cluster(); now.RecoveredIndex != recovered.RecoveredIndex {
			t.Errorf("the cluster was recovered at index %d, and now at %d", recovered.RecoveredIndex, now.RecoveredIndex)
		}
		// The recovered cluster must be able to remove the crashed voters and admit new ones.
		for _, n := range voters {
			if n != left {
				if _, err := left.RemoveNode(testContext(t), Removal{ID: n.id}); err != nil {
					t.Errorf("remove the lost %s: %v", n.id, err)
				}
			}
		}
		s.addMember("v4", raftfsm.RoleVoter, "eu")
		s.addMember("v5", raftfsm.RoleVoter, "eu")
		s.waitForMembers([]string{left.id, "v4", "v5"}, ids(edges...))
	})
}

// Recovering from a lost quorum replays the Raft log, so it must fail if the log has a command from a later release.
func TestRecoveryFailsIfTheLogHasAnUnknownCommand(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		n := s.bootstrap("v1")
		known, err := raftfsm.Encode(&raftfsm.Barrier{Node: "v1"}, raftfsm.RequestID{})
		if err != nil {
			t.Fatal(err)
		}
		known[1] = 0x7f // Changing the high byte of the command type makes the command unknown.
		n.doomed = true
		n.currentRaft().Apply(known, time.Second)
		if reason := n.waitForFailure(); !strings.Contains(reason, "later version") {
			t.Errorf("the node stopped with %q, want a report of a later version", reason)
		}
		n.stop()
		n.recoverBy(recovery{Voters: []string{"v1"}})
		opened := make(chan error, 1)
		go func() { opened <- n.open(false) }()
		select {
		case err := <-opened:
			if !errors.Is(err, format.ErrVersion) {
				t.Errorf("recovery with an unknown command = %v, want ErrVersion", err)
			}
		case <-time.After(time.Minute):
			t.Error("the node neither started nor failed within a minute")
		}
		if _, err := os.Stat(n.path + "/" + recoveryFile); err != nil {
			t.Errorf("the recovery file was consumed, want it kept: %v", err)
		}
	})
}

func TestLeaveRemovesAnyMemberExceptTheLastVoter(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(3, 1)
		leader := s.leader()
		follower := voters[slices.IndexFunc(voters, func(n *simNode) bool { return n != leader })]
		for _, n := range []*simNode{edges[0], follower} {
			begun := time.Now()
			if err := n.Leave(testContext(t)); err != nil {
				t.Errorf("Leave of %s failed: %v", n.id, err)
			}
			if took := time.Since(begun); took > 10*time.Second {
				t.Errorf("%s took %s to leave, want at most 10s", n.id, took)
			}
			if reason := n.stopReason(); reason != nil {
				t.Errorf("%s stopped with an error while leaving: %v", n.id, reason)
			}
			n.stop()
			if m, _ := leader.Read().Node(n.id); !m.Removed() {
				t.Errorf("%s is still a member after leaving", n.id)
			}
		}
		left := slices.DeleteFunc(slices.Clone(voters), func(n *simNode) bool { return n == follower })
		s.waitForMembers(ids(left...), nil)

		// Two voters are left. The leader can still leave after the other has crashed and returned.
		other := left[0]
		if other == s.leader() {
			other = left[1]
		}
		other.crash()
		time.Sleep(6 * time.Second)
		other.start()
		s.waitForMembers(ids(left...), nil)
		last := s.leader()
		if err := last.Leave(testContext(t)); err != nil {
			t.Errorf("Leave of the leader of two voters failed: %v", err)
		}
		last.stop()
		s.waitForMembers(ids(other, other)[:1], nil)
		if err := s.leader().Leave(testContext(t)); !errors.Is(err, ErrQuorum) {
			t.Errorf("Leave of the last voter = %v, want ErrQuorum", err)
		}
		s.mustPut("after")
	})
}
