package refresh

import (
	"context"
	"fmt"
	"hash/crc32"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// someClients is a fake authorization server whose accounts are spread over a number of OAuth clients.
type someClients struct {
	*server
	clients uint32
}

func (s someClients) RateLimitKey(c *raftfsm.Credential) string {
	return fmt.Sprint(crc32.ChecksumIEEE([]byte(c.ID)) % s.clients)
}

// backlog is a world in which all accounts are due, and whose leader takes time to commit BeginRefresh.
type backlog struct {
	*world
	refresher *Refresher
	mustYield atomic.Bool

	mu         sync.Mutex // protects the following
	begun      int
	committing int
	mostAtOnce int
}

func newBacklog(t *testing.T, accounts int, clients uint32, commit func()) *backlog {
	b := &backlog{world: newWorld(t)}
	b.addAccounts(accounts)
	b.server.profile.Reuse.Rule = raftfsm.ReuseNonRotating // the breaker would allow only a few single-use tokens at once
	b.onApply = func(_ context.Context, c raftfsm.Command) (error, bool) {
		if _, ok := c.(*raftfsm.BeginRefresh); ok {
			b.countCommit(1)
			defer b.countCommit(-1)
			commit()
		}
		return nil, false
	}
	b.refresher = b.process("one", nil)
	b.refresher.Endpoint = someClients{b.server, clients}
	b.refresher.throttle.mustYield = b.mustYield.Load
	return b
}

func (b *backlog) countCommit(delta int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.begun += max(delta, 0)
	b.committing += delta
	b.mostAtOnce = max(b.mostAtOnce, b.committing)
}

// takeCounts returns how many refreshes have begun since the last call, and the most that were being committed at once.
func (b *backlog) takeCounts() (begun, mostAtOnce int) {
	synctest.Wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	begun, mostAtOnce = b.begun, b.mostAtOnce
	b.begun, b.mostAtOnce = 0, 0
	return begun, mostAtOnce
}

// oneByOne returns the commits of a starved leader, whose time is proportional to their number.
func oneByOne(each time.Duration) func() {
	processor := make(chan struct{}, 1)
	return func() {
		processor <- struct{}{}
		time.Sleep(each)
		<-processor
	}
}

// batched returns the commits of a healthy leader, which take the same time however many there are.
func batched(each time.Duration) func() {
	return func() { time.Sleep(each) }
}

func TestStarvedLeaderDrainsABacklogWithoutAbandoningRefreshes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const accounts = 200
		b := newBacklog(t, accounts, 12, oneByOne(50*time.Millisecond))
		b.lead(b.refresher)
		time.Sleep(time.Minute)
		b.wantAccounts(0)
		if begun, _ := b.takeCounts(); begun != accounts {
			t.Errorf("began %d refreshes, want one for each of %d accounts", begun, accounts)
		}
	})
}

func TestHealthyLeaderCommitsManyRefreshesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBacklog(t, 250, 12, batched(100*time.Millisecond))
		b.lead(b.refresher)
		time.Sleep(10 * time.Second)
		b.wantAccounts(0)
		if _, mostAtOnce := b.takeCounts(); mostAtOnce < 3*minSlots {
			t.Errorf("at most %d refreshes were committed at once, want at least %d", mostAtOnce, 3*minSlots)
		}
	})
}

func TestThrottleLimitFollowsTheTimeOfPreparations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := &throttle{mustYield: func() bool { return false }, limit: minSlots}
		// round takes all free slots, holds them for the given time, and returns their number.
		round := func(took time.Duration) int {
			var held []*slot
			s := th.request(time.Time{})
			for ; s.isGranted(); s = th.request(time.Time{}) {
				held = append(held, s)
			}
			s.release()
			time.Sleep(took)
			for _, s := range held {
				s.finish(took)
			}
			return len(held)
		}
		raise := func() {
			for range 10 {
				round(slowPreparation)
			}
		}
		raise()
		high := round(2 * slowPreparation)
		if high < 10*minSlots {
			t.Errorf("got %d slots after quick rounds, want at least %d", high, 10*minSlots)
		}
		if got := round(maxBeginDelay); got != high/4 {
			t.Errorf("got %d slots after a slow round of %d, want a quarter", got, high)
		}
		if got := round(maxBeginDelay); got != minSlots {
			t.Errorf("got %d slots after a very slow round, want %d", got, minSlots)
		}
		raise()
		time.Sleep(time.Hour)
		if got := round(0); got != minSlots {
			t.Errorf("got %d slots after an idle hour, want %d", got, minSlots)
		}
	})
}

