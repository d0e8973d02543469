package retry

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestLoopsThatBeginAtDifferentTimesWakeTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(beatOrigin))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		const quarter = 250 * time.Millisecond
		for _, interval := range []time.Duration{quarter, time.Second, 1500 * time.Millisecond, 5 * time.Second} {
			time.Sleep(37 * time.Millisecond)
			go func() {
				began := time.Now()
				ticks := slices.Collect(Ticks(ctx, interval))
				if first := ticks[0].Sub(began); first > interval || first <= interval-time.Second {
					t.Errorf("the first tick of %s came after %s, want it on time or less than a second early", interval, first)
				}
				for i, tick := range ticks {
					if offset := tick.Sub(beatOrigin) % quarter; offset != 0 {
						t.Errorf("tick %d of %s is %s off the beat", i, interval, offset)
					}
					if i > 0 && tick.Sub(ticks[i-1]) != interval {
						t.Errorf("tick %d of %s came after %s", i, interval, tick.Sub(ticks[i-1]))
					}
				}
			}()
		}
		<-ctx.Done()
	})
}

func TestExactTicksIgnoreTheBeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(beatOrigin) + 300*time.Millisecond)
		began := time.Now()
		for now := range ExactTicks(t.Context(), time.Second) {
			if first := now.Sub(began); first != time.Second {
				t.Errorf("the first tick came after %s, want 1s", first)
			}
			break
		}
	})
}

func TestEachProcessHasItsOwnPhase(t *testing.T) {
	phases := map[time.Duration]bool{}
	for range 10 {
		synctest.Test(t, func(t *testing.T) { // every bubble begins at the same time
			phases[time.Since(newBeatOrigin())] = true
		})
	}
	if len(phases) < 9 {
		t.Errorf("ten processes had %d phases, want different ones", len(phases))
	}
}

func TestSlowLoopGetsOneLateTickAndThenKeepsItsSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var got []time.Duration
		for range Ticks(t.Context(), time.Second) {
			got = append(got, time.Since(began))
			if len(got) == 1 {
				time.Sleep(3500 * time.Millisecond)
			}
			if len(got) == 3 {
				break
			}
		}
		if want := []time.Duration{time.Second, 4500 * time.Millisecond, 5 * time.Second}; !slices.Equal(got, want) {
			t.Errorf("the loop ran at %v, want %v", got, want)
		}
	})
}
