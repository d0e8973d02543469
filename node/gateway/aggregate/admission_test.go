package aggregate

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/turntest"
	"github.com/sallyport-gateway/sallyport/internal/turn"
)

func TestConcurrentListFetchesAreLimitedPerNode(t *testing.T) {
	const callers, upstreams = 30, 40
	synctest.Test(t, func(t *testing.T) {
		a := newAdmission(nil)
		var admitted atomic.Int64
		var lists sync.WaitGroup
		for i := range callers {
			lists.Go(func() {
				if err := a.admit(t.Context(), fmt.Sprint(i), upstreams, false); err != nil {
					t.Error(err)
				}
				admitted.Add(1)
				for range upstreams {
					// Start a fetch and never finish it, as if the upstream did not respond.
					a.begin()
				}
			})
		}
		time.Sleep(maxPartTime / 2)
		if got := admitted.Load(); got != maxParts/upstreams {
			t.Errorf("%d lists have begun, want %d", got, maxParts/upstreams)
		}
		if a.admitIfIdle() {
			t.Error("a background listing was admitted before the waiting lists")
		}
		lists.Wait()
		time.Sleep(2 * maxPartTime)
		if !a.parts.TryAcquire(maxParts) {
			t.Error("listings still count after maxPartTime")
		}
	})
}

func TestUpstreamListTimeoutIsExtendedWhileTheNodesCPUIsOverloaded(t *testing.T) {
	for busyFor, want := range map[time.Duration]time.Duration{
		listTimeout / 4: listTimeout, listTimeout: 2 * listTimeout, time.Hour: maxBusyTimeout,
	} {
		synctest.Test(t, func(t *testing.T) {
			var scheduler turntest.Scheduler
			scheduler.Stall()
			defer scheduler.Resume()
			time.AfterFunc(busyFor, scheduler.Resume)
			a, began := newAdmission(turn.New(&scheduler)), time.Now()
			ctx, cancel := context.WithCancelCause(t.Context())
			defer a.afterTimeout(listTimeout, func() { cancel(errSlow) })()
			// Queue a request, so that work is waiting for the CPU. Its error is ignored, because it is expected to time out if
			// the scheduler stays stalled.
			_ = a.admit(ctx, "second", 1, false)
			<-ctx.Done()
			if got := time.Since(began); got != want || !errors.Is(context.Cause(ctx), errSlow) {
				t.Errorf("busy for %s: the listing ended after %s with %v, want errSlow after %s", busyFor, got, context.Cause(ctx), want)
			}
		})
	}
}

func TestOnlyTheFirstPageOfAListWaitsInTheListQueue(t *testing.T) {
	for isFirst, want := range map[bool]turn.Lane{true: turn.Lists, false: turn.Steps} {
		var scheduler turntest.Scheduler
		scheduler.Busy.Store(true)
		a := newAdmission(turn.New(&scheduler))
		if err := a.admitPage(t.Context(), "caller", isFirst); err != nil || a.turns.Stats(want).Turns != 1 {
			t.Errorf("first page = %t: got %v and %+v, want one turn in the lane %s", isFirst, err, a.turns.Stats(want), want)
		}
	}
}
