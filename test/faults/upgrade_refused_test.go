//go:build faults && upgrade

package faults

import (
	"context"
	"crypto/sha256"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// The previous release is held at the one before it. Neither a voter nor an edge may start with the current version, until the operator
// has followed the advice to finish that upgrade.
func TestUpgradeIsRefusedWhileThePreviousUpgradeIsHeld(t *testing.T) {
	t.Parallel()
	ctx, u := newEarlier(t, releasedProgram(), 1)
	held := u.Nodes[0]
	held.env = []string{"SALLYPORT_COMPATIBLE_WITH=0.7.0"}
	u.must(u.Form(ctx))
	for _, n := range u.Nodes[2:] {
		u.must(n.end(syscall.SIGTERM))
		u.refusesToStart(ctx, n, "voter "+held.ID+" runs 0.7.0 or is held at it")
		u.must(n.start())
	}
	u.must(u.awaitRecovery(ctx))

	held.env = nil
	u.replace(ctx, 0, releasedProgram())
	u.replace(ctx, 2, u.today)
	u.freshToken(ctx)
}

// A new node of the current version is admitted to an old cluster, but does not start. The cluster's own release can take its place.
func TestUpgradeByJoiningAnOldClusterIsRefused(t *testing.T) {
	t.Parallel()
	ctx, u := newEarlier(t, earlierProgram(t, "0.7.0"), 1)
	all, edge := u.Nodes, u.Nodes[u.Voters]
	u.Nodes = all[:u.Voters]
	u.must(u.Form(ctx))
	u.Nodes = all
	edge.web = all[0].web

	token, err := u.setUp(ctx, "node", "token", "create", "--role", "edge", "--region", edge.Region)
	u.must(err)
	out, err := u.runUntilExit(ctx, edge, u.today, edge.args("join", "--token", strings.TrimSpace(token.stdout), all[0].reachedAt()))
	if err == nil || !strings.Contains(out, "runs 0.7.0") || !strings.Contains(out, "node remove "+edge.ID) {
		t.Fatalf("the join ended with %v and %q, want a refusal that names the release and the way out", err, out)
	}

	edge.first = edge.args("start")
	u.must(edge.start())
	u.must(u.awaitRecovery(ctx))
	u.freshToken(ctx)
}

// refusesToStart checks that the current version refuses to start on a stopped member, for the given reason, and that it leaves the
// member's data unchanged.
func (u *upgrade) refusesToStart(ctx context.Context, n *Node, reason string) {
	u.t.Helper()
	before := u.digests(n.place().Dir)
	out, err := u.runUntilExit(ctx, n, u.today, n.args("start"))
	const remedy = "finish the upgrade under 0.8.0 first, or stop every node and then upgrade them all\n"
	if err == nil || !strings.Contains(out, reason) || !strings.Contains(out, remedy) {
		u.t.Errorf("the start ended with %v and %q, want a refusal with %q and %q", err, out, reason, remedy)
	}
	if after := u.digests(n.place().Dir); !maps.Equal(before, after) {
		maps.DeleteFunc(after, func(path string, digest [32]byte) bool { return before[path] == digest })
		u.t.Errorf("the refused start changed the data directory: %x", after)
	}
}

// runUntilExit runs a program in the place of a stopped node, and returns the output once the process has exited.
func (u *upgrade) runUntilExit(ctx context.Context, n *Node, program string, args []string) (string, error) {
	u.t.Helper()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	var out testnode.Output
	cmd.Stdout = &out
	cmd.Stderr = &out
	cmd.Env = testnode.Environ()
	u.must(u.Network.Start(n.node, cmd))
	err := cmd.Wait()
	return out.String(), err
}

// digests returns the SHA-256 of each regular file below dir.
func (u *upgrade) digests(dir string) map[string][32]byte {
	digests := map[string][32]byte{}
	u.must(filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		data, err := os.ReadFile(path)
		digests[path] = sha256.Sum256(data)
		return err
	}))
	return digests
}
