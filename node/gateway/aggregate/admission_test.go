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
)

func TestBusyNodeWorksOnFewerListsAtOnce(t *testing.T) {
	const callers, upstreams = 30, 40
	for isBusy, want := range map[bool]int64{true: busyParts/upstreams + 1, false: maxParts / upstreams} {
		synctest.Test(t, func(t *testing.T) {
			a := newAdmission(func() bool { return isBusy })
			var admitted atomic.Int64
			var lists sync.WaitGroup
			for i := range callers {
				lists.Go(func() {
					if err := a.admit(t.Context(), fmt.Sprint(i), upstreams); err != nil {
						t.Error(err)
					}
					admitted.Add(1)
					for range upstreams {
						a.begin() // the upstream never responds
					}
				})
			}
			time.Sleep(maxPartTime / 2)
			if got := admitted.Load(); got != want {
				t.Errorf("busy = %t: %d lists have begun, want %d", isBusy, got, want)
			}
			if a.admitIfIdle() {
				t.Errorf("busy = %t: a background listing was admitted before the waiting lists", isBusy)
			}
			lists.Wait()
			time.Sleep(2 * maxPartTime)
			if got := a.running.Load(); got != 0 {
				t.Errorf("busy = %t: %d listings still count after maxPartTime, want 0", isBusy, got)
			}
		})
	}
}

func TestUpstreamIsNotBlamedWhileListsWaitForTheProcessors(t *testing.T) {
	for busyFor, want := range map[time.Duration]time.Duration{0: listTimeout, time.Second: 2 * listTimeout, time.Hour: maxBusyTimeout} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			a := newAdmission(func() bool { return time.Since(began) < busyFor })
			if err := a.admit(t.Context(), "first", 2*busyParts); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancelCause(t.Context())
			defer a.afterTimeout(listTimeout, func() { cancel(errSlow) })()
			_ = a.admit(ctx, "second", 1) // fails if the node stays busy
			<-ctx.Done()
			if got := time.Since(began); got != want || !errors.Is(context.Cause(ctx), errSlow) {
				t.Errorf("busy for %s: the listing ended after %s with %v, want errSlow after %s", busyFor, got, context.Cause(ctx), want)
			}
		})
	}
}

func TestWaitingPagesGoBeforeTheNextListForALimitedTime(t *testing.T) {
	for pages, want := range map[int]time.Duration{1: 0, 3: 2 * maxPageTime, 100: maxYield} {
		synctest.Test(t, func(t *testing.T) {
			a := newAdmission(func() bool { return true })
			a.busyPages = 1
			for i := range pages {
				go func() { _, _ = a.admitPage(t.Context(), fmt.Sprint(i)) }() // the client never reads the page
			}
			synctest.Wait()
			began := time.Now()
			if err := a.admit(t.Context(), "next", 1); err != nil {
				t.Fatal(err)
			}
			if got := time.Since(began).Round(10 * busyPoll); got != want {
				t.Errorf("behind %d pages, the next list began after %s, want %s", pages, got, want)
			}
		})
	}
}
