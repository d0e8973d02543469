package cluster

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/internal/format"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestAcknowledgedWritesSurviveARestart(t *testing.T) {
	nodes := newSingleNodeFixture(t)
	ctx := testContext(t)
	d := openDir(t, tempDir(t))
	n := nodes.start(d)
	waitUntilLeading(ctx, t, n)
	if _, err := n.Apply(ctx, &raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Apply(ctx, &raftfsm.DeletePolicy{Name: "none"}); !errors.Is(err, raftfsm.ErrNotFound) {
		t.Fatalf("deleting a missing policy = %v, want ErrNotFound", err)
	}
	mustShutDown(t, n)
	closeDir(t, d)

	n = nodes.start(openDir(t, d.Path))
	defer mustShutDown(t, n)
	waitUntilLeading(ctx, t, n)
	if _, ok := n.Read().Agent("A"); !ok {
		t.Fatal("an acknowledged write is gone")
	}
}

func TestStateIsRestoredFromASnapshot(t *testing.T) {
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
	mustShutDown(t, n)
	if err := os.Mkdir(d.File("raft/snapshots/half.tmp"), 0o700); err != nil {
		t.Fatal(err)
	}
	n = nodes.start(d)
	defer mustShutDown(t, n)
	if _, ok := n.Read().Agent("A"); !ok {
		t.Fatal("the snapshot was not restored at the start")
	}
	if _, err := os.Stat(d.File("raft/snapshots/half.tmp")); !errors.Is(err, os.ErrNotExist) {
		t.Fatalf("the half-written snapshot was not removed (stat: %v)", err)
	}
}

func TestSecondNodeCannotOpenADataDirectoryInUse(t *testing.T) {
	nodes := newSingleNodeFixture(t)
	d := openDir(t, tempDir(t))
	n := nodes.start(d)
	defer mustShutDown(t, n)
	err := nodes.refused(d, nil)
	if err == nil || !strings.Contains(err.Error(), "another sallyport process") {
		t.Fatalf("opening a directory that is in use = %v, want a report of another sallyport process", err)
	}
}

func TestNodeDoesNotStartOnAnEmptyDataDirectoryWithoutBootstrap(t *testing.T) {
	nodes := newSingleNodeFixture(t)
	err := nodes.refused(openDir(t, tempDir(t)), func(c *Config) { c.Bootstrap = false })
	if !errors.Is(err, ErrNoNode) {
		t.Fatalf("Open without bootstrap = %v, want ErrNoNode", err)
	}
	d := openDir(t, tempDir(t))
	if err := d.WriteFile("raft/raft.db", bytes.Repeat([]byte("not a database "), 1000)); err != nil {
		t.Fatal(err)
	}
	err = nodes.refused(d, nil)
	if err == nil || !strings.Contains(err.Error(), "raft.db") || !strings.Contains(err.Error(), "backup") {
		t.Fatalf("Open with a corrupt log = %v, want an error that names raft.db and a backup", err)
	}
}

func TestOpenRefusesATooSmallStalenessBound(t *testing.T) {
	nodes := newSingleNodeFixture(t)
	err := nodes.refused(openDir(t, tempDir(t)), func(c *Config) { c.MaxStaleness = 100 * time.Millisecond })
	if err == nil || !strings.Contains(err.Error(), "max-staleness") {
		t.Fatalf("Open with a staleness bound shorter than an election = %v, want an error that names max-staleness", err)
	}
}

func TestUnknownRaftCommandStopsTheNode(t *testing.T) {
	nodes := newSingleNodeFixture(t)
	ctx := testContext(t)
	n := nodes.start(openDir(t, tempDir(t)))
	defer mustShutDown(t, n)
	waitUntilLeading(ctx, t, n)
	before := n.state.Applied()
	known, err := raftfsm.Encode(&raftfsm.Barrier{Node: "n1"}, raftfsm.RequestID{})
	if err != nil {
		t.Fatal(err)
	}
	known[1] = 0x7f // Changing the high byte of the command type makes the command unknown.
	n.currentRaft().Apply(known, time.Second)
	select {
	case err := <-n.Failed():
		if !errors.Is(err, format.ErrVersion) || !strings.Contains(err.Error(), "this node is stopping") {
			t.Fatalf("the node stopped with %v, want ErrVersion", err)
		}
	case <-ctx.Done():
		t.Fatal("the node keeps running after a command that it does not know")
	}
	if n.state.Applied() != before {
		t.Fatal("the state moved past the unknown command")
	}
}

