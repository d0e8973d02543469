package refresh

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

var lost = &Failure{Reason: "the connection broke"}

func loses(context.Context, string) *Failure { return lost }

func TestRefreshResponseDeterminesTheCredentialsState(t *testing.T) {
	grace := raftfsm.Reuse{Rule: raftfsm.ReuseGrace, Window: 30 * time.Second}
	for name, c := range map[string]struct {
		reuse     raftfsm.Reuse
		set       func(*world)
		state     raftfsm.CredentialState
		gen       uint64
		presented int           // how often the first refresh token is sent
		wait      time.Duration // the minimum delay until the next attempt
	}{
		"new tokens": {
			set: func(*world) {}, state: raftfsm.CredentialActive, gen: 2, presented: 1, wait: 40 * time.Minute,
		},
		"nothing was sent": {
			set: fails(Failure{NotSent: true}), state: raftfsm.CredentialActive, gen: 1, presented: 1, wait: time.Second,
		},
		"refused before consumption": {
			set: fails(Failure{Verdict: provider.RefusedEarly}), state: raftfsm.CredentialActive, gen: 1, presented: 1, wait: time.Second,
		},
		"the server names a time": {
			set: fails(Failure{Verdict: provider.RefusedEarly, RetryAfter: 2 * time.Minute}), state: raftfsm.CredentialActive, gen: 1, presented: 1,
			wait: 2 * time.Minute,
		},
		"the server names a day": {
			set: fails(Failure{Verdict: provider.RefusedEarly, RetryAfter: 24 * time.Hour}), state: raftfsm.CredentialActive, gen: 1, presented: 1,
			wait: 24 * time.Hour,
		},
		"not the server's client": {
			set: fails(Failure{Verdict: provider.InvalidClient}), state: raftfsm.CredentialActive, gen: 1, presented: 1, wait: time.Second,
		},
		"the token is dead": {set: fails(Failure{Verdict: provider.InvalidToken}), state: raftfsm.CredentialEnded, gen: 2, presented: 1},
		"no answer, strict": {
			set: func(w *world) { w.server.after = loses }, state: raftfsm.CredentialUncertain, gen: 1, presented: 1,
		},
		"a panic after the token was sent": {
			set:   func(w *world) { w.server.after = func(context.Context, string) *Failure { panic("injected") } },
			state: raftfsm.CredentialUncertain, gen: 1, presented: 1,
		},
		"no answer, within the grace": {
			reuse: grace, set: losesFirst(0), state: raftfsm.CredentialActive, gen: 2, presented: 2, wait: 40 * time.Minute,
		},
		"no answer twice, within the grace": {
			reuse: grace, set: func(w *world) { w.server.after = loses }, state: raftfsm.CredentialUncertain, gen: 1, presented: 2,
		},
		"no answer for long, after grace": {
			reuse: grace, set: losesFirst(16 * time.Second), state: raftfsm.CredentialUncertain, gen: 1, presented: 1,
		},
		"slow to begin again, after grace": {
			reuse: raftfsm.Reuse{Rule: raftfsm.ReuseGrace, Window: 4 * time.Second}, set: slowAgain, state: raftfsm.CredentialUncertain, gen: 1,
			presented: 1,
		},
		"no leader any more, within a grace": {
			reuse: grace, set: func(w *world) { w.follows = true; losesFirst(0)(w) }, state: raftfsm.CredentialUncertain, gen: 1, presented: 1,
		},
		"no answer, overlapping": {
			reuse: raftfsm.Reuse{Rule: raftfsm.ReuseOverlapping}, set: losesFirst(0), state: raftfsm.CredentialActive, gen: 1, presented: 1,
			wait: time.Second,
		},
		"no answer, non-rotating": {
			reuse: raftfsm.Reuse{Rule: raftfsm.ReuseNonRotating}, set: losesFirst(0), state: raftfsm.CredentialActive, gen: 1, presented: 1,
			wait: time.Second,
		},
		"the cluster was recovered since": {set: recoveredAt(1 << 50), state: raftfsm.CredentialUncertain, gen: 1},
		"recovered, non-rotating": {
			reuse: raftfsm.Reuse{Rule: raftfsm.ReuseNonRotating}, set: recoveredAt(1 << 50), state: raftfsm.CredentialActive, gen: 2, presented: 1,
			wait: 40 * time.Minute,
		},
		"recovered before it was connected": {
			set: recoveredAt(1), state: raftfsm.CredentialActive, gen: 2, presented: 1, wait: 40 * time.Minute,
		},
		"tokens that cannot be sealed": {
			set: func(w *world) { w.sealer.fails = errors.New("no key") }, state: raftfsm.CredentialUncertain, gen: 1, presented: 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.server.profile.Reuse = c.reuse
				c.set(w)
				w.attempt(w.process("one", nil))
				left := w.checkSettled(c.state, c.gen)
				want := map[string]int{"rt-1": c.presented}
				if c.presented == 0 {
					clear(want)
				}
				w.checkPresented(want)
				wait := time.Duration(0)
				if left.RefreshTime > 0 {
					wait = time.Until(time.UnixMilli(left.RefreshTime))
				}
				if wait < c.wait || (c.wait == 0 && wait != 0) || wait > c.wait*3/2+time.Second {
					t.Errorf("the next attempt is after %s, want %s or a little more", wait, c.wait)
				}
			})
		})
	}
}

