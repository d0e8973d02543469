package retry

import (
	"context"
	"errors"
	"iter"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestBackoffDelaysDoubleUpToTheMaximumAndRestartAfterReset(t *testing.T) {
	b := Backoff{Min: 3 * time.Second, Max: 15 * time.Second}
	for range 2 {
		for i, seconds := range []time.Duration{3, 6, 12, 15, 15} {
			if got, want := b.Next(), seconds*time.Second; got > want || got < want*2/3 {
				t.Errorf("delay %d is %v, want two thirds to all of %v", i+1, got, want)
			}
		}
		b.Reset()
	}
	if got := Delay(time.Second, math.MaxInt64, math.MaxInt); got <= 0 {
		t.Errorf("the delay overflowed to %v", got)
	}
}

func TestCancelledBackoffReturnsTheCauseOfTheCancellation(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	cause := errors.New("stopped")
	cancel(cause)
	if err := (&Backoff{Min: time.Hour, Max: time.Hour}).Wait(ctx); !errors.Is(err, cause) {
		t.Errorf("Wait returned %v, want %v", err, cause)
	}
}

func TestPeriodicLoopsRunOnScheduleUntilTheContextEnds(t *testing.T) {
	for name, c := range map[string]struct {
		loop func(context.Context, time.Duration) iter.Seq[time.Time]
		stop int // the loop body breaks after this many rounds
		want []time.Duration
	}{
		"Ticks":              {Ticks, 9, []time.Duration{time.Second, 2 * time.Second}},
		"Poll":               {Poll, 9, []time.Duration{0, time.Second, 2 * time.Second}},
		"Ticks with a break": {Ticks, 1, []time.Duration{time.Second}},
		"Poll with a break":  {Poll, 1, []time.Duration{0}},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2500*time.Millisecond)
			defer cancel()
			began := time.Now()
			var got []time.Duration
			for now := range c.loop(ctx, time.Second) {
				if got = append(got, now.Sub(began)); len(got) == c.stop {
					break
				}
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("%s ran at %v, want %v", name, got, c.want)
			}
		})
	}
}
