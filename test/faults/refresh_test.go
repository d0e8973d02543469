//go:build faults

package faults

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// At every step of a token refresh, the test injects faults, and also edits the upstream and undoes the edit. No refresh token may be sent
// twice, and an account may be lost only if an injected fault explains the loss.
func TestRefreshTokensAreSentOnceUnderFaults(t *testing.T) {
	s := settings(t)
	s.Program = steppedProgram(t)
	t.Logf("seed %d", s.Seed)
	users := int(number(t, "FAULTS_USERS", 500))
	r, err := NewRefreshRun(s, users)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := r.Close(); err != nil {
			t.Error(err)
		}
	}()
	ctx, cancel := context.WithTimeout(t.Context(), s.Length+20*time.Minute)
	defer cancel()
	if err := r.Form(ctx); err != nil {
		t.Fatalf("form the cluster: %v", err)
	}
	if err := r.Do(ctx); err != nil {
		t.Errorf("the cluster did not recover after the faults: %v", err)
	}
	cancel()
	r.Verify()
	t.Log("\n" + r.Summary())
	if lines := r.Findings.Lines(); len(lines) > 0 {
		t.Errorf("repeat it with FAULTS_SEED=%d; logs are in %s:\n%s", s.Seed, s.Dir, strings.Join(lines, "\n"))
	}
	r.requireCoverage(t)
}

// requireCoverage checks that the run had enough faults and refreshes to be meaningful.
func (r *RefreshRun) requireCoverage(t *testing.T) {
	t.Helper()
	if active, _, _ := r.watcher.shares(); active.least < 90 {
		failUnlessStalled(t, r.clock.began, "only %.1f%% of the credentials were active at some time, want 90%%", active.least)
	}
	if err := r.checkCoverage(); err != nil {
		t.Error(err)
	}
}

// steppedProgram returns the binary that was built to report the steps of its refresh attempts.
func steppedProgram(t *testing.T) string {
	t.Helper()
	program, err := filepath.Abs(cmp.Or(os.Getenv("SALLYPORT_STEPPED_PROGRAM"), "../../bin/sallyport-faults"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(program); err != nil {
		t.Fatalf("%v: run make test-faults, which builds it", err)
	}
	return program
}

// A node has stored a token response, and is partitioned until the other nodes abandon the refresh. When it delivers the response late, the
// credential must work again although the user has not reconnected.
func TestCredentialWorksAgainWhenAPartitionedNodeDeliversItsRefreshResultLate(t *testing.T) {
	t.Parallel()
	s := settings(t)
	s.Program = steppedProgram(t)
	r, err := NewRefreshRun(s, 10)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := r.Close(); err != nil {
			t.Error(err)
		}
	}()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	if err := r.Form(ctx); err != nil {
		t.Fatalf("form the cluster: %v", err)
	}
	r.watcher.onLost = func(user string) { t.Logf("%s is not told to connect anew", user) }
	if !slices.Contains(r.kinds(), Leader) {
		t.Skip("nodes cannot be cut off here")
	}
	looking, stop := context.WithCancel(ctx)
	var busy sync.WaitGroup
	busy.Go(func() { r.watcher.run(looking) })
	// The cluster abandons a refresh whose node reports no result for this long. The value is copied from package refresh.
	const deadline = time.Minute
	r.placer.calm = func() bool { return true }
	_, err = r.placer.injectFault(ctx, Placed{Place: AtKept, Kind: Leader, For: deadline + 20*time.Second})
	stop()
	busy.Wait()
	if err != nil {
		t.Fatal(err)
	}
	if err := r.awaitSettled(ctx); err != nil {
		t.Error(err)
	}
	cancel()
	r.Verify()
	losses, fault := r.watcher.losses(), r.placer.faults()[0]
	// The cluster must have abandoned the refresh that the partition was aimed at. r.Verify has already checked any other losses.
	given := func(l lostCredential) bool {
		return l.credential.attempt() == fault.attempt && strings.HasSuffix(l.credential.Problem, givenUp)
	}
	if !slices.ContainsFunc(losses, given) {
		t.Errorf("attempt %s was not abandoned; the losses are %+v", fault.attempt, losses)
	}
	if n := r.hub.recorder.timesPresented(fault.next); n != 1 {
		t.Errorf("the late attempt's refresh token was used %d times, want once", n)
	}
	if n := r.people.connections(); n != r.users {
		t.Errorf("%d connections for %d users, want one each", n, r.users)
	}
	for _, line := range r.Findings.Lines() {
		t.Error(line)
	}
}