// recoveredAt returns a setup function that records a disaster recovery of the cluster, from a Raft log that ended at the given index.
func recoveredAt(index uint64) func(*world) {
	return func(w *world) { w.must(&raftfsm.Barrier{Node: "a", Recovered: index}) }
}

func fails(f Failure) func(*world) {
	return func(w *world) { w.server.before = func(context.Context, string) *Failure { return &f } }
}

// losesFirst returns a setup function that makes the server's first response get lost after a delay.
func losesFirst(after time.Duration) func(*world) {
	return func(w *world) {
		first := true
		w.server.after = func(context.Context, string) *Failure {
			if !first {
				return nil
			}
			first = false
			time.Sleep(after)
			return lost
		}
	}
}

// slowAgain makes the first refresh response get lost. It then delays the retry by three seconds, which is over half of the period in which
// the server accepts the same refresh token again.
func slowAgain(w *world) {
	losesFirst(0)(w)
	w.onApply = func(_ context.Context, c raftfsm.Command) (error, bool) {
		if b, ok := c.(*raftfsm.BeginRefresh); ok && b.Again {
			time.Sleep(3 * time.Second)
		}
		return nil, false
	}
}

// Some servers omit the refresh token from a response to mean that the old one stays valid.
func TestProviderProfileDecidesWhetherARefreshTokenIsKeptIfNoNewOneIsIssued(t *testing.T) {
	for _, keeps := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			w.server.profile.KeepsOldRefreshToken, w.server.keeps = keeps, true
			before := w.credential().RefreshHash
			w.attempt(w.process("one", nil))
			c := w.checkSettled(raftfsm.CredentialActive, 2)
			if (keeps && string(c.RefreshHash) != string(before)) || (!keeps && (len(c.RefreshHash) != 0 || c.RefreshTime != 0)) {
				t.Errorf("want old token kept = %v, but the credential has refresh hash %x and refresh time %d", keeps, c.RefreshHash, c.RefreshTime)
			}
			if c.Scope != "read" {
				t.Errorf("scope = %q, want it unchanged", c.Scope)
			}
		})
	}
}

