//go:build faults && upgrade

package faults

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
	"github.com/sallyport-gateway/sallyport/node/config"
)

// A rolling upgrade works only from the previous release. From older releases, all nodes are stopped first, and then
// started with the current version.
func TestUpgradeOfAStoppedClusterCanSkipReleases(t *testing.T) {
	t.Parallel()
	forEachRelease(t, "EARLIER", upgradeStoppedCluster)
}

// requireOldReleases returns the directories of old releases that an environment variable lists. It skips the test if there are none.
func requireOldReleases(t *testing.T, variable string) []string {
	dirs := strings.Fields(os.Getenv(variable))
	if len(dirs) == 0 {
		t.Skip("only make test-old-releases builds the releases before the last")
	}
	return dirs
}

// forEachRelease runs a test with the program in each of the directories that an environment variable lists.
func forEachRelease(t *testing.T, variable string, test func(t *testing.T, program string)) {
	for _, dir := range requireOldReleases(t, variable) {
		t.Run(filepath.Base(dir), func(t *testing.T) { test(t, filepath.Join(dir, "sallyport")) })
	}
}

// formEarlier starts three voters of an earlier release.
func formEarlier(t *testing.T, earlier string) (context.Context, *upgrade) {
	s := settings(t)
	current := s.Program
	s.Program = earlier
	s.Voters, s.Edges = 3, 0
	r, err := NewRun(s)
	if err != nil {
		t.Fatal(err)
	}
	u := &upgrade{scenario: &scenario{Run: r, t: t}, today: current}
	t.Cleanup(func() { u.must(r.Close()) })
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	u.must(u.Form(ctx))
	return ctx, u
}

// A stopped cluster of 0.4.0 or later is started with the current binary, with compatible-with set to the previous release. The previous
// release must then be able to run on its data. Once the cluster has run without that setting, the previous release must refuse the data.
func TestUpgradeOfAStoppedClusterCanStayCompatibleWithThePreviousRelease(t *testing.T) {
	t.Parallel()
	forEachRelease(t, "COMPATIBLE", upgradeByWayOfThePreviousRelease)
}

func upgradeByWayOfThePreviousRelease(t *testing.T, earlier string) {
	ctx, u := formEarlier(t, earlier)
	released, before := filepath.Join(os.Getenv("RELEASED"), "sallyport"), u.freshToken(ctx)
	u.Cluster.program = u.today
	restartAll := func(program, wantWayBack string, env ...string) {
		for _, n := range u.Nodes {
			u.must(n.end(syscall.SIGTERM))
		}
		for _, n := range u.Nodes {
			n.env = env
			u.must(n.replace(program))
		}
		u.must(u.awaitRecovery(ctx))
		u.awaitWayBack(ctx, wantWayBack)
		if got := u.agents.call(0, before); got != "done" {
			t.Errorf("a call at %s with a token of the earlier release: %s, want done", program, got)
		}
	}
	restartAll(u.today, config.PreviousRelease, holdSetting)
	restartAll(released, "")
	restartAll(u.today, "")

	u.must(u.Nodes[0].end(syscall.SIGTERM))
	if out, err := u.runUntilExit(ctx, u.Nodes[0], released); err == nil || !strings.Contains(out, "written by a later version") {
		t.Errorf("after the upgrade, the previous release ended with %v and %q, want a refusal of the data", err, out)
	}
}

// awaitWayBack waits until the first node's status names the given release as the one to which the cluster can be rolled back. An empty
// string means that the status must name none.
func (u *upgrade) awaitWayBack(ctx context.Context, release string) {
	u.t.Helper()
	u.must(u.await(ctx, "the cluster's level to rise", func(ctx context.Context) error {
		var status struct {
			PendingUpgrade struct{ CompatibleWith string }
		}
		answer, err := u.Ask(ctx, 0, http.MethodGet, "/v1/status", nil, nil)
		if err == nil {
			err = answer.decode(&status)
		}
		if got := status.PendingUpgrade.CompatibleWith; err == nil && got != release {
			return fmt.Errorf("the cluster can go back to %q, want %q", got, release)
		}
		return err
	}))
}

func upgradeStoppedCluster(t *testing.T, earlier string) {
	ctx, u := formEarlier(t, earlier)
	current := u.today
	before := u.freshToken(ctx)

	u.must(u.Nodes[2].end(syscall.SIGTERM))
	u.refusesToStart(ctx, u.Nodes[2])

	for _, n := range u.Nodes {
		u.must(n.end(syscall.SIGTERM))
	}
	u.Cluster.program = current
	u.must(u.Nodes[0].replace(current))
	u.must(u.Nodes[1].replace(current))
	write := func(ctx context.Context) error { return u.Cluster.put(ctx, "agents", "Agent", "after", object{}) }
	u.must(u.await(ctx, "a write to be refused because of the last node", func(ctx context.Context) error {
		err := write(ctx)
		if err == nil {
			t.Fatal("a write was accepted although the last node is recorded with the earlier release")
		} else if strings.Contains(err.Error(), "node "+u.Nodes[2].ID+" runs version") {
			return nil
		}
		return err
	}))
	u.must(u.Nodes[2].replace(current))
	u.must(u.await(ctx, "a write to be accepted", write))
	u.must(u.awaitRecovery(ctx))
	for node, n := range u.Nodes {
		if err := u.get(ctx, node, "/v1/agents/after"+linearizable, &struct{}{}); err != nil {
			t.Errorf("read the new agent at %s: %v", n.ID, err)
		}
		if got := u.agents.call(node, before); got != "done" {
			t.Errorf("a call at %s with a token of the earlier release: %s, want done", n.ID, got)
		}
	}
	u.freshToken(ctx) // This checks that the upgraded cluster can issue a token that every node accepts.
	for _, line := range u.Findings.Lines() {
		t.Error(line)
	}
}

// refusesToStart checks that the current version refuses to start on a node whose peers still run a release that is too old, and that it
// leaves the node's data unchanged.
func (u *upgrade) refusesToStart(ctx context.Context, n *Node) {
	u.t.Helper()
	before := u.digests(n.place().Dir)
	out, err := u.runUntilExit(ctx, n, u.today)
	if err == nil || !strings.Contains(out, "older than 0.4.0") || !strings.Contains(out, "stop all nodes") {
		u.t.Errorf("the start ended with %v and %q, want a refusal that names the way out", err, out)
	}
	if after := u.digests(n.place().Dir); !maps.Equal(before, after) {
		maps.DeleteFunc(after, func(path string, digest [32]byte) bool { return before[path] == digest })
		u.t.Errorf("the refused start changed the data directory: %x", after)
	}
}

// runUntilExit runs `node start` with the given binary on a stopped node's data, and returns the output once the process has exited.
func (u *upgrade) runUntilExit(ctx context.Context, n *Node, program string) (string, error) {
	u.t.Helper()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, n.args("start")...)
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
