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
	// waitingOverhead is the charge for a call that waits for its turn, apart from its body. It has no connection to an upstream yet.
	waitingOverhead = CallOverhead / 4
)

// bursts paces the start of calls. Go's scheduler has no priorities, so thousands of calls that begin together would make each step of a
// Raft heartbeat wait behind all of them, and the leader would lose its term. Each caller has its own queue, so a burst delays no other
// caller. Pacing also lets the first results of a burst reach the backlog in time for CheckBacklog to refuse later calls unsent.
type bursts struct {
	inFlight atomic.Int64

	mu      sync.Mutex // protects the following, and the queues' lengths
	queues  map[Caller]*burstQueue
	waiting ledger // bounds the queues if calls keep arriving faster than the processors serve them
}

type burstQueue struct {
	turns  chan struct{}
	length int
}

// BeginCall counts a call of the given size as in flight until EndCall, which must follow even after an error. On a node with many calls
// in flight, it first lets the goroutines run that are already waiting for a processor. That takes no time while a processor is idle.
// It returns ErrCrowded at once if the caller's queue is full.
func (p Payer) BeginCall(ctx context.Context, size int64) error {
	b := &p.budget.bursts
	if b.inFlight.Add(1) <= unpacedCalls {
		return nil
	}
	charge := waitingOverhead + min(size, Small) // a larger body has a hold
	q := b.join(p.caller, charge, p.budget.size())
	if q == nil {
		p.budget.noteFullQueue()
		return ErrCrowded
	}
	defer b.leave(p.caller, q, charge)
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

// join adds a call to its caller's queue, or returns nil if the charge does not fit a budget of the given size.
func (b *bursts) join(caller Caller, charge, size int64) *burstQueue {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.waiting.fits(route{caller: caller}, charge, size) {
		return nil
	}
	b.waiting.add(route{caller: caller}, charge)
	q := b.queues[caller]
	if q == nil {
		q = &burstQueue{turns: make(chan struct{}, callsPerTurn)}
		b.queues[caller] = q
	}
	q.length++
	return q
}

func (b *bursts) leave(caller Caller, q *burstQueue, charge int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting.add(route{caller: caller}, -charge)
	q.length--
	if q.length == 0 {
		delete(b.queues, caller)
	}
}

func (b *bursts) describeCallers() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return describeCallers(b.waiting.byCaller)
}