func TestRefreshTokenIsNotSentIfCommittingBeginRefreshFailsOrIsSlow(t *testing.T) {
	for name, c := range map[string]struct {
		apply    func(context.Context, *world, raftfsm.Command) error
		failures uint32
	}{
		"not the leader":          {func(context.Context, *world, raftfsm.Command) error { return cluster.ErrNotLeader }, 0},
		"lost":                    {func(context.Context, *world, raftfsm.Command) error { return errUnknown }, 0},
		"committed, nobody knows": {func(_ context.Context, w *world, c raftfsm.Command) error { _ = w.commit(c); return errUnknown }, 1},
		"stuck on a stalled disk": {func(ctx context.Context, w *world, c raftfsm.Command) error {
			committed := make(chan error, 1)
			time.AfterFunc(9*time.Second, func() { committed <- w.commit(c) })
			select {
			case err := <-committed:
				return err
			case <-ctx.Done():
				// As with Raft, a caller that gives up does not learn the result, and the command may still be committed.
				return errUnknown
			}
		}, 1},
		"committed after too long": {func(_ context.Context, w *world, c raftfsm.Command) error {
			time.Sleep(6 * time.Second)
			return w.commit(c)
		}, 1},
		"another attempt is there": {func(_ context.Context, w *world, c raftfsm.Command) error {
			other := *c.(*raftfsm.BeginRefresh)
			other.Attempt = strings.Repeat("0", 32)
			return errors.Join(
				w.commit(&other), w.commit(c),
				w.commit(&raftfsm.CompleteRefresh{Credential: credentialID, Attempt: other.Attempt, Outcome: raftfsm.RefreshKept}),
			)
		}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.onApply = func(ctx context.Context, command raftfsm.Command) (error, bool) {
					return c.apply(ctx, w, command), true
				}
				w.attempt(w.process("one", nil))
				time.Sleep(time.Minute)
				if got := w.checkSettled(raftfsm.CredentialActive, 1).Failures; got != c.failures {
					t.Errorf("%d failures, want %d", got, c.failures)
				}
				w.checkPresented(map[string]int{})
			})
		})
	}
}

func TestRefreshTokenIsNotSentIfRecordingTheAttemptOnDiskFailsOrIsSlow(t *testing.T) {
	for name, at := range map[string]func(*world, Step){
		"the outbox does not take it": func(w *world, s Step) {
			if s == StepBegun {
				_ = w.box.Close()
			}
		},
		"the disk is slow": func(_ *world, s Step) {
			if s == StepMarked {
				time.Sleep(6 * time.Second)
			}
		},
		"the node hangs after it began": func(_ *world, s Step) {
			if s == StepBegun {
				time.Sleep(6 * time.Second)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.attempt(w.process("one", func(s Step, _ string) { at(w, s) }))
				w.checkSettled(raftfsm.CredentialActive, 1)
				w.checkPresented(map[string]int{})
			})
		})
	}
}

func TestRestartedNodeRecoversFromACrashAtEachStepOfARefresh(t *testing.T) {
	for _, c := range []struct {
		at        Step
		reuse     raftfsm.Reuse
		state     raftfsm.CredentialState
		gen       uint64
		presented map[string]int
	}{
		{StepBegin, raftfsm.Reuse{}, raftfsm.CredentialActive, 1, map[string]int{}},
		{StepBegun, raftfsm.Reuse{}, raftfsm.CredentialActive, 1, map[string]int{}},
		{StepMarked, raftfsm.Reuse{}, raftfsm.CredentialUncertain, 1, map[string]int{}},
		{StepMarked, raftfsm.Reuse{Rule: raftfsm.ReuseNonRotating}, raftfsm.CredentialActive, 1, map[string]int{}},
		{StepAnswered, raftfsm.Reuse{}, raftfsm.CredentialUncertain, 1, map[string]int{"rt-1": 1}},
		{StepAnswered, raftfsm.Reuse{Rule: raftfsm.ReuseOverlapping}, raftfsm.CredentialActive, 1, map[string]int{"rt-1": 1}},
		{StepKept, raftfsm.Reuse{}, raftfsm.CredentialActive, 2, map[string]int{"rt-1": 1}},
		{StepDone, raftfsm.Reuse{}, raftfsm.CredentialActive, 2, map[string]int{"rt-1": 1}},
	} {
		t.Run(string(c.at)+" "+c.reuse.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.server.profile.Reuse = c.reuse
				r := w.process("one", func(s Step, _ string) {
					if s == c.at {
						runtime.Goexit()
					}
				})
				w.attempt(r)
				w.restart(r)
				w.checkSettled(c.state, c.gen)
				w.checkPresented(c.presented)
			})
		})
	}
}

