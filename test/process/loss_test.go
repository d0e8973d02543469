package process

import (
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// withRevokedToken returns a stopped node and a token that it has revoked. The node's two snapshots are both older than the revocation, so
// only the Raft log records it.
func withRevokedToken(t *testing.T) (n *node, token string) {
	t.Helper()
	n = newNode(t)
	n.start()
	n.put(agent("A", "r"))
	issued, archive := n.issueToken("A"), filepath.Join(t.TempDir(), "backup")
	n.mustRun("backup", "save", archive)
	for range 2 { // A restore is the quickest way to make the node take a snapshot.
		n.mustRun("backup", "restore", archive, "--keep-tokens", "--yes")
	}
	n.mustRun("revoke", "token", issued.ID)
	n.stop()
	return n, issued.Text
}

func (n *node) expectTokenRefused(t *testing.T, token string) {
	t.Helper()
	if status, _, err := exchange(n.newTransport(), n.newRequest(t, token, "tools/call", "echo", `{}`)); err != nil ||
		status != http.StatusUnauthorized {
		t.Errorf("call with a revoked token = %d, %v, want 401", status, err)
	}
}

func TestNodeThatLostAFileNeverAcceptsARevokedToken_Long(t *testing.T) {
	t.Parallel()
	whole, token := withRevokedToken(t)
	files := []string{"node.json", "node.key"}
	for _, dir := range []string{"raft", "identity"} {
		err := fs.WalkDir(os.DirFS(whole.dir), dir, func(path string, e fs.DirEntry, err error) error {
			if err == nil && !e.IsDir() {
				files = append(files, path)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, file := range files {
		for how, harm := range map[string]func(testing.TB, string){
			"deleted": remove,
			"emptied": func(t testing.TB, path string) { rewriteFile(t, path, emptied) },
			"truncated": func(t testing.TB, path string) {
				rewriteFile(t, path, func(content []byte) []byte { return truncated([]byte(strings.TrimRight(string(content), "\x00"))) })
			},
		} {
			t.Run(file+" "+how, func(t *testing.T) {
				t.Parallel()
				n := newNode(t)
				copyDir(t, whole.dir, n.dir)
				harm(t, filepath.Join(n.dir, file))
				n.launch()
				select {
				case <-n.ended:
					if status := n.waitForExit(); status != 1 || !strings.Contains(n.lastLine(), n.dir) {
						t.Errorf("exit status %d, want 1 and an error that names the damage:\n%s", status, n.errOut)
					}
				case <-n.watchStderr("serving at"):
					n.waitUntilServing()
					n.expectTokenRefused(t, token)
					n.put(agent("B", "r"))
				}
			})
		}
	}
}

func TestTokenStaysRevokedAfterRecoveryFromALostRaftLog_Long(t *testing.T) {
	t.Parallel()
	n, token := withRevokedToken(t)
	remove(t, filepath.Join(n.dir, "raft", "raft.db"))
	expectRefusal(t, 1, startArgs(n.dir), "raft.db", "backup", "sallyport node mark-rolled-back")
	n.mustRun("node", "mark-rolled-back", "--yes")
	for range 2 {
		n.start()
		n.expectTokenRefused(t, token)
		n.mustRun("get", "agent", "A")
		n.stop()
	}
}
