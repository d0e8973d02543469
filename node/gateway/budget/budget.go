// Package budget bounds the memory that all MCP calls on a node take together, and shares it among callers and upstreams.
//
// Each call is admitted with a charge for its body and its overhead, or refused at once: see admission.go. Large messages on their way
// share what the admitted calls leave.
//
// A message is charged by the [Reader] through which it enters the node, once it reaches [Small]. Smaller messages take no lock. If the
// charge does not fit the caller's share, an upload waits briefly and is then refused. A result waits for as long as it takes, because its
// tool has already run. One result at a time, the oldest, may overdraw the budget, so calls never deadlock.
//
// A message that waits, or is streamed, still fills the buffers of its connection. These messages are the backlog, which has its own bound:
// see backlog.go. A [Pace] ends a transfer that keeps memory from others without making progress.
//
// A burst of calls also takes the processors from Raft, so its start is paced: see burst.go.
package budget

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/memlimit"
)

const (
	// Small is the size, in bytes, from which a message is charged.
	Small = 64 << 10
	// minSize lets one caller's half hold the largest upload or list with its copies.
	minSize = 64 << 20
	// defaultSize suits the recommended 1 GB, and applies if the process has no memory limit.
	defaultSize = 256 << 20
)

// Caller is the party whose calls count towards one share. User is empty for an agent that acts for itself.
type Caller struct{ Agent, User string }

// Budget is one node's budget. All callers share it.
type Budget struct {
	fixedSize int64        // zero if the size follows the memory limit
	backlog   atomic.Int64 // bytes; changed only under mu
	uncharged atomic.Int64 // the calls in flight that have no charge
	bursts    bursts

	mu        sync.Mutex // protects the following, and all usages and holds
	calls     ledger
	controls  ledger // for the requests with Call.IsControl
	used      int64  // by holds, without the overdraft
	callers   map[Caller]*usage
	queue     []*Hold // the holds that wait, oldest first
	overdrawn *Hold   // the one hold that may grow beyond its share, or nil
	serial    uint64
	round     uint64 // counts the passes over the queue
	shed      map[Reason]uint64
	shortage  shortage // of memory for large messages
	crowding  shortage // of room for calls
	queueing  shortage // of room for the calls that wait for a processor
}

// usage is one caller's part of the budget. It exists while the caller has a hold.
type usage struct {
	caller  Caller
	holds   int
	used    int64
	backlog int64
	// blockedIn is the last round in which one of the caller's holds had to go on waiting.
	blockedIn uint64
}

// New returns a budget of size bytes. With size 0, it is a quarter of the Go runtime's memory limit, and follows changes of that limit.
func New(size int64) *Budget {
	return &Budget{
		fixedSize: size, bursts: bursts{waiting: newLedger()},
		callers: map[Caller]*usage{}, shed: map[Reason]uint64{}, calls: newLedger(), controls: newLedger(),
	}
}

func (b *Budget) size() int64 {
	if b.fixedSize > 0 {
		return b.fixedSize
	}
	quarter, hasLimit := memlimit.Quarter()
	if !hasLimit {
		return defaultSize
	}
	return max(quarter, minSize)
}

// Payer is a caller's access to a budget. It holds nothing itself, and may be copied.
type Payer struct {
	budget *Budget
	caller Caller
}

// Payer returns the payer for an agent, which acts for user unless that is empty.
func (b *Budget) Payer(agent, user string) Payer { return Payer{b, Caller{agent, user}} }

// fitsLocked reports whether h may grow to the size that it wants. A caller may hold half of what the others leave, so one caller gets at
// most half of the budget, two get a third each, and there is room for the next to arrive. A caller's only message may use all that room.
// Admitted calls count as others, also the caller's own.
func (b *Budget) fitsLocked(h *Hold, size int64) bool {
	own := h.owner.used - h.counted + h.wanted
	others := b.calls.total + b.used - h.owner.used
	if isOnlyMessage := own == h.wanted; isOnlyMessage {
		return own <= min(size/2, size-others)
	}
	return own <= (size-others)/2
}

// dispatchLocked lets the waiting holds proceed that can. Each caller's are served oldest first, so that its messages are completed instead
// of all being read halfway. One caller's waiting holds do not delay another's.
func (b *Budget) dispatchLocked() {
	if len(b.queue) == 0 {
		return
	}
	b.round++
	size := b.size()
	waiting := b.queue[:0]
	for _, h := range b.queue {
		switch {
		case h.owner.blockedIn != b.round && b.fitsLocked(h, size):
			h.countLocked(h.wanted)
		case h.isResult && b.overdrawn == nil:
			b.overdrawn = h
		default:
			h.owner.blockedIn = b.round
			waiting = append(waiting, h)
			continue
		}
		h.size = h.wanted
		h.wakeLocked()
	}
	clear(b.queue[len(waiting):])
	b.queue = waiting
}

// isWantedLocked reports whether the memory of a caller's transfers is needed elsewhere. A heavier caller's waiting does not count, since
// that caller would otherwise end the slow calls of all others.
func (b *Budget) isWantedLocked(u *usage) bool {
	if b.isBackloggedLocked(u) {
		return true
	}
	hasOverdraft := b.overdrawn != nil && b.overdrawn.owner == u
	for _, h := range b.queue {
		if hasOverdraft || (u.used > 0 && h.owner.used <= u.used) {
			return true
		}
	}
	return false
}

// shedLocked records that a call was refused or ended.
func (b *Budget) shedLocked(reason Reason) {
	b.shed[reason]++
	b.noteShortageLocked(time.Now())
}
