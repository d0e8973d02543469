package refresh

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

var (
	inconclusive = &Failure{Inconclusive: true, Reason: "status 500"}
	refusal      = &Failure{Answered: true, Reason: "invalid_request"}
)

// addAccounts connects accounts for more users, up to a total of n. All are due for a refresh, in the order of the users' numbers.
func (w *world) addAccounts(n int) {
	w.t.Helper()
	for i := 1; i < n; i++ {
		token := accountToken(i)
		w.server.give(token)
		err := w.replica.connectAs(accountUser(i), "flow of "+token, sealedUnder(controlKey, token), Hash(crypto.SecretString(token)))
		if err != nil {
			w.t.Fatal(err)
		}
	}
}

func accountUser(i int) string  { return fmt.Sprintf("corp#u%03d", i) }
func accountToken(i int) string { return fmt.Sprintf("first-%d", i) }

// lead runs the leader's background refresh loop until the returned function is called or the test ends.
func (w *world) lead(r *Refresher) (stop func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	var running sync.WaitGroup
	running.Go(func() { r.Run(ctx) })
	stop = func() { cancel(); running.Wait() }
	w.t.Cleanup(stop)
	return stop
}

// wantAccounts checks that at most maxLost accounts are no longer active, and that all others have been refreshed.
func (w *world) wantAccounts(maxLost int) {
	w.t.Helper()
	lost, waiting := 0, 0
	for c := range w.Read().Credentials() {
		if c.State != raftfsm.CredentialActive {
			lost++
		} else if c.Generation == 1 {
			waiting++
		}
	}
	if lost > maxLost || waiting > 0 {
		w.t.Errorf("%d accounts are lost and %d are not refreshed, want at most %d and 0", lost, waiting, maxLost)
	}
}

// failWhile makes each refresh request take 100 ms. While the function down returns true, the requests get no response.
func (w *world) failWhile(down func(token string) bool) {
	w.server.before = func(_ context.Context, token string) *Failure {
		time.Sleep(100 * time.Millisecond)
		if down(token) {
			return lost
		}
		return nil
	}
}

// between returns a function that reports whether the current time is in a window. The window's bounds, from and to, are relative to now.
func between(from, to time.Duration) func() bool {
	start := time.Now()
	return func() bool { return time.Since(start) >= from && time.Since(start) < to }
}

func TestAuthorizationServerOutageLosesOnlyAFewAccounts_Long(t *testing.T) {
	for name, c := range map[string]struct {
		reuse       raftfsm.Reuse
		from, to    time.Duration
		probeBlind  bool
		probeResult *Failure
		recovery    time.Duration
		maxLost     int
	}{
		"short, before the first refresh":  {to: 5 * time.Second, recovery: 30 * time.Second},
		"long, before the first refresh":   {to: 30 * time.Minute, recovery: 30 * time.Second, maxLost: 1},
		"long, in the middle of refreshes": {from: time.Second, to: 30 * time.Minute, recovery: 30 * time.Second, maxLost: 2},
		"invisible to probes":              {to: 10 * time.Minute, probeBlind: true, recovery: 10 * time.Minute, maxLost: 11},
		"status 500 for everything": {
			from: time.Second, to: 10 * time.Minute, probeResult: inconclusive, recovery: 10 * time.Minute, maxLost: 11,
		},
		"status 500 within a grace period": {
			reuse: raftfsm.Reuse{Rule: raftfsm.ReuseGrace, Window: 10 * time.Minute}, from: time.Second, to: 4 * time.Minute,
			probeResult: inconclusive, recovery: time.Minute,
		},
		"within a grace period": {
			reuse: raftfsm.Reuse{Rule: raftfsm.ReuseGrace, Window: 10 * time.Minute}, from: time.Second, to: 4 * time.Minute, recovery: time.Minute,
		},
		"reusable tokens, invisible to probes": {
			reuse: raftfsm.Reuse{Rule: raftfsm.ReuseNonRotating}, to: 10 * time.Minute, probeBlind: true, recovery: 8 * time.Minute,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.addAccounts(100)
				down := between(c.from, c.to)
				w.server.profile.Reuse, w.server.probeResult = c.reuse, c.probeResult
				w.server.probeFails = func() bool { return down() && !c.probeBlind }
				w.failWhile(func(string) bool { return down() })
				stop := w.lead(w.process("one", nil))
				time.Sleep(c.to + c.recovery)
				stop()
				w.wantAccounts(c.maxLost)
				w.server.mu.Lock()
				defer w.server.mu.Unlock()
				if limit := 10 + int(c.to/(6*time.Second)); w.server.probes > limit {
					t.Errorf("sent %d probes, want at most %d", w.server.probes, limit)
				}
				for token, times := range w.server.presented {
					if times > 1 && c.reuse.Rule == raftfsm.ReuseStrict {
						t.Errorf("token %s was sent %d times, want once", token, times)
					}
				}
			})
		})
	}
}