// The test holds all slots. The caller's account is waiting for a slot, or waits in a queue behind an account that is.
func TestRefreshForACallerNeedsNoSlot(t *testing.T) {
	for name, c := range map[string]struct {
		rule    raftfsm.ReuseRule
		clients uint32
	}{
		"one client":                  {raftfsm.ReuseNonRotating, 1},
		"many clients":                {raftfsm.ReuseNonRotating, 1000},
		"few tokens may be in flight": {raftfsm.ReuseStrict, 1000},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const accounts = 12
				b := newBacklog(t, accounts, c.clients, batched(0))
				b.server.profile.Reuse.Rule = c.rule
				var held []*slot
				for range minSlots {
					held = append(held, b.refresher.throttle.request(time.Time{}))
				}
				b.lead(b.refresher)
				time.Sleep(time.Minute)
				for i := 1; i < accounts; i += 2 {
					ctx, cancel := context.WithTimeout(t.Context(), 2*pollInterval)
					if err := b.refresher.Renew(ctx, accountID(i), 1); err != nil {
						t.Errorf("the caller of account %d: %v", i, err)
					}
					cancel()
					time.Sleep(time.Second)
				}
				if begun, _ := b.takeCounts(); begun != accounts/2 {
					t.Errorf("began %d refreshes without a slot, want only those of the %d callers", begun, accounts/2)
				}
				for _, s := range held {
					s.release()
				}
				time.Sleep(time.Minute)
				b.wantAccounts(0)
			})
		})
	}
}

func TestSlowTokenEndpointHoldsNoSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const accounts = 4 * minSlots
		b := newBacklog(t, accounts, 12, batched(0))
		b.server.before = func(context.Context, string) *Failure {
			time.Sleep(20 * time.Second)
			return nil
		}
		b.lead(b.refresher)
		time.Sleep(10 * time.Second)
		if sent, _ := b.counts(); sent != accounts {
			t.Errorf("sent %d refresh tokens before the first response, want all %d", sent, accounts)
		}
		time.Sleep(time.Minute)
	})
}

func TestFailedPreparationsReturnTheirSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBacklog(t, 3*minSlots, 1000, batched(0))
		failures := []error{errUnknown, raftfsm.ErrConflict}
		var commands atomic.Int64
		b.onApply = func(context.Context, raftfsm.Command) (error, bool) {
			n := commands.Add(1)
			return failures[n%2], n <= 4*minSlots
		}
		b.lead(b.refresher)
		time.Sleep(time.Minute)
		b.wantAccounts(0)
	})
}

func TestBackgroundRefreshesGiveWayWithoutStopping(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const accounts, rounds = 200, 5
		b := newBacklog(t, accounts, 12, batched(time.Millisecond))
		b.mustYield.Store(true)
		b.lead(b.refresher)
		time.Sleep(rounds * yieldPause)
		if begun, _ := b.takeCounts(); begun != rounds*minSlots {
			t.Errorf("began %d refreshes while giving way, want %d", begun, rounds*minSlots)
		}
		b.mustYield.Store(false)
		time.Sleep(2 * yieldPause)
		b.wantAccounts(0)
	})
}

func TestQueuesTakeTurnsAtTheThrottle(t *testing.T) {
	th := &throttle{mustYield: func() bool { return false }, limit: minSlots}
	var held *slot
	for range minSlots {
		held = th.request(time.Time{})
	}
	servedRecently, servedLongAgo := th.request(time.Unix(2, 0)), th.request(time.Unix(1, 0))
	held.release()
	if servedRecently.isGranted() || !servedLongAgo.isGranted() {
		t.Error("the free slot did not go to the queue that has been without one for longest")
	}
}
