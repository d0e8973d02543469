package process

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// runExpectingStatus runs a command, checks its exit status, and returns its output.
func runExpectingStatus(t testing.TB, status int, args ...string) string {
	t.Helper()
	c := sallyport(t, args...)
	var out bytes.Buffer
	c.Stdout, c.Stderr = &out, &out
	err := c.Run()
	var ended *exec.ExitError
	if err != nil && !errors.As(err, &ended) {
		t.Fatal(err)
	}
	if got := c.ProcessState.ExitCode(); got != status {
		t.Fatalf("%s: exit status %d, want %d:\n%s", strings.Join(args, " "), got, status, &out)
	}
	return out.String()
}

// Any node passes a restore on to the leader, and afterwards every node has the restored state. Edges refuse to make backups.
func TestBackupAndRestoreWorkAcrossACluster(t *testing.T) {
	n := newNode(t, "--id", "n1")
	n.start()
	n.put(agent("Keeper"))
	voter, edge := n.startMember("n2", "voter"), n.startMember("e1", "edge")
	file := filepath.Join(t.TempDir(), "state.tar.gz")
	if text := runExpectingStatus(t, 1, "backup", "save", file, "--data-dir", edge.dir); !strings.Contains(text, "ask a voter") {
		t.Errorf("backup save at an edge printed %s, want advice to ask a voter", text)
	}
	if text := runExpectingStatus(t, 0, "backup", "save", file, "--data-dir", voter.dir); !strings.Contains(text, "of node n2") {
		t.Errorf("backup save at a follower printed %s, want it to name node n2", text)
	}
	n.put(agent("Late"))

	// Nodes that do not lead must forward a restore, because a caller behind a load balancer cannot choose the leader.
	for _, m := range []*node{voter, edge} {
		_, err := m.admin().DryRunRestore(timeoutContext(t), func() (io.ReadCloser, error) { return os.Open(file) }, nil, false)
		if err != nil {
			t.Errorf("a node that does not lead answers %v, want it to forward the restore", err)
		}
	}

	text := runExpectingStatus(t, 0, "backup", "restore", file, "--yes", "--data-dir", edge.dir)
	if !strings.Contains(text, "there are now 1 agents") {
		t.Errorf("restore through an edge printed %s, want a report of 1 agent", text)
	}
	for _, m := range []*node{n, voter, edge} {
		for limit := time.After(patience); ; {
			names := runExpectingStatus(t, 0, "get", "agents", "--data-dir", m.dir)
			if strings.Contains(names, "Keeper") && !strings.Contains(names, "Late") {
				break
			}
			select {
			case <-limit:
				t.Fatalf("timed out waiting for the restored agents; a node still lists %s", names)
			case <-time.After(50 * time.Millisecond):
			}
		}
	}
	n.put(agent("Later"))

	// Another cluster can restore the backup if it has the key of the node that made the backup.
	other := newNode(t, "--id", "o1")
	other.start()
	runExpectingStatus(t, 1, "backup", "restore", file, "--yes", "--data-dir", other.dir)
	runExpectingStatus(t, 0, "backup", "restore", file, "--key", filepath.Join(voter.dir, "node.key"), "--yes", "--data-dir", other.dir)
	if names := runExpectingStatus(t, 0, "get", "agents", "--data-dir", other.dir); !strings.Contains(names, "Keeper") {
		t.Errorf("the other cluster lists the agents %s, want Keeper among them", names)
	}
}

// The test loses all nodes and restores from a backup, twice in a row, as "After losing all nodes" in docs/operate/recover.md describes.
// The node key that was saved from the original cluster must be enough for both restores.
func TestOriginalNodeKeyAlsoRestoresBackupsOfARestoredCluster_Long(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.start()
	n.addUpstream(newServer(t))
	key, archive := filepath.Join(t.TempDir(), "kept.key"), filepath.Join(t.TempDir(), "state.tar.gz")
	if err := os.WriteFile(key, []byte(n.readFile("node.key")), 0o600); err != nil {
		t.Fatal(err)
	}
	voters := []*node{n}
	for range 2 {
		voters[len(voters)-1].mustRun("backup", "save", archive, "--key", key)
		for _, lost := range voters {
			lost.kill()
		}
		n = newNode(t, "--key", key)
		n.start()
		text := n.mustRun("backup", "restore", archive, "--key", key, "--yes")
		if !strings.Contains(text, "join new voters") || !strings.Contains(text, "token issue") || strings.Contains(text, "no new backup") {
			t.Errorf("the restore printed %s, want steps for voters and tokens, and none for another key", text)
		}
		voters = []*node{n, n.startMember("b", "voter"), n.startMember("c", "voter")}
		n.waitForMembers(3, 3)
		calls := voters[2].startCalls(t, n.issueToken("A").Text)
		calls.waitForMoreCalls(t)
		calls.stop()
	}
}
