//go:build faults && upgrade

package faults

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/node/config"
)

// unfinishedUpgrade is part of the message with which a cluster refuses a feature that waits for an upgrade.
const unfinishedUpgrade = "to be finished"

// A rolling upgrade works only from the previous release. From older releases, all nodes are stopped first, and then started with the
// current version. Here the last voter starts late.
func TestUpgradeOfAStoppedClusterCanSkipReleases(t *testing.T) {
	t.Parallel()
	for _, dir := range earlierReleases(t) {
		release := strings.TrimPrefix(filepath.Base(dir), "_")
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			upgradeStoppedCluster(t, release)
		})
	}
}

func upgradeStoppedCluster(t *testing.T, release string) {
	ctx, u := formEarlier(t, earlierProgram(t, release))
	kept, revoked := u.freshToken(ctx), u.freshToken(ctx)
	last := u.Nodes[2]
	// Beside a member of such a release, the cluster commits only revocations and changes of its members.
	blocksWrites := slices.Contains([]string{"0.1.0", "0.2.0", "0.3.0"}, release)

	u.must(last.end(syscall.SIGTERM))
	if blocksWrites {
		u.refusesToStart(ctx, last, "runs a release before 0.4.0")
	} else {
		u.refusesToStart(ctx, last, "runs "+release)
	}

	u.upgradeAllButLast(ctx)
	u.awaitCalls(ctx, kept, "done", 0, 1)
	u.agents.retire(revoked.id, time.Duration(1<<62))
	u.command(ctx, u.today, "", "revoke", "token", revoked.id, "--reason", "faults")
	u.awaitCalls(ctx, revoked, "refused", 0, 1)
	if blocksWrites {
		u.awaitRefusal(ctx, u.writeAgent, "node "+last.ID+" runs version")
	} else {
		u.must(u.await(ctx, "a write to be accepted without the last voter", u.writeAgent))
	}
	u.awaitRefusal(ctx, u.writeNewerRule, unfinishedUpgrade)

	u.must(last.replace(u.today))
	u.must(u.await(ctx, "the newer rule to be accepted", u.writeNewerRule))
	u.must(u.awaitRecovery(ctx))
	u.awaitWayBack(ctx, "")
	u.awaitCalls(ctx, kept, "done", 0, 1, 2)
	u.awaitCalls(ctx, revoked, "refused", 2)
	u.freshToken(ctx) // This checks that the upgraded cluster can issue a token that every node accepts.
}

// The missing voter comes back with its old program. The cluster must report it, and finish the upgrade once it is removed.
func TestUpgradeOfAStoppedClusterFinishesWhenTheOldVoterIsRemoved(t *testing.T) {
	t.Parallel()
	ctx, u := formEarlier(t, earlierProgram(t, "0.7.0"))
	before, old := u.freshToken(ctx), u.Nodes[2]
	u.upgradeAllButLast(ctx)
	u.must(u.await(ctx, "a write to be accepted without the last voter", u.writeAgent))

	u.must(old.start())
	u.must(u.await(ctx, "a warning about the old voter", func(ctx context.Context) error {
		answer, err := u.Ask(ctx, 0, http.MethodGet, "/v1/health", nil, nil)
		if err == nil && !strings.Contains(string(answer.Body), "voter "+old.ID+" runs 0.7.0") {
			return fmt.Errorf("the health is %s", answer.Body)
		}
		return err
	}))
	u.awaitCalls(ctx, before, "done", 0, 1, 2)
	u.awaitRefusal(ctx, u.writeNewerRule, unfinishedUpgrade)

	u.must(old.end(syscall.SIGTERM))
	_, err := u.setUp(ctx, "node", "remove", old.ID)
	u.must(err)
	u.must(u.await(ctx, "the newer rule to be accepted", u.writeNewerRule))
	u.awaitWayBack(ctx, "")
	u.awaitCalls(ctx, before, "done", 0, 1)
}

