package authserver

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

// signIn runs the authorization code flow for the test's public client, and returns the refresh token.
func (f *fixture) signIn() string {
	f.t.Helper()
	return f.redeem(f.approve(nil), nil).wants(f.t, "").RefreshToken
}

// refreshInARow makes the given number of token refreshes, each with the previous refresh token, and returns the last refresh token.
func (f *fixture) refreshInARow(token string, count int) string {
	f.t.Helper()
	for range count {
		token = f.renew(token, nil).wants(f.t, "").RefreshToken
	}
	return token
}

// skipDelays makes the server advance the fake clock instead of sleeping when it throttles a refresh. It returns a pointer
// to the total time skipped.
func (f *fixture) skipDelays() *time.Duration {
	total := new(time.Duration)
	f.sleep = func(_ context.Context, delay time.Duration) error {
		*total += delay
		f.wait(delay)
		return nil
	}
	return total
}

func TestOnlyRapidlyRepeatedRefreshesAreDelayed(t *testing.T) {
	for name, c := range map[string]struct {
		// The client refreshes in the given number of rounds. requests is how often it sends the same refresh token within one round.
		rounds, requests int
		pause            time.Duration
		wantDelays       int
	}{
		"a loop":                        {freeRounds + 50, 1, 0, 50},
		"a loop that keeps its token":   {1, maxRoundRequests + freeRounds + 49, 0, 50},
		"a refresh before each call":    {100, 1, refreshInterval, 0},
		"workers at the least lifetime": {3, 100, time.Minute, 0},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			total := f.skipDelays()
			token := f.signIn()
			for range c.rounds {
				shared := token
				for range c.requests {
					token = f.refreshInARow(shared, 1)
				}
				f.wait(c.pause)
			}
			if want := time.Duration(c.wantDelays) * refreshInterval; *total != want {
				t.Errorf("the client waited for %v, want %v", *total, want)
			}
			if got, want := strings.Count(f.log.String(), "in a loop"), min(c.wantDelays, 1); got != want {
				t.Errorf("the loop was logged %d times, want %d", got, want)
			}
		})
	}
}

func TestDelayedRefreshDoesNotConsumeItsTokenOrDelayOtherSignIns(t *testing.T) {
	f := newFixture(t)
	other := f.signIn()
	token := f.refreshInARow(f.signIn(), freeRounds)
	var total *time.Duration
	before := f.state.Read().Index()
	f.sleep = func(context.Context, time.Duration) error {
		total = f.skipDelays()
		f.refreshInARow(other, 1)
		return context.Canceled
	}
	f.renew(token, nil).wants(t, unavailable)
	if writes := f.state.Read().Index() - before; writes != 1 || *total != 0 {
		t.Errorf("got %d writes and a delay of %v, want only the other sign-in's write, without a delay", writes, *total)
	}
	f.refreshInARow(token, 1)
}

func TestNumberOfThrottledTokenRefreshesWaitingAtOnceIsLimited(t *testing.T) {
	for waiting, want := range map[int32]time.Duration{maxWaiting - 1: 2 * refreshInterval, maxWaiting: 0} {
		f := newFixture(t)
		total := f.skipDelays()
		f.refreshes.waiting.Store(waiting)
		f.refreshInARow(f.signIn(), freeRounds+2)
		if *total != want {
			t.Errorf("beside %d others, a loop waited for %v, want %v", waiting, *total, want)
		}
	}
}

func TestRevocationAppliesToATokenRefreshThatIsBeingThrottled(t *testing.T) {
	f := newFixture(t)
	token := f.refreshInARow(f.signIn(), freeRounds)
	id, _ := authorizationOf(token)
	f.sleep = func(ctx context.Context, _ time.Duration) error { return f.conf.End(ctx, id, "a test") }
	f.renew(token, nil).wants(t, invalidGrant)
}

func TestInvalidRefreshTokensDoNotDelayTheClient(t *testing.T) {
	f := newFixture(t)
	total := f.skipDelays()
	token := f.signIn()
	id, _ := authorizationOf(token)
	for range 2 * freeRounds {
		f.renew(newRefreshToken(id, "wrong"), nil).wants(t, invalidGrant)
	}
	f.refreshInARow(token, 1)
	if *total != 0 {
		t.Errorf("refreshes waited for %v, want no delay", *total)
	}
}

func TestRefreshDelayDoesNotCountAgainstTheReuseGracePeriod(t *testing.T) {
	const grace = 30 * time.Second
	f := newFixture(t)
	f.skipDelays()
	first := f.signIn()
	newest := f.refreshInARow(first, freeRounds+int(grace/refreshInterval))
	f.refreshInARow(first, 1)
	f.refreshInARow(newest, 1)
}

func TestDelayOfAThrottledTokenRefreshIsBoundedForAnyOrderOfRequests(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pacer := newRefreshPacer()
	now := time.Unix(1e9, 0)
	var longest time.Duration
	for range 10_000 {
		now = now.Add(time.Duration(random.IntN(3)) * 100 * time.Millisecond)
		delay, _ := pacer.reserve(fmt.Sprint(random.IntN(3)), []byte{byte(random.IntN(4))}, now)
		longest = max(longest, delay)
	}
	if longest != refreshInterval {
		t.Errorf("the longest delay was %v, want %v", longest, refreshInterval)
	}
}
