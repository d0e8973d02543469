package aggregate

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
)

// requeueAfter is how long a request waits before it goes to the end of a queue. Clients give up after a minute. In a longer queue, each
// request would otherwise begin just before its client leaves, and none would be completed.
const requeueAfter = 40 * time.Second

// queue gives requests their turns, one at a time. Each caller has only one place in it, so that one caller's flood delays the others by
// one request.
type queue struct {
	turn *semaphore.Weighted

	mu      sync.Mutex // protects callers and their lengths
	callers map[string]*callerQueue
}

type callerQueue struct {
	first  *semaphore.Weighted
	length int
}

func newQueue() *queue {
	return &queue{turn: semaphore.NewWeighted(1), callers: map[string]*callerQueue{}}
}

// inTurn calls f when the caller's turn has come. The next turn begins when f returns.
func (q *queue) inTurn(ctx context.Context, caller string, f func() error) error {
	own := q.join(caller)
	defer q.leave(caller)
	if err := acquireOrRequeue(ctx, own.first); err != nil {
		return err
	}
	defer own.first.Release(1)
	if err := acquireOrRequeue(ctx, q.turn); err != nil {
		return err
	}
	defer q.turn.Release(1)
	return f()
}

func acquireOrRequeue(ctx context.Context, s *semaphore.Weighted) error {
	return waitOrRequeue(ctx, func(ctx context.Context) error { return s.Acquire(ctx, 1) })
}

func waitOrRequeue(ctx context.Context, wait func(context.Context) error) error {
	first, cancel := context.WithTimeout(ctx, requeueAfter)
	defer cancel()
	if wait(first) == nil {
		return nil
	}
	// A client that has not given up by now has a long timeout, so it is not sent to the end again.
	return wait(ctx)
}

func (q *queue) join(caller string) *callerQueue {
	q.mu.Lock()
	defer q.mu.Unlock()
	own := q.callers[caller]
	if own == nil {
		own = &callerQueue{first: semaphore.NewWeighted(1)}
		q.callers[caller] = own
	}
	own.length++
	return own
}

func (q *queue) leave(caller string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	own := q.callers[caller]
	own.length--
	if own.length == 0 {
		delete(q.callers, caller)
	}
}

func (q *queue) has(caller string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.callers[caller] != nil
}