// A stopped cluster is started with the current binary, with compatible-with set to the previous release. The previous release must then
// be able to run on its data. Once the cluster has run without that setting, the previous release must refuse the data.
func TestUpgradeOfAStoppedClusterCanStayCompatibleWithThePreviousRelease(t *testing.T) {
	t.Parallel()
	ctx, u := formEarlier(t, earlierProgram(t, "0.4.0"))
	before := u.freshToken(ctx)
	u.Cluster.program = u.today
	restartAll := func(program, wantWayBack string, env ...string) {
		u.stopAll()
		for _, n := range u.Nodes {
			n.env = env
			u.must(n.replace(program))
		}
		u.must(u.awaitRecovery(ctx))
		u.awaitWayBack(ctx, wantWayBack)
		u.awaitCalls(ctx, before, "done", 0)
	}
	restartAll(u.today, config.PreviousRelease, holdSetting)
	restartAll(releasedProgram(), "")
	restartAll(u.today, "")

	first := u.Nodes[0]
	u.must(first.end(syscall.SIGTERM))
	out, err := u.runUntilExit(ctx, first, releasedProgram(), first.args("start"))
	if err == nil || !strings.Contains(out, "written by a later version") {
		t.Errorf("after the upgrade, the previous release ended with %v and %q, want a refusal of the data", err, out)
	}
}

// earlierReleases returns the directories of the releases before the last. It skips the test if they were not built.
func earlierReleases(t *testing.T) []string {
	dirs := strings.Fields(os.Getenv("EARLIER"))
	if len(dirs) == 0 {
		t.Skip("only make test-old-releases builds the releases before the last")
	}
	return dirs
}

func earlierProgram(t *testing.T, release string) string {
	for _, dir := range earlierReleases(t) {
		if filepath.Base(dir) == "_"+release {
			return filepath.Join(dir, "sallyport")
		}
	}
	t.Fatalf("EARLIER lacks the release %s", release)
	return ""
}

func releasedProgram() string { return filepath.Join(os.Getenv("RELEASED"), "sallyport") }

// newEarlier prepares three voters and the given number of edges of an earlier release, and starts none.
func newEarlier(t *testing.T, program string, edges int) (context.Context, *upgrade) {
	s := settings(t)
	current := s.Program
	s.Program = program
	s.Voters, s.Edges = 3, edges
	r, err := NewRun(s)
	if err != nil {
		t.Fatal(err)
	}
	u := &upgrade{scenario: &scenario{Run: r, t: t}, today: current}
	t.Cleanup(func() {
		u.must(r.Close())
		for _, line := range r.Findings.Lines() {
			t.Error(line)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	return ctx, u
}

// formEarlier starts three voters of an earlier release.
func formEarlier(t *testing.T, program string) (context.Context, *upgrade) {
	ctx, u := newEarlier(t, program, 0)
	u.must(u.Form(ctx))
	return ctx, u
}

func (u *upgrade) stopAll() {
	u.t.Helper()
	for _, n := range u.Nodes {
		u.must(n.end(syscall.SIGTERM))
	}
}

// upgradeAllButLast stops the three voters, and starts the first two with the current version.
func (u *upgrade) upgradeAllButLast(ctx context.Context) {
	u.t.Helper()
	u.stopAll()
	u.Cluster.program = u.today
	u.must(u.Nodes[0].replace(u.today))
	u.must(u.Nodes[1].replace(u.today))
	u.leader(ctx)
}

func (u *upgrade) writeAgent(ctx context.Context) error {
	return u.Cluster.put(ctx, "agents", "Agent", "after", object{})
}

// writeNewerRule writes a rule with the field after, which came with 0.8.0.
func (u *upgrade) writeNewerRule(ctx context.Context) error {
	after := object{"tools": []string{upstreamName + "/read"}, "within": "1h"}
	rule := object{"everyone": true, "tools": []string{upstreamName + "/send"}, "after": after}
	return u.Cluster.put(ctx, "policies", "Policy", "newer", object{"deny": []object{rule}})
}

// awaitRefusal waits until a write is refused for the given reason. The write must never be accepted.
func (u *upgrade) awaitRefusal(ctx context.Context, write func(context.Context) error, reason string) {
	u.t.Helper()
	u.must(u.await(ctx, "a write to be refused with "+reason, func(ctx context.Context) error {
		err := write(ctx)
		if err == nil {
			u.t.Fatalf("a write was accepted, want a refusal with %q", reason)
		}
		if strings.Contains(err.Error(), reason) {
			u.Say("refused: %v", err)
			return nil
		}
		return err
	}))
}

// awaitCalls waits until a call with the token has the wanted outcome at each of the nodes.
func (u *upgrade) awaitCalls(ctx context.Context, t token, want string, nodes ...int) {
	u.t.Helper()
	for _, node := range nodes {
		u.must(u.await(ctx, "a call at "+u.Nodes[node].ID+" to be "+want, func(context.Context) error {
			if got := u.agents.call(node, t); got != want {
				return errors.New("the caller is told: " + got)
			}
			return nil
		}))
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