// A node finds a new refresh token in its on-disk outbox after the cluster was recovered from the loss of its majority. The lost nodes may
// already have received and used that token, so it must not be sent.
func TestRefreshTokenSavedOnDiskIsNotSentAfterAClusterRecovery(t *testing.T) {
	for _, isUpgraded := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorldAt(t, raftfsm.OldestLevel)
			if isUpgraded {
				w.must(&raftfsm.RaiseLevel{Time: 1, Level: raftfsm.Level12})
			}
			r := w.process("one", func(s Step, _ string) {
				if s == StepKept {
					runtime.Goexit()
				}
			})
			w.attempt(r)
			w.must(&raftfsm.Barrier{Recovered: w.replica.Applied()})
			w.attempt(w.restart(r))
			w.checkPresented(map[string]int{"rt-1": 1})
		})
	}
}

// After a refresh has begun but before its request is sent, the account is deleted and connected again. The new credential has the same
// version number (generation), but the refresh must not send its token.
func TestRefreshSendsOnlyTheTokenThatWasStoredWhenItBegan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		changed := false
		r := w.process("one", func(s Step, _ string) {
			if s != StepBegun || changed {
				return
			}
			changed = true
			w.must(&raftfsm.DeleteUpstream{Name: upstreamName})
			for d := range w.Read().PendingTokenRevocations() {
				w.must(&raftfsm.EndPendingTokenRevocation{ID: d.ID})
			}
			w.must(upstreamIn())
			w.connect("other")
		})
		w.attempt(r)
		w.checkSettled(raftfsm.CredentialActive, 1)
		w.checkPresented(map[string]int{"rt-1": 1})
		w.attempt(r)
		w.checkSettled(raftfsm.CredentialActive, 2)
		w.checkPresented(map[string]int{"rt-1": 1, "other": 1})
	})
}

func TestRefreshIsDueAt70To80PercentOfTheLifetime(t *testing.T) {
	now := time.UnixMilli(1_000_000)
	for _, c := range []struct{ expires, early, late time.Duration }{
		{time.Hour, 42 * time.Minute, 48 * time.Minute},
		{10 * time.Second, 7 * time.Second, 8 * time.Second},
		{time.Millisecond, time.Second, time.Second},
		{-time.Hour, time.Second, time.Second},
		{1<<63 - 1, 50 * 365 * 24 * time.Hour, 1<<63 - 1},
	} {
		for range 100 {
			expire, refresh := Times(now, now.Add(c.expires))
			if expire != now.Add(c.expires).UnixMilli() || refresh < now.Add(c.early).UnixMilli() || refresh > now.Add(c.late).UnixMilli() {
				t.Fatalf("lifetime %s: expiry = %d, refresh time = %d, want a refresh after %s to %s", c.expires, expire, refresh, c.early, c.late)
			}
		}
	}
	if expire, refresh := Times(now, time.Time{}); expire != 0 || refresh < now.Add(42*time.Minute).UnixMilli() ||
		refresh > now.Add(48*time.Minute).UnixMilli() {
		t.Errorf("token without a lifetime: expiry = %d, refresh time = %d, want 0 and 42 to 48 minutes from now", expire, refresh)
	}
}

// The error text that a failed refresh stores in Credential.Problem must not contain the refresh token.
func TestErrorOfAFailedRefreshOmitsTheRefreshToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.server.after = loses
		w.attempt(w.process("one", nil))
		if c := w.checkSettled(raftfsm.CredentialUncertain, 1); strings.Contains(c.Problem, "rt-1") || c.Problem == "" {
			t.Errorf("problem = %q, want a text without the refresh token", c.Problem)
		}
		if got := Hash(crypto.NewSecret([]byte("rt-1"))); string(got) != string(w.credential().RefreshHash) {
			t.Errorf("the state knows the token as %x, want %x", w.credential().RefreshHash, got)
		}
	})
}