func TestTokenEndpointOutageDisconnectsAtMostOneAccountDespiteLeaderChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.addAccounts(10)
		down := between(0, 5*time.Minute)
		w.server.probeFails = down
		w.failWhile(func(string) bool { return down() })
		r := w.process("one", nil)
		for range 6 {
			stop := w.lead(r)
			time.Sleep(time.Minute)
			stop()
			r = w.restart(r)
		}
		w.wantAccounts(1)
	})
}

func TestHealthyAccountsAreRefreshedSoonEvenIfProbesOrOtherAccountsFail(t *testing.T) {
	for name, c := range map[string]struct {
		probeFails  bool
		probeResult *Failure
		broken      []int
		hangs       bool
		within      time.Duration
	}{
		"probes always fail":                         {probeFails: true, within: 12 * time.Second},
		"inconclusive probes, one account is broken": {probeFails: true, probeResult: inconclusive, broken: []int{5}, within: 25 * time.Second},
		"three accounts are broken":                  {broken: []int{1, 2, 9}, within: 10 * time.Second},
		"one account hangs":                          {broken: []int{1}, hangs: true, within: 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.addAccounts(20)
				w.server.probeFails = func() bool { return c.probeFails }
				w.server.probeResult = c.probeResult
				w.failWhile(func(token string) bool {
					broken := slices.ContainsFunc(c.broken, func(i int) bool { return token == accountToken(i) })
					if broken && c.hangs {
						time.Sleep(20 * time.Second)
					}
					return broken
				})
				w.lead(w.process("one", nil))
				time.Sleep(c.within)
				refreshed := 0
				for c := range w.Read().Credentials() {
					refreshed += int(c.Generation) - 1
				}
				if want := 20 - len(c.broken); refreshed != want {
					t.Errorf("%d accounts were refreshed within %s, want %d", refreshed, c.within, want)
				}
			})
		})
	}
}

func TestRepeatedFailuresOfAReusableRefreshTokenDoNotDelayOtherAccounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.server.reusableFor = map[string]bool{credentialID: true}
		w.failWhile(func(token string) bool { return token == "rt-1" })
		w.lead(w.process("one", nil))
		time.Sleep(30 * time.Minute)
		w.mu.Lock()
		w.addAccounts(2)
		w.mu.Unlock()
		time.Sleep(2 * time.Second)
		if c, _ := w.Read().Credential(upstreamName + ":user/" + accountUser(1)); c.Generation != 2 {
			t.Errorf("the healthy account is in generation %d after 2s, want 2", c.Generation)
		}
	})
}

func TestFirstRefreshesAfterAnOutagePreferReusableTokensAndRunOneAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.server.before = loses
		r := w.process("one", nil)
		// This refresh gets no response, so the first account's single-use refresh token can never be sent again.
		w.attempt(r)
		r = w.restart(r)
		w.addAccounts(10)
		w.server.reusableFor = map[string]bool{upstreamName + ":user/" + accountUser(9): true}
		var sent []string
		w.server.before = func(_ context.Context, token string) *Failure {
			w.mu.Lock()
			sent = append(sent, token)
			w.mu.Unlock()
			time.Sleep(5 * time.Second)
			return nil
		}
		w.lead(r)
		time.Sleep(4 * time.Second)
		w.mu.Lock()
		if want := []string{accountToken(9)}; !slices.Equal(sent, want) {
			t.Errorf("sent %v during the trial, want %v", sent, want)
		}
		w.mu.Unlock()
		time.Sleep(time.Minute)
		w.wantAccounts(1)
	})
}

func TestTokenRenewalFailsFastDuringAnAuthorizationServerOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.addAccounts(2)
		w.server.before, w.server.probeFails = loses, func() bool { return true }
		r := w.process("one", nil)
		w.attempt(r)
		r = w.restart(r)
		start := time.Now()
		err := r.Renew(t.Context(), upstreamName+":user/"+accountUser(1), 1)
		if took := time.Since(start); !errors.Is(err, ErrOutage) || took > 3*time.Second {
			t.Errorf("Renew returned %v after %s, want ErrOutage within 3s", err, took)
		}
		w.checkPresented(map[string]int{"rt-1": 1})
	})
}

func TestCommandsThatCannotCommitAreRetriedWithBackoff(t *testing.T) {
	for name, prepare := range map[string]func(*world){"BeginRefresh": func(*world) {}, "giving up": (*world).leftByOther} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				prepare(w)
				var tries atomic.Int32
				w.onApply = func(context.Context, raftfsm.Command) (error, bool) { tries.Add(1); return errUnknown, true }
				w.lead(w.process("one", nil))
				time.Sleep(2 * time.Minute)
				if n := tries.Load(); n < 3 || n > 20 {
					t.Errorf("the command was proposed %d times in 2 minutes, want 3 to 20", n)
				}
			})
		})
	}
}
