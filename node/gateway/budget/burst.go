package budget

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
)

const (
	// unpacedCalls is how many calls may be in flight on a node before new ones are paced.
	unpacedCalls = 128
	// callsPerTurn is how many of one caller's calls may begin in one pass through the scheduler's queue.
	callsPerTurn = 2
)

// bursts paces the start of calls. Go's scheduler has no priorities, so thousands of calls that begin together would make each step of a
// Raft heartbeat wait behind all of them, and the leader would lose its term. Each caller has its own queue, so a burst delays no other
// caller. Pacing also lets the first results of a burst reach the backlog in time for CheckBacklog to refuse later calls unsent.
type bursts struct {
	inFlight atomic.Int64

	mu     sync.Mutex // protects queues and their lengths
	queues map[Caller]*burstQueue
}

type burstQueue struct {
	turns  chan struct{}
	length int
}

// BeginCall counts a call as in flight until EndCall, which must follow even after an error. On a node with many calls in flight, it first
// lets the goroutines run that are already waiting for a processor. That takes no time while a processor is idle.
func (p Payer) BeginCall(ctx context.Context) error {
	b := &p.budget.bursts
	if b.inFlight.Add(1) <= unpacedCalls {
		return nil
	}
	q := b.join(p.caller)
	defer b.leave(p.caller, q)
	select {
	case q.turns <- struct{}{}:
		runtime.Gosched()
		<-q.turns
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// EndCall follows BeginCall.
func (p Payer) EndCall() { p.budget.bursts.inFlight.Add(-1) }

func (b *bursts) join(caller Caller) *burstQueue {
	b.mu.Lock()
	defer b.mu.Unlock()
	q := b.queues[caller]
	if q == nil {
		q = &burstQueue{turns: make(chan struct{}, callsPerTurn)}
		b.queues[caller] = q
	}
	q.length++
	return q
}

func (b *bursts) leave(caller Caller, q *burstQueue) {
	b.mu.Lock()
	defer b.mu.Unlock()
	q.length--
	if q.length == 0 {
		delete(b.queues, caller)
	}
}
