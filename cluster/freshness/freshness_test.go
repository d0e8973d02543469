package freshness

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"
)

// A node's state counts as current for 10 s after the leader has confirmed it. If the wall clock and the time since boot advance by very
// different amounts, the state must count as stale.
func TestClockJumpsMakeTheStateStale(t *testing.T) {
	const bound = 10 * time.Second
	for name, test := range map[string]struct {
		// boot and wall are how far the time since boot and the wall clock have advanced since the leader last confirmed the node's state.
		boot, wall time.Duration
		fresh      bool
	}{
		"both go on":                       {5 * time.Second, 5 * time.Second, true},
		"too old":                          {11 * time.Second, 11 * time.Second, false},
		"slewed by NTP":                    {5 * time.Second, 5*time.Second + 500*time.Millisecond, true},
		"set ahead":                        {time.Second, time.Hour, false},
		"set back":                         {time.Second, -time.Hour, false},
		"set back by nearly what has gone": {60 * time.Second, 5 * time.Second, false},
		"suspend that only one counts":     {time.Second, time.Minute, false},
		"suspend that both count":          {time.Minute, time.Minute, false},
		"restored from an image":           {-time.Second, time.Hour, false},
	} {
		t.Run(name, func(t *testing.T) {
			boot, wall := time.Hour, time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
			f := New(bound, func() time.Duration { return boot })
			f.wall = func() time.Time { return wall }
			f.last.Store(&check{boot: boot, wall: wall})
			boot, wall = boot+test.boot, wall.Add(test.wall)
			if err := f.Check(); (err == nil) != test.fresh || (err != nil && !errors.Is(err, ErrStale)) {
				t.Errorf("fresh: %v, want %v", err, test.fresh)
			}
		})
	}
}

// BootClock measures how long ago the leader confirmed a node's state. If it followed the wall clock, setting the system time back would
// make a stale state look recent.
func TestBootClockIsNotTheWallClock(t *testing.T) {
	clock := BootClock()
	first := clock()
	if wall := time.Duration(time.Now().UnixNano()); first < 0 || first > wall/2 {
		t.Errorf("boot clock = %s, want far less than the wall clock's %s", first, wall)
	}
	for limit := time.Now().Add(time.Minute); clock() <= first; {
		if time.Now().After(limit) {
			t.Fatal("the boot clock does not advance")
		}
	}
}

// A freshness check is valid for 10 s from its start. If the check takes 9 s, for example during an election, the next one must start at
// once, or the node would refuse calls a second later.
func TestSlowFreshnessCheckIsRepeatedBeforeTheStateBecomesStale(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const bound = 10 * time.Second
		start := time.Now()
		f := New(bound, func() time.Duration { return time.Since(start) })
		go f.Poll(t.Context(), func(context.Context) error {
			time.Sleep(time.Until(start.Add(bound - time.Second)))
			return nil
		}, slog.New(slog.DiscardHandler))
		time.Sleep(bound + time.Second/2)
		if err := f.Check(); err != nil {
			t.Errorf("Check = %v, although the leader has been answering for over a second", err)
		}
	})
}

func TestNodeCountsAsCatchingUpUntilOneFreshnessCheckCompletesQuickly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, lag := time.Now(), make(chan time.Duration)
		f := New(10*time.Second, func() time.Duration { return time.Since(start) })
		go f.Poll(t.Context(), func(ctx context.Context) error {
			select {
			case d := <-lag:
				time.Sleep(d)
			case <-ctx.Done():
			}
			return ctx.Err()
		}, slog.New(slog.DiscardHandler))
		for _, check := range []struct {
			lag  time.Duration
			want bool
		}{{9 * time.Second, true}, {6 * time.Second, true}, {time.Second, false}, {9 * time.Second, false}} {
			lag <- check.lag
			time.Sleep(check.lag)
			synctest.Wait()
			if got := f.IsCatchingUp(); got != check.want {
				t.Errorf("after a check of %s, IsCatchingUp = %t, want %t", check.lag, got, check.want)
			}
		}
	})
}
