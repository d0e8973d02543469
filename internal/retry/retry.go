// Package retry is the program's exponential backoff. Delays double, and are shortened at random by up to a third so that nodes which
// failed together do not retry together. It also has the sleeps and periodic loops that end with a context.
package retry

import (
	"context"
	"iter"
	"math/rand/v2"
	"time"
)

// Backoff counts the consecutive failures of one loop. Set Min and Max. It is not safe for concurrent use.
type Backoff struct {
	Min, Max time.Duration
	failures int
}

// Next counts a failure and returns the delay before the next attempt.
func (b *Backoff) Next() time.Duration {
	b.failures++
	return Delay(b.Min, b.Max, b.failures)
}

// Wait counts a failure and sleeps until the next attempt. It returns the context's cause if ctx ends first.
func (b *Backoff) Wait(ctx context.Context) error { return Sleep(ctx, b.Next()) }

// Reset makes the next delay the shortest again.
func (b *Backoff) Reset() { b.failures = 0 }

// Delay returns the delay after a number of consecutive failures, for callers that store the count themselves.
func Delay(shortest, longest time.Duration, failures int) time.Duration {
	delay := min(shortest, longest)
	for ; failures > 1 && 0 < delay && delay < longest; failures-- {
		delay += min(delay, longest-delay)
	}
	return delay - rand.N(max(delay/3, 1))
}

// Sleep waits for d. It returns the context's cause if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Ticks yields after each interval until ctx ends. The first interval ends on the beat: see UntilBeat. Like time.Ticker, Ticks drops the
// ticks that a slow loop body misses.
func Ticks(ctx context.Context, interval time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) { tick(ctx, time.Now().Add(UntilBeat(interval)), interval, yield) }
}

// ExactTicks is like Ticks, but its first interval is a whole one too, as a measurement needs.
func ExactTicks(ctx context.Context, interval time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) { tick(ctx, time.Now().Add(interval), interval, yield) }
}

// Poll is like Ticks, but also yields once at the start, even if ctx has ended.
func Poll(ctx context.Context, interval time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		now := time.Now()
		if first := now.Add(UntilBeat(interval)); yield(now) {
			tick(ctx, first, interval, yield)
		}
	}
}

// tick keeps its own schedule, because a time.Ticker cannot begin with a shorter interval.
func tick(ctx context.Context, due time.Time, interval time.Duration, yield func(time.Time) bool) {
	for Sleep(ctx, time.Until(due)) == nil {
		now := time.Now()
		if !yield(now) {
			return
		}
		missed := now.Sub(due).Truncate(interval)
		due = due.Add(missed + interval)
	}
}
