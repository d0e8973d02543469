package aggregate

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/internal/turn"
)

const (
	// maxParts is how many upstreams' fetches a node works on at once, for all requests.
	maxParts = 512
	// maxPartTime is how long a fetch counts towards maxParts. After that it is waiting for its upstream, and not for a processor.
	maxPartTime = 2 * time.Second
	// maxBusyTimeout replaces listTimeout while lists wait for the processors. Clients give up after a minute, which includes their turn.
	maxBusyTimeout = 20 * time.Second

	// largeListBytes is the size from which filtering and sending lists takes more CPU than the rest of the request.
	largeListBytes = 256 << 10
)

// admission makes lists wait their turn when thousands of clients arrive together, as after the loss of another node. If all began at once,
// each would take memory, and then reach listTimeout without any upstream being slow.
type admission struct {
	turns *turn.Queue
	// Requests that need fetches wait in lists, except for the later pages of a list. A stored list often expires between two pages. If the
	// client then waited behind all others again, it would time out and start over, and a large crowd would never be served.
	lists, laterPages *queue
	parts             *semaphore.Weighted
}

func newAdmission(turns *turn.Queue) *admission {
	return &admission{turns: turns, lists: newQueue(), laterPages: newQueue(), parts: semaphore.NewWeighted(maxParts)}
}

// admit waits until a caller may begin count fetches, which must not exceed maxParts. The caller must then call begin for each.
func (a *admission) admit(ctx context.Context, caller string, count int, isLaterPage bool) error {
	waiting, lane := a.lists, turn.Lists
	if isLaterPage {
		waiting, lane = a.laterPages, turn.Steps
	}
	return waiting.inTurn(ctx, caller, func() error {
		// Every other list that needs fetches is queued behind this one. The ticket therefore has no Since, which puts it ahead of the
		// caller's other work.
		if err := a.turns.Wait(ctx, turn.Ticket{Lane: lane, Party: caller}); err != nil {
			return err
		}
		return a.parts.Acquire(ctx, int64(count))
	})
}

// admitPage waits until a page of large lists may be sent. A client waits behind the other clients' lists only for its first page.
func (a *admission) admitPage(ctx context.Context, caller string, isFirst bool) error {
	lane := turn.Steps
	if isFirst {
		lane = turn.Lists
	}
	return waitOrRequeue(ctx, func(ctx context.Context) error {
		return a.turns.Wait(ctx, turn.Ticket{Lane: lane, Party: caller, Since: time.Now()})
	})
}

// admitCheck waits until a detector may compare its client's lists. One edit wakes all detectors, so together they get
// only one caller's share of the turns.
func (a *admission) admitCheck(ctx context.Context) error {
	return a.turns.Wait(ctx, turn.Ticket{Lane: turn.Lists, Party: "all detectors", Since: time.Now()})
}

// afterTimeout calls f after a timeout, unless stop is called first. If work has waited for the processors during most of that time, the
// delay may be this node's and not the upstream's, so the time begins again, up to maxBusyTimeout.
func (a *admission) afterTimeout(timeout time.Duration, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	began, busyBefore := time.Now(), a.turns.BusyTime()
	timer := task.AfterFunc(timeout, func() {
		for a.turns.BusyTime()-busyBefore > timeout/2 && time.Since(began) < maxBusyTimeout {
			busyBefore = a.turns.BusyTime()
			if retry.Sleep(ctx, timeout) != nil {
				return
			}
		}
		f()
	})
	return func() {
		timer.Stop()
		cancel()
	}
}

// isWaiting reports whether one of a caller's lists may be waiting for its turn.
func (a *admission) isWaiting(caller string) bool {
	return a.turns.Has(turn.Starts, caller) || a.lists.has(caller) || a.turns.Has(turn.Lists, caller)
}

// admitIfIdle admits one fetch for which no client is waiting, unless that would delay a request.
func (a *admission) admitIfIdle() bool { return a.parts.TryAcquire(1) }

// begin counts an admitted fetch until end is called, or for maxPartTime.
func (a *admission) begin() (end func()) {
	release := func() { a.parts.Release(1) }
	timer := task.AfterFunc(maxPartTime, release)
	return func() {
		if timer.Stop() {
			release()
		}
	}
}
