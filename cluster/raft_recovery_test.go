package cluster

import (
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/storage"
)

// stopped opens the data directory of a stopped node, so that a test can inspect its Raft log or start a recovery.
func (n *simNode) stopped() *Stopped {
	n.s.t.Helper()
	s, err := OpenStopped(n.path)
	if err != nil {
		n.s.t.Fatal(err)
	}
	return s
}

// A partitioned leader keeps appending entries that are never committed. Its Raft log, and that of an edge on its side, grows longer than
// the majority's but ends in an older term. A recovery must prefer the newer term.
func TestRecoveryRequiresTheMostUpToDateLogNotTheLongest_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(3, 1)
		s.mustPut("before")
		s.waitForAgents(s.running(), "before")
		old, edge := s.leader(), edges[0]
		others := slices.DeleteFunc(slices.Clone(voters), func(n *simNode) bool { return n == old })
		s.wires.cut([]string{old.id, edge.id}, ids(others...))
		var writes sync.WaitGroup
		for _, name := range names("lost", 20) {
			writes.Go(func() {
				if old.put(name) == nil {
					t.Error("a write was acknowledged without a quorum of voters")
				}
			})
		}
		writes.Wait()
		s.newLeader(old)
		time.Sleep(time.Second) // Let the first entries of the new term reach both remaining voters.
		if _, err := OpenStopped(others[0].path); err == nil || !strings.Contains(err.Error(), "another sallyport process") {
			t.Errorf("OpenStopped on a running node = %v, want a report of another sallyport process", err)
		}
		for _, n := range voters {
			n.crash()
		}
		longest, left := old.stopped(), others[0].stopped()
		if longest.Index <= left.Index || longest.Term >= left.Term {
			t.Errorf("test setup: the old leader's log is %+v, want it longer and of an earlier term than %+v", longest, left)
		}
		if err := longest.Close(); err != nil {
			t.Error(err)
		}
		members := slices.Equal(left.Voters, ids(voters...)) && slices.Equal(left.Others, ids(edge))
		if !members || left.Node != others[0].id || left.Cluster == "" {
			t.Errorf("log summary = %+v, want it to name the node, its cluster and its members", left)
		}

		for want, c := range map[string]recovery{
			"v9 is not a member":               {Voters: []string{left.Node, "v9"}},
			"does not name this node":          {Voters: []string{old.id}},
			"not the id of a member with the":  {Voters: []string{left.Node, edge.id}},
			"an edge, which needs no recovery": {Edges: []string{left.Node}},
		} {
			if _, err := left.Recover(c.Voters, c.Edges); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("recover with %+v: %v, want %q", c, err, want)
			}
		}
		if _, err := os.Stat(left.dir.File(recoveryFile)); err == nil {
			t.Error("a refused recovery left a recovery file")
		}
		lost, err := left.Recover([]string{left.Node}, ids(edge))
		want := slices.Sorted(slices.Values(ids(old, others[1])))
		if err != nil || !slices.Equal(slices.Sorted(slices.Values(lost)), want) {
			t.Errorf("lost nodes = %q, want %q (err %v)", lost, want, err)
		}
		if err := left.Close(); err != nil {
			t.Error(err)
		}

		s.wires.heal()
		others[0].start()
		s.until("the recovered node leads", 20*time.Second, func() bool { return s.currentLeader() == others[0] })
		s.mustPut("after")
		s.waitForAgents(s.running(), "before", "after")
		s.until("the edge is fresh", 20*time.Second, edge.fresh)
		if others[0].has("lost0") || edge.has("lost0") {
			t.Error("an unacknowledged write took effect")
		}
		for _, id := range lost {
			if _, err := others[0].RemoveNode(testContext(t), Removal{ID: id}); err != nil {
				t.Errorf("remove the lost %s: %v", id, err)
			}
		}
	})
}

func TestOpenStoppedRefusesADirectoryWithoutANodeOrLog(t *testing.T) {
	empty := tempDir(t)
	if _, err := OpenStopped(empty); err == nil || !strings.Contains(err.Error(), "there is none in "+empty) {
		t.Errorf("OpenStopped on an empty directory = %v, want a report that it has no node", err)
	}
	closeDir(t, openDir(t, empty))
	if _, err := OpenStopped(empty); err == nil || !strings.Contains(err.Error(), "raft.db") {
		t.Errorf("OpenStopped on a node without a log = %v, want an error that names raft.db", err)
	}
	if _, err := os.Stat(storage.LogPath(empty)); err == nil {
		t.Error("OpenStopped created a log")
	}
	closeDir(t, openDir(t, empty)) // Open the data directory once more, to check that the failed OpenStopped released its lock.
}
