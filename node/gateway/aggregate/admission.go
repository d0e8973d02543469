package aggregate

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

const (
	// maxParts is how many upstreams' fetches a node works on at once, for all requests.
	maxParts = 512
	// maxPartTime is how long a fetch counts towards maxParts. After that it is waiting for its upstream, and not for a processor.
	maxPartTime = 2 * time.Second
	// busyParts replaces maxParts while the processors are busy. More fetches would finish no sooner, and each would take longer.
	busyParts = 64
	// busyPoll is how often the next list checks whether it may begin.
	busyPoll = 2 * time.Millisecond
	// maxBusyTimeout replaces listTimeout while lists wait for the processors. Clients give up after a minute, which includes their turn.
	maxBusyTimeout = 20 * time.Second

	// largeListBytes is the size from which filtering and sending lists takes more CPU than the rest of the request.
	largeListBytes = 256 << 10
	// maxPageTime is how long a page counts as being sent. After that it is waiting for its client, and not for a processor.
	maxPageTime = 200 * time.Millisecond
	// maxYield is how long the next list lets waiting pages go first.
	maxYield = 500 * time.Millisecond
)

// admission makes lists wait their turn when thousands of clients arrive together, as after the loss of another node. If all began at once,
// each would take memory, and then reach listTimeout without any upstream being slow. They would also keep Raft's goroutines from running,
// so that the node became stale and all its other clients listed again.
type admission struct {
	isBusy func() bool // may be nil
	// busyPolls counts how often a list has had to wait for the processors.
	busyPolls atomic.Uint64

	lists   *queue // of the requests that need fetches
	parts   *semaphore.Weighted
	running atomic.Int64 // the number of parts that are held

	pages   *queue // of the large pages that are ready to be sent
	sending atomic.Int64
	// A page waits while the processors are busy and busyPages are being sent. Each keeps one processor from other work, so this
	// leaves half of them for calls and Raft.
	busyPages int64
}

func newAdmission(isBusy func() bool) *admission {
	return &admission{
		isBusy: isBusy, lists: newQueue(), parts: semaphore.NewWeighted(maxParts),
		pages: newQueue(), busyPages: int64(max(runtime.GOMAXPROCS(0)/2, 1)),
	}
}

// admit waits until a caller may begin count fetches, which must not exceed maxParts. The caller must then call begin for each.
func (a *admission) admit(ctx context.Context, caller string, count int) error {
	return a.lists.inTurn(ctx, caller, func() error {
		a.yieldToPages(ctx)
		for a.running.Load() > busyParts && a.pollBusy(ctx) {
			a.busyPolls.Add(1)
		}
		if err := a.parts.Acquire(ctx, int64(count)); err != nil {
			return err
		}
		a.running.Add(int64(count))
		return nil
	})
}

// yieldToPages lets the waiting pages go first, so that a node completes lists before it begins more.
func (a *admission) yieldToPages(ctx context.Context) {
	const noCaller = "" // with its caller's name, the list would also wait for all other pages of that caller
	limited, cancel := context.WithTimeout(ctx, maxYield)
	defer cancel()
	if a.pages.inTurn(limited, noCaller, func() error { return nil }) != nil && ctx.Err() == nil {
		a.busyPolls.Add(1)
	}
}

// admitPage waits until a page of large lists may be sent. Unless it fails, the caller must call end after sending the page.
func (a *admission) admitPage(ctx context.Context, caller string) (end func(), err error) {
	err = a.pages.inTurn(ctx, caller, func() error {
		for a.sending.Load() >= a.busyPages {
			if !a.pollBusy(ctx) {
				break
			}
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		a.sending.Add(1)
		end = releaseWithin(maxPageTime, func() { a.sending.Add(-1) })
		return nil
	})
	return end, err
}

// pollBusy pauses, so that the previous list has begun its work, and then reports whether the processors are busy. It returns false once
// ctx has ended.
func (a *admission) pollBusy(ctx context.Context) bool {
	return a.isBusy != nil && retry.Sleep(ctx, busyPoll) == nil && a.isBusy()
}

// afterTimeout calls f after a timeout, unless stop is called first. If lists have waited for the processors meanwhile, the delay may be
// this node's and not the upstream's, so the time begins again, up to maxBusyTimeout.
func (a *admission) afterTimeout(timeout time.Duration, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	began, polls := time.Now(), a.busyPolls.Load()
	timer := task.AfterFunc(timeout, func() {
		for polls != a.busyPolls.Load() && time.Since(began) < maxBusyTimeout {
			polls = a.busyPolls.Load()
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

// isWaiting reports whether one of a caller's lists is waiting for its turn.
func (a *admission) isWaiting(caller string) bool { return a.lists.has(caller) || a.pages.has(caller) }

// admitIfIdle admits one fetch for which no client is waiting, unless that would delay a request.
func (a *admission) admitIfIdle() bool {
	hasWaiters := !a.lists.isEmpty() || !a.pages.isEmpty()
	if hasWaiters && a.running.Load() >= busyParts/2 || !a.parts.TryAcquire(1) {
		return false
	}
	a.running.Add(1)
	return true
}

// begin counts an admitted fetch until end is called, or for maxPartTime.
func (a *admission) begin() (end func()) {
	return releaseWithin(maxPartTime, func() {
		a.running.Add(-1)
		a.parts.Release(1)
	})
}

// releaseWithin calls release once: when end is called, or after the limit.
func releaseWithin(limit time.Duration, release func()) (end func()) {
	timer := task.AfterFunc(limit, release)
	return func() {
		if timer.Stop() {
			release()
		}
	}
}
