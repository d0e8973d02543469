package refresh

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func accountID(i int) string { return upstreamName + ":user/" + accountUser(i) }

// counts returns how many refresh requests and how many health probes the fake authorization server has received. It fails the test if a
// single-use refresh token was sent twice.
func (w *world) counts() (tokens, probes int) {
	w.server.mu.Lock()
	defer w.server.mu.Unlock()
	for token, times := range w.server.presented {
		if tokens += times; times > 1 && w.server.profile.Reuse.Rule == raftfsm.ReuseStrict {
			w.t.Errorf("token %s was sent %d times, want once", token, times)
		}
	}
	return tokens, w.server.probes
}

// renewEvery refreshes the first account n times at the given interval, and returns how many of the refreshes succeeded within a second.
func (w *world) renewEvery(r *Refresher, interval time.Duration, n int) (renewed int) {
	for range n {
		time.Sleep(interval)
		ctx, cancel := context.WithTimeout(w.t.Context(), time.Second)
		if r.Renew(ctx, credentialID, w.credential().Generation) == nil {
			renewed++
		}
		cancel()
	}
	return renewed
}

func TestAccountsWithInvalidTokensDoNotDelayAHealthyAccount(t *testing.T) {
	for name, c := range map[string]struct {
		dead    int
		failure *Failure
	}{
		"invalid_request": {maxRefusals - 1, refusal},
		"invalid_grant":   {60, &Failure{Answered: true, Verdict: provider.InvalidToken}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.addAccounts(c.dead + 1)
				w.server.before = func(_ context.Context, token string) *Failure {
					if strings.HasPrefix(token, "first-") {
						return c.failure
					}
					return nil
				}
				r := w.process("one", nil)
				w.lead(r)
				const refreshes = 10
				renewed := w.renewEvery(r, 3*time.Second, refreshes)
				if tokens, probes := w.counts(); renewed != refreshes || tokens != c.dead+1+refreshes || probes != 1 {
					t.Errorf("the bystander got %d refreshes, and the server %d tokens and %d probes; want %d, %d and 1",
						renewed, tokens, probes, refreshes, c.dead+1+refreshes)
				}
			})
		})
	}
}

func TestServerThatRefusesEveryTokenCountsAsAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.addAccounts(60)
		isBroken := between(0, time.Minute)
		w.server.before = func(context.Context, string) *Failure {
			if time.Sleep(100 * time.Millisecond); isBroken() {
				return refusal
			}
			return nil
		}
		w.lead(w.process("one", nil))
		time.Sleep(time.Minute)
		if tokens, _ := w.counts(); tokens < maxRefusals || tokens > maxRefusals+7 {
			t.Errorf("sent %d tokens in a minute, want %d and a few trials", tokens, maxRefusals)
		}
		time.Sleep(time.Minute)
		w.wantAccounts(maxRefusals + 7)
	})
}

func TestRefreshesResumeAfterAnOutageEvenIfAllProbesFail(t *testing.T) {
	for name, c := range map[string]struct {
		probe *Failure
		pause time.Duration
	}{"inconclusive": {inconclusive, firstTrialDelay}, "no response": {lost, maxPause}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.addAccounts(5)
				w.server.probeFails, w.server.probeResult = func() bool { return true }, c.probe
				w.failWhile(func(token string) bool { return token == "rt-1" })
				r := w.process("one", nil)
				w.attempt(r)
				w.lead(w.restart(r))
				time.Sleep(c.pause - time.Second)
				w.checkPresented(map[string]int{"rt-1": 1})
				time.Sleep(3 * time.Second)
				w.wantAccounts(1)
			})
		})
	}
}

func TestForcedRefreshResumesRefreshesThatAnOutagePaused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.addAccounts(5)
		w.server.probeFails = func() bool { return true }
		w.failWhile(func(token string) bool { return token == "rt-1" })
		r := w.process("one", nil)
		w.attempt(r)
		r = w.restart(r)
		w.lead(r)
		if err := r.Renew(t.Context(), accountID(4), 1); !errors.Is(err, ErrOutage) {
			t.Fatalf("Renew returned %v, want ErrOutage", err)
		}
		last, _ := w.Read().Credential(accountID(4))
		r.Force(last)
		r.Force(last)
		time.Sleep(time.Second)
		w.wantAccounts(1)
		if tokens, _ := w.counts(); tokens != 5 {
			t.Errorf("sent %d tokens, want one for each of the 5 accounts", tokens)
		}
	})
}

func TestHealthProbesAreASmallShareOfTheRequestsToATokenEndpoint(t *testing.T) {
	for name, c := range map[string]struct {
		probe     *Failure
		maxProbes int
	}{"passing": {nil, 3}, "inconclusive": {inconclusive, 7}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.server.probeFails, w.server.probeResult = func() bool { return c.probe != nil }, c.probe
				r := w.process("one", nil)
				w.lead(r)
				renewed := w.renewEvery(r, 25*time.Second, 35)
				if _, probes := w.counts(); renewed != 35 || probes > c.maxProbes {
					t.Errorf("%d refreshes took %d probes, want 35 and at most %d", renewed, probes, c.maxProbes)
				}
			})
		})
	}
}

func TestHealthProbesDoNotKeepATokenEndpointsRateLimitExhausted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		limited := &Failure{Verdict: provider.RefusedEarly, Limited: true}
		w.server.probeFails, w.server.probeResult = func() bool { return true }, limited
		w.server.before = func(context.Context, string) *Failure { return limited }
		w.lead(w.process("one", nil))
		time.Sleep(15 * time.Minute)
		if tokens, probes := w.counts(); tokens != 1 || probes > 12 {
			t.Errorf("sent %d tokens and %d probes in 15 minutes, want 1 and at most 12", tokens, probes)
		}
	})
}

func TestNewLeaderProbesATokenEndpointFirstIfARefreshThereIsUnfinished(t *testing.T) {
	for name, c := range map[string]struct {
		hangs  bool
		after  time.Duration
		tokens int
	}{"the endpoint hangs": {true, 5 * time.Minute, 0}, "the endpoint works": {false, 2 * time.Second, 4}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.addAccounts(5)
				now := time.Now()
				w.must(&raftfsm.BeginRefresh{
					Time: now.UnixMilli(), Credential: credentialID, Generation: 1, Attempt: "earlier", Node: "b",
					Deadline: now.Add(deadline).UnixMilli(),
				})
				w.server.probeFails = func() bool { return c.hangs }
				w.lead(w.process("one", nil))
				time.Sleep(c.after)
				if tokens, _ := w.counts(); tokens != c.tokens {
					t.Errorf("the new leader sent %d tokens within %s, want %d", tokens, c.after, c.tokens)
				}
			})
		})
	}
}

func TestEmptyRefreshQueueHasNoGoroutine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		r := w.process("one", nil)
		if err := r.Renew(t.Context(), credentialID, 1); err != nil {
			t.Fatal(err)
		}
		ended := make(chan struct{})
		go func() { r.work.Wait(); close(ended) }()
		select {
		case <-ended:
		case <-time.After(time.Minute):
			t.Error("a goroutine of the refresher still runs a minute after the last refresh, want none")
		}
	})
}
