//go:build faults

package faults

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"
)

const outageAccounts = 100

// The test starts each fault while a refresh is in flight, and counts the accounts that do not work afterwards. No user reconnects.
func TestConnectedAccountsSurviveOutagesAndDiskStalls(t *testing.T) {
	t.Parallel()
	s := settings(t)
	s.Program = steppedProgram(t)
	r, err := NewRefreshRun(s, outageAccounts)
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
	r.hub.as.setLifetime(6 * time.Second) // Access tokens are short-lived, so that every account needs a refresh during every fault.
	if err := r.Form(ctx); err != nil {
		t.Fatalf("form the cluster: %v", err)
	}
	lost := 0
	for _, c := range []struct {
		name    string
		at      Step
		fault   func(*testing.T, pausedAttempt)
		maxLost int
	}{
		{"disks stall before an attempt is committed", StepBegin, func(t *testing.T, v pausedAttempt) { r.stallDisks(t, v, 9*time.Second) }, 0},
		{"disks stall before an attempt is marked", StepBegun, func(t *testing.T, v pausedAttempt) { r.stallDisks(t, v, 7*time.Second) }, 0},
		{"503 with Retry-After", StepMarked, func(_ *testing.T, v pausedAttempt) {
			r.hub.as.setOutage(func(w http.ResponseWriter, req *http.Request) {
				r.hub.recorder.forgetRefused(req.PostFormValue("refresh_token"))
				w.Header().Set("Retry-After", "1")
				w.WriteHeader(http.StatusServiceUnavailable)
			})
			v.release()
			wait(ctx, 6*time.Second)
		}, 0},
		{"bare 503 and a change of leader", StepMarked, func(t *testing.T, v pausedAttempt) {
			r.hub.as.setOutage(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) })
			v.release()
			wait(ctx, 6*time.Second)
			if err := r.placer.transfer(ctx, r.placer.node(v.node)); err != nil {
				t.Error(err)
			}
			// The new leader postpones refreshes at first, because its probes of the token endpoint fail. The outage lasts another 14 s, which is
			// longer than that delay.
			wait(ctx, 14*time.Second)
		}, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			v, err := r.steps.next(ctx, c.at)
			if err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			c.fault(t, v)
			r.hub.as.setOutage(nil)
			ended, before := time.Now(), lost
			if lost, err = r.awaitAllRefreshed(ctx); err != nil {
				t.Fatal(err)
			}
			t.Logf("lost %d of %d accounts; all others were refreshed within %s", lost-before, outageAccounts, tenth(time.Since(ended)))
			if lost-before > c.maxLost {
				failUnlessStalled(t, began, "lost %d accounts, want at most %d", lost-before, c.maxLost)
			}
		})
	}
	r.Verify()
	for _, line := range r.Findings.Lines() {
		t.Error(line)
	}
}

// awaitAllRefreshed waits until every active credential has been refreshed once more. It returns the number of users
// without an active credential.
func (r *RefreshRun) awaitAllRefreshed(ctx context.Context) (lost int, err error) {
	generations := map[string]uint64{}
	err = r.await(ctx, "all accounts to be refreshed", func(ctx context.Context) error {
		list, err := r.watcher.list(ctx, 0)
		if err != nil {
			return err
		}
		lost = r.users
		for _, c := range list {
			if generations[c.ID] == 0 {
				generations[c.ID] = c.Generation
			}
			if c.State != "active" {
				continue
			}
			lost--
			if c.Generation == generations[c.ID] {
				err = fmt.Errorf("%s is still in generation %d: %s", c.ID, c.Generation, c.Problem)
			}
		}
		return err
	})
	return lost, err
}

// stallDisks blocks every fsync of every node for d, and lets the paused refresh attempt continue meanwhile.
func (r *RefreshRun) stallDisks(t *testing.T, v pausedAttempt, d time.Duration) {
	defer v.release()
	for _, n := range r.Nodes {
		restore, err := n.delaySyncs(patience)
		if err != nil {
			t.Skip(err)
		}
		defer restore()
	}
	v.release()
	time.Sleep(d)
	if w, _ := r.steps.traceOf(v.attempt); w.at[StepMarked] != 0 {
		t.Errorf("the attempt was marked on disk during the stall: %s", w.times())
	}
}
