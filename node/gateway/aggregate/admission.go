package aggregate

import (
	"context"
	"sync"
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
)

// admission makes lists wait their turn when thousands of clients arrive together, as after the loss of another node. If all began at once,
// each would take memory, and then reach listTimeout without any upstream being slow. All callers share it, but each has only one request
// in the queue, so that one caller's flood delays the others by one list.
type admission struct {
	isBusy func() bool // may be nil

	next    *semaphore.Weighted // held by the list whose turn comes next
	parts   *semaphore.Weighted
	running atomic.Int64 // the number of parts that are held
	// busyPolls counts how often a list has had to wait for the processors.
	busyPolls atomic.Uint64

	mu     sync.Mutex // protects queues and their lengths
	queues map[string]*callerQueue
}

type callerQueue struct {
	first  *semaphore.Weighted
	length int
}

func newAdmission(isBusy func() bool) *admission {
	return &admission{
		isBusy: isBusy, next: semaphore.NewWeighted(1), parts: semaphore.NewWeighted(maxParts), queues: map[string]*callerQueue{},
	}
}

// admit waits until a caller may begin count fetches, which must not exceed maxParts. The caller must then call begin for each.
func (a *admission) admit(ctx context.Context, caller string, count int) error {
	var q *callerQueue
	task.Locked(&a.mu, func() {
		q = a.queues[caller]
		if q == nil {
			q = &callerQueue{first: semaphore.NewWeighted(1)}
			a.queues[caller] = q
		}
		q.length++
	})
	defer func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		q.length--
		if q.length == 0 {
			delete(a.queues, caller)
		}
	}()
	if err := q.first.Acquire(ctx, 1); err != nil {
		return err
	}
	defer q.first.Release(1)
	return a.acquire(ctx, int64(count))
}

func (a *admission) acquire(ctx context.Context, count int64) error {
	if err := a.next.Acquire(ctx, 1); err != nil {
		return err
	}
	defer a.next.Release(1)
	for a.isBusy != nil && a.running.Load() > busyParts {
		// The pause comes first, so that the previous list has begun its work.
		if err := retry.Sleep(ctx, busyPoll); err != nil {
			return err
		}
		if !a.isBusy() {
			break
		}
		a.busyPolls.Add(1)
	}
	if err := a.parts.Acquire(ctx, count); err != nil {
		return err
	}
	a.running.Add(count)
	return nil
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
func (a *admission) isWaiting(caller string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.queues[caller] != nil
}

// admitIfIdle admits one fetch for which no client is waiting, unless that would delay a request.
func (a *admission) admitIfIdle() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.queues) > 0 && a.running.Load() >= busyParts/2 || !a.parts.TryAcquire(1) {
		return false
	}
	a.running.Add(1)
	return true
}

// begin counts an admitted fetch until end is called, or for maxPartTime.
func (a *admission) begin() (end func()) {
	timer := task.AfterFunc(maxPartTime, a.release)
	return func() {
		if timer.Stop() {
			a.release()
		}
	}
}

func (a *admission) release() {
	a.running.Add(-1)
	a.parts.Release(1)
}
