package budget

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"
)

// briefWait is how long a message waits for memory if it can be sent again.
const briefWait = 2 * time.Second

var (
	// ErrFull refuses a request before anything has been sent to its upstream.
	ErrFull = errors.New("this node has no memory left for this caller's large messages: try again, with fewer calls at once")
	// ErrDropped ends a call whose result can neither be read nor wait.
	ErrDropped = errors.New("this node dropped the result, because too many of this caller's large results were waiting for memory")

	errReleased = errors.New("the message is no longer being read")
)

// Hold is the memory of one message. One goroutine at a time may grow it, and any may release it.
type Hold struct {
	Payer
	owner    *usage // nil before the first use
	serial   uint64 // orders holds by age
	isResult bool

	size    int64
	counted int64 // the part of size that is no overdraft
	backlog int64

	wanted       int64
	ready        chan struct{} // not nil while the hold is in the queue
	waitingSince time.Time
	isReleased   bool
}

// NewHold returns an empty hold. The caller must release it.
func (p Payer) NewHold() *Hold { return &Hold{Payer: p} }

// Reserve grows the hold to size, for work that can be repeated. It waits briefly, and then returns ErrFull. buffered is how many bytes
// the work occupies while it waits.
func (h *Hold) Reserve(ctx context.Context, size, buffered int64) error {
	b := h.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := h.enqueueLocked(size); err != nil || h.ready == nil {
		return err
	}
	if b.hasRoomLocked(h.owner, buffered, uploadsPerFree) {
		h.waitLocked(ctx, buffered, time.After(briefWait))
	}
	return h.leaveQueueLocked(ctx, ErrFull, Refused)
}

// await grows the hold to size, for a result. It waits without a limit, unless the backlog is full.
func (h *Hold) await(ctx context.Context, size, buffered int64) error {
	b := h.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	h.isResult = true
	if err := h.enqueueLocked(size); err != nil || h.ready == nil {
		return err
	}
	if hasBegun := h.size > 0 || h.backlog > 0; hasBegun || buffered == 0 || b.hasRoomLocked(h.owner, buffered, resultsPerFree) {
		h.waitLocked(ctx, buffered, nil)
	}
	return h.leaveQueueLocked(ctx, ErrDropped, Dropped)
}

// Await returns a hold for a response that the gateway is about to assemble from its own data. It waits like a result, but has no buffers
// to fill meanwhile. The hold is nil if the response is small. The caller must release it.
func (p Payer) Await(ctx context.Context, length, weight int64) (*Hold, error) {
	if length < Small {
		return nil, nil
	}
	h := p.NewHold()
	if err := h.await(ctx, weight*length, 0); err != nil {
		h.Release()
		return nil, err
	}
	return h, nil
}

// openLocked enters the hold in the budget when it is first used.
func (h *Hold) openLocked() {
	if h.owner != nil {
		return
	}
	b := h.budget
	if b.callers[h.caller] == nil {
		b.callers[h.caller] = &usage{caller: h.caller}
	}
	h.owner = b.callers[h.caller]
	h.owner.holds++
	b.serial++
	h.serial = b.serial
}

// enqueueLocked asks for size bytes. h.ready is nil afterwards if the hold has them.
func (h *Hold) enqueueLocked(size int64) error {
	b := h.budget
	if h.isReleased {
		return errReleased
	}
	if size <= h.size || b.overdrawn == h {
		h.size = max(h.size, size)
		return nil
	}
	h.openLocked()
	h.wanted, h.ready, h.waitingSince = size, make(chan struct{}), time.Now()
	at, _ := slices.BinarySearchFunc(b.queue, h, func(a, b *Hold) int { return cmp.Compare(a.serial, b.serial) })
	b.queue = slices.Insert(b.queue, at, h)
	b.dispatchLocked()
	return nil
}

// waitLocked unlocks the budget until the hold has left the queue, ctx ends or timeout fires. Meanwhile the hold is part of the backlog.
func (h *Hold) waitLocked(ctx context.Context, buffered int64, timeout <-chan time.Time) {
	ready, before := h.ready, h.backlog
	h.setBacklogLocked(max(buffered, before))
	h.budget.mu.Unlock()
	select {
	case <-ready:
	case <-ctx.Done():
	case <-timeout:
	}
	h.budget.mu.Lock()
	if !h.isReleased {
		h.setBacklogLocked(before)
	}
}

// leaveQueueLocked returns nil if the hold has got its memory. Otherwise the hold gives up its place, and the error says why.
func (h *Hold) leaveQueueLocked(ctx context.Context, refusal error, reason Reason) error {
	b := h.budget
	switch {
	case h.isReleased:
		return errReleased
	case h.ready == nil:
		return nil
	}
	h.dequeueLocked()
	b.dispatchLocked()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	b.shedLocked(reason)
	return refusal
}

func (h *Hold) dequeueLocked() {
	if h.ready != nil {
		h.budget.queue = slices.DeleteFunc(h.budget.queue, func(other *Hold) bool { return other == h })
		h.wakeLocked()
	}
}

func (h *Hold) wakeLocked() {
	close(h.ready)
	h.ready = nil
}

func (h *Hold) countLocked(size int64) {
	h.budget.used += size - h.counted
	h.owner.used += size - h.counted
	h.counted = size
}

// shrinkLocked takes up to n bytes out of an upload's hold, because they are now charged elsewhere.
func (h *Hold) shrinkLocked(n int64) {
	if !h.isReleased {
		h.size = max(h.size-n, 0)
		h.countLocked(h.size)
	}
}

// Release gives the memory back, and ends a wait for more. It does nothing if h is nil or has been released.
func (h *Hold) Release() {
	if h == nil {
		return
	}
	b := h.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	wasOpen := h.owner != nil && !h.isReleased
	h.isReleased = true
	if !wasOpen {
		return
	}
	h.dequeueLocked()
	h.countLocked(0)
	h.setBacklogLocked(0)
	if b.overdrawn == h {
		b.overdrawn = nil
	}
	h.owner.holds--
	if h.owner.holds == 0 {
		delete(b.callers, h.caller)
	}
	b.dispatchLocked()
}