func TestLeaderTasksRunWhileLeading(t *testing.T) {
	nodes := newSingleNodeFixture(t)
	ctx := testContext(t)
	began, ended := make(chan struct{}), make(chan struct{})
	n := nodes.start(openDir(t, tempDir(t)), LeaderTask{Name: "test", Run: func(ctx context.Context) {
		close(began)
		<-ctx.Done()
		close(ended)
	}})
	select {
	case <-began:
	case <-ctx.Done():
		t.Fatal("the leader task did not start")
	}
	mustShutDown(t, n)
	<-ended
}

func TestSingleNodePassesTheFreshnessCheck(t *testing.T) {
	nodes := newSingleNodeFixture(t)
	ctx := testContext(t)
	n := nodes.start(openDir(t, tempDir(t)))
	defer mustShutDown(t, n)
	for n.fresh.Check() != nil {
		select {
		case <-ctx.Done():
			t.Fatal("the leader of a single-node cluster never became fresh")
		case <-time.After(10 * time.Millisecond):
		}
	}
}

func TestNodeWithAFullDiskAcceptsOnlyWritesThatRemoveAccessOrUpdateNodes(t *testing.T) {
	nodes := newSingleNodeFixture(t)
	ctx := testContext(t)
	n := nodes.start(openDir(t, tempDir(t)))
	defer mustShutDown(t, n)
	waitUntilLeading(ctx, t, n)
	if _, err := n.Apply(ctx, &raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A"}}); err != nil {
		t.Fatal(err)
	}
	free := uint64(1 << 20)
	n.disk = &storage.Disk{Stat: func(string) (uint64, uint64, error) { return free, 1 << 40, nil }}
	put := &raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "B"}}
	for _, c := range []raftfsm.Command{
		put, &raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: "ann", Active: true}}, &raftfsm.PutMembers{Group: "staff", Add: []string{"ann"}},
	} {
		if _, err := n.Apply(ctx, c); !errors.Is(err, ErrDiskFull) {
			t.Errorf("applying %T on a full disk = %v, want ErrDiskFull", c, err)
		}
	}
	for _, c := range []raftfsm.Command{
		&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeAgent, Subject: "A"}}, &raftfsm.DeleteAgent{Name: "A"},
		&raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: "ann"}}, &raftfsm.DeleteSCIMUser{ID: "ann"},
		&raftfsm.PutMembers{Group: "staff", Remove: []string{"ann"}},
		&raftfsm.EndSession{ID: "s"}, &raftfsm.UseOnce{Used: raftfsm.Used{ID: "logout"}}, &raftfsm.DeleteIdentityProvider{Name: "corp"},
		&raftfsm.DeleteUpstream{Name: "crm"},
		&raftfsm.PutNode{Node: raftfsm.Node{ID: "v1"}},
	} {
		if _, err := n.Apply(ctx, c); errors.Is(err, ErrDiskFull) {
			t.Errorf("applying %T on a full disk = %v, want it to be accepted", c, err)
		}
	}
	free = 1 << 39
	if _, err := n.Apply(ctx, put); err != nil {
		t.Fatalf("write after disk space was freed: %v", err)
	}
}

// The Raft log's directory disappears while the node runs. The node must stop with a clear error, instead of panicking in Raft or
// acknowledging writes that will be lost.
func TestUnwritableRaftLogStopsTheNode(t *testing.T) {
	nodes := newSingleNodeFixture(t)
	ctx := testContext(t)
	d := openDir(t, tempDir(t))
	n := nodes.start(d)
	defer mustShutDown(t, n)
	waitUntilLeading(ctx, t, n)
	if err := os.Rename(d.File("raft"), d.File("elsewhere")); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Apply(ctx, &raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "lost"}}); err == nil {
		t.Error("a write was acknowledged although the log's file is gone")
	}
	select {
	case err := <-n.Failed():
		if !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), "check the system log") {
			t.Errorf("the node stopped with %v, want ErrNotExist and advice to check the system log", err)
		}
	case <-ctx.Done():
		t.Fatal("the node keeps running although its log is unwritable")
	}
	if n.Freshness().Check() == nil {
		t.Error("the stopped node still passes the freshness check")
	}
}
