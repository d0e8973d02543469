package cluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestInterruptedBootstrapIsRetried(t *testing.T) {
	nodes := newSingleNodeFixture(t)
	d := openDir(t, tempDir(t))
	if err := os.MkdirAll(d.File("raft"), 0o700); err != nil {
		t.Fatal(err)
	}
	s, err := storage.OpenLog(storage.LogPath(d.Path), nil)
	if err != nil {
		t.Fatal(err)
	}
	// Simulate a bootstrap that crashed after Raft stored the term but before it stored the first entry.
	if err := s.SetUint64([]byte("CurrentTerm"), 1); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	n := nodes.start(d)
	defer mustShutDown(t, n)
	if err := n.WaitEstablished(testContext(t)); err != nil {
		t.Fatal(err)
	}
}

// A node that is always started with --bootstrap must not create a new, empty cluster if its Raft log file has been deleted.
func TestBootstrapRefusesAMembersDataDirectoryWithoutItsRaftLog(t *testing.T) {
	nodes := newSingleNodeFixture(t)
	d := openDir(t, tempDir(t))
	n := nodes.start(d)
	ctx := testContext(t)
	if err := n.WaitEstablished(ctx); err != nil {
		t.Fatal(err)
	}
	if err := n.Form(ctx); err != nil {
		t.Fatal(err)
	}
	c, _ := n.Read().Cluster()
	if err := d.Joined(c.ID); err != nil {
		t.Fatal(err)
	}
	mustShutDown(t, n)
	closeDir(t, d)
	if err := os.Remove(storage.LogPath(d.Path)); err != nil {
		t.Fatal(err)
	}
	d = openDir(t, d.Path)
	if d.Cluster != c.ID {
		t.Fatalf("the data directory names cluster %q, want %q", d.Cluster, c.ID)
	}
	err := nodes.refused(d, nil)
	if err == nil || !strings.Contains(err.Error(), storage.LogPath(d.Path)) || !strings.Contains(err.Error(), "backup") {
		t.Fatalf("bootstrap over a lost log = %v, want an error that names the log and a backup", err)
	}
	if err := d.Joined("c2"); err == nil || !strings.Contains(err.Error(), c.ID) {
		t.Fatalf("joining another cluster = %v, want an error that names the current cluster", err)
	}
}

func TestCorruptSnapshotIsDetected(t *testing.T) {
	nodes := newSingleNodeFixture(t)
	ctx := testContext(t)
	d := openDir(t, tempDir(t))
	n := nodes.start(d)
	waitUntilLeading(ctx, t, n)
	if _, err := n.Apply(ctx, &raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A"}}); err != nil {
		t.Fatal(err)
	}
	if err := n.currentRaft().Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	// Delete the first Raft log entry. Otherwise the node could replay the whole log and would not need the snapshot that the test corrupts.
	if err := n.runner.store.DeleteRange(1, 1); err != nil {
		t.Fatal(err)
	}
	mustShutDown(t, n)
	states, err := filepath.Glob(d.File("raft/snapshots/*/state.bin"))
	if err != nil || len(states) != 1 {
		t.Fatalf("found %d snapshots (err %v), want 1", len(states), err)
	}
	content, err := os.ReadFile(states[0])
	if err != nil {
		t.Fatal(err)
	}
	content[len(content)/2] ^= 1
	if err := os.WriteFile(states[0], content, 0o600); err != nil {
		t.Fatal(err)
	}
	err = nodes.refused(d, nil)
	if err == nil || !strings.Contains(err.Error(), d.Path) || !strings.Contains(err.Error(), "backup") {
		t.Fatalf("Open with a corrupt snapshot = %v, want an error that names the directory and a backup", err)
	}
}
