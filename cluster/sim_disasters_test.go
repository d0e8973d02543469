package cluster

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
)

// This file has helpers that crash, roll back, restore and recover the nodes of a simulated cluster.

func except(nodes []*simNode, omitted ...*simNode) []*simNode {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *simNode) bool { return slices.Contains(omitted, n) })
}

func crashAll(nodes ...*simNode) {
	for _, n := range nodes {
		n.crash()
	}
}

func startAll(nodes ...*simNode) {
	for _, n := range nodes {
		n.revive()
		n.start()
	}
}

// reportConditions enables health reporting on every node that starts afterwards, so that a test can inspect the node's warnings.
func (s *sim) reportConditions() {
	s.change = func(c *Config) { c.Health = health.New(c.Logger) }
}

func (n *simNode) warnsOf(subject string) bool {
	return slices.ContainsFunc(n.conditions.Conditions(), func(c health.Condition) bool { return c.Subject == subject && c.NeedsAttention() })
}

// acceptLoss makes the simulation forget the acknowledged writes and past leaders. A test calls it after a failure that is meant to lose
// data, which the invariant checks would otherwise report.
func (s *sim) acceptLoss() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.acked = nil
	clear(s.leaders)
}

// copyDisks stops the nodes, copies their data directories and restarts them. The returned function restores those copies, and must be
// called while the nodes are stopped.
func (s *sim) copyDisks(nodes ...*simNode) (putBack func()) {
	crashAll(nodes...)
	for _, n := range nodes {
		copyDir(s.t, n.path, n.path+"-copy")
	}
	startAll(nodes...)
	s.converge()
	return func() {
		for _, n := range nodes {
			copyDir(s.t, n.path+"-copy", n.path)
		}
		s.acceptLoss()
	}
}

// recoverAlone recovers the cluster from this stopped voter, and removes the other voters.
func (n *simNode) recoverAlone() {
	n.s.t.Helper()
	n.continueAlone()
	for _, id := range n.dir.OtherVoters() {
		if _, err := n.RemoveNode(testContext(n.s.t), Removal{ID: id}); err != nil {
			n.s.t.Fatalf("remove the lost %s: %v", id, err)
		}
	}
}

// continueAlone recovers the cluster from this stopped voter, without removing the other voters.
func (n *simNode) continueAlone() {
	s := n.s
	s.t.Helper()
	stopped := n.stopped()
	if _, err := stopped.Recover([]string{n.id}, nil); errors.Join(err, stopped.Close()) != nil {
		s.t.Fatalf("recover from %s: %v", n.id, err)
	}
	s.acceptLoss()
	s.mu.Lock()
	s.commit = max(s.commit, stopped.Index)
	s.mu.Unlock()
	n.doomed = false
	startAll(n)
	s.until(n.id+" leads and serves", time.Minute, func() bool { return n.Leads() && n.fresh() })
}

func (s *sim) saveBackup() []byte {
	s.t.Helper()
	var archive bytes.Buffer
	w, err := s.leader().Backup(testContext(s.t))
	if err == nil {
		err = w.Write(&archive)
	}
	if err != nil {
		s.t.Fatalf("save a backup: %v", err)
	}
	return archive.Bytes()
}

// beginRestore starts a restore in the background, and returns a channel that receives its result.
func (n *simNode) beginRestore(archive []byte) <-chan error {
	node, ctx, ended := n.Node, testContext(n.s.t), make(chan error, 1)
	go func() {
		_, err := node.Restore(ctx, bytes.NewReader(archive), RestoreOptions{KeepTokens: true})
		ended <- err
	}()
	return ended
}

// dieInRestore makes the leader n restore a backup, and crashes it as soon as any of the given nodes has stored the restored state.
func (n *simNode) dieInRestore(storing ...*simNode) {
	n.s.wires.delay(5 * time.Millisecond)
	ended := n.beginRestore(n.s.saveBackup())
	for !slices.ContainsFunc(storing, func(n *simNode) bool { return n.record().Incarnation > 0 }) && len(ended) == 0 {
		time.Sleep(time.Millisecond)
	}
	before := n.s.wires.saveCuts()
	n.s.wires.isolate(n.id)
	n.stop()
	// Keep the node isolated until its last packets have been dropped, so that its peers see a crash and not a clean shutdown.
	time.Sleep(100 * time.Millisecond)
	n.s.wires.restore(before)
	if err := <-ended; err == nil {
		n.s.t.Fatal("test setup: the restore was not interrupted")
	}
}

// converge waits until every node either serves the leader's state or has failed. It stops the nodes that have failed.
func (s *sim) converge() {
	s.t.Helper()
	s.until("all nodes have stopped or serve the leader's index", 2*time.Minute, func() bool {
		for _, n := range s.running() {
			if n.stopReason() != nil {
				n.crash()
			}
		}
		leader := s.currentLeader()
		if leader == nil || leader.readIndexer.prove(testContext(s.t)) != nil {
			return false
		}
		want := leader.state.Snapshot()
		for _, n := range s.running() {
			got := n.state.Snapshot()
			if got.Index() != want.Index() || !n.fresh() || n.readIndexer.prove(testContext(s.t)) != nil {
				return false
			}
			var a, b bytes.Buffer
			if err := errors.Join(want.Write(&a), got.Write(&b)); err != nil || !bytes.Equal(a.Bytes(), b.Bytes()) {
				s.t.Fatalf("%s and the leader %s serve different states at index %d (err %v)", n.id, leader.id, got.Index(), err)
			}
		}
		return true
	})
}

// stopsWith waits until the node reports a fatal error, checks that it is one of the given errors, and shuts the node down.
func (n *simNode) stopsWith(reasons ...error) {
	n.s.t.Helper()
	n.waitForFailure()
	if !slices.ContainsFunc(reasons, func(want error) bool { return errors.Is(n.stopReason(), want) }) || n.fresh() {
		n.s.t.Fatalf("%s stopped with %q (serving: %v), want one of %q", n.id, n.stopReason(), n.fresh(), reasons)
	}
	n.crash()
}
