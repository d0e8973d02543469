package dailycap

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// SpentError means that no call remains under a cap today.
type SpentError struct {
	Key    raftfsm.CapKey
	PerDay uint32
	Resets time.Time
}

func (e *SpentError) Error() string {
	return fmt.Sprintf("%s has reached its cap of %d calls a day, which resets at %s", e.Key, e.PerDay, e.Resets.Format(time.RFC3339))
}

// Blocks holds the calls that one node has reserved and not yet made.
type Blocks struct {
	read func() raftfsm.View
	ask  func(context.Context, Request) (Reply, error)

	mu     sync.Mutex // protects blocks and their contents; it is not held while the leader is asked
	blocks map[raftfsm.CapKey]*block
}

// block is a node's share of one cap.
type block struct {
	key     raftfsm.CapKey
	reply   Reply // the leader's latest
	expires time.Time
	left    uint32
	// unused are the calls that the node has given up because the cap was lowered. The next request gives them back.
	unused uint32
	// grantedID names the latest request that got calls. pendingID names the request that has no reply yet, or is 0.
	grantedID, pendingID uint64
	reserving            *reservation // nil unless the leader is being asked
	waiters              map[*waiter]struct{}
}

// waiter is a call that waits for the leader. It is listed in the blocks of all its caps.
type waiter struct{ blocks []*block }

// New returns empty Blocks. ask sends a Request to the leader.
func New(read func() raftfsm.View, ask func(context.Context, Request) (Reply, error)) *Blocks {
	return &Blocks{read: read, ask: ask, blocks: map[raftfsm.CapKey]*block{}}
}

// Take takes one call from each of the caps, or from none. It returns a *SpentError if one is spent, and another error if the leader is
// needed and grants nothing. The caller must close the Charge.
func (s *Blocks) Take(ctx context.Context, keys []raftfsm.CapKey, call *Call) (*Charge, error) {
	var w waiter
	for {
		charge, awaited, err := s.tryTake(keys, call, &w)
		if awaited == nil {
			return charge, err
		}
		select {
		case <-awaited.done:
		case <-ctx.Done():
			s.giveUp(&w)
			return nil, context.Cause(ctx)
		}
		// Another call's request may have failed for its own token, size or encoding, which says nothing about this call.
		if awaited.err != nil && (awaited.call == call || isLeaderMissing(awaited.err)) {
			s.giveUp(&w)
			return nil, awaited.err
		}
	}
}

func (s *Blocks) giveUp(w *waiter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w.leave()
}

// join and leave need Blocks.mu.
func (w *waiter) join(blocks []*block) {
	w.blocks = blocks
	for _, b := range blocks {
		if b.waiters == nil {
			b.waiters = map[*waiter]struct{}{}
		}
		b.waiters[w] = struct{}{}
	}
}

func (w *waiter) leave() {
	for _, b := range w.blocks {
		delete(b.waiters, w)
	}
	w.blocks = nil
}

// Check returns the error of Take if one of the caps is spent. It neither takes a call nor reserves a block that might stay unused. The
// node's own clock only chooses which caps to look at.
func (s *Blocks) Check(ctx context.Context, keys []raftfsm.CapKey, call *Call) error {
	view, today := s.read(), raftfsm.DayOf(time.Now())
	for i, key := range keys {
		if view.DailyCount(key, today).Reserved < PerDay(view, key) {
			continue
		}
		charge, err := s.Take(ctx, keys[i:i+1], call) // this node may still hold some of the reserved calls
		if err != nil {
			return err
		}
		charge.Close()
	}
	return nil
}

// tryTake is Take without waiting. If a block is empty, it takes nothing, lists w as waiting, and returns the reservation to wait for.
func (s *Blocks) tryTake(keys []raftfsm.CapKey, call *Call, w *waiter) (*Charge, *reservation, error) {
	charge := &Charge{blocks: s, units: make([]unit, 0, len(keys))}
	s.mu.Lock()
	defer s.mu.Unlock()
	w.leave()
	view, now := s.read(), time.Now()
	var empty []*block
	for _, key := range keys {
		b := s.blocks[key]
		if b == nil {
			b = &block{key: key}
			s.blocks[key] = b
		}
		perDay, reserved := b.count(view)
		if perDay == 0 { // the cap has just been removed
			continue
		}
		if reserved > perDay { // the cap has been lowered, and the blocks of all nodes together may exceed it
			b.left, b.unused = 0, b.unused+b.left
		}
		switch isCurrent := b.isCurrent(now); {
		case isCurrent && b.left > 0:
			charge.units = append(charge.units, unit{b, b.reply.Day})
		case isCurrent && reserved >= perDay && b.unused == 0 && b.pendingID == 0:
			return nil, nil, &SpentError{key, perDay, b.reply.Day.End()}
		default:
			empty = append(empty, b)
		}
	}
	if empty != nil {
		all := slices.Clone(empty)
		for _, u := range charge.units {
			all = append(all, u.block)
		}
		w.join(all)
		return nil, s.reserveEmpty(view, empty, call), nil
	}
	for _, u := range charge.units {
		u.block.left--
	}
	return charge, nil, nil
}

// count returns the cap and how much of it all nodes have reserved, from the local state or the leader's reply, whichever is newer.
func (b *block) count(view raftfsm.View) (perDay, reserved uint32) {
	if view.Index() < b.reply.Index {
		return b.reply.PerDay, b.reply.Reserved
	}
	return PerDay(view, b.key), view.DailyCount(b.key, b.reply.Day).Reserved
}

// isCurrent reports whether the block's day lasts. It asks the wall clock too, because the monotonic clock stops in suspend.
func (b *block) isCurrent(now time.Time) bool {
	return now.Before(b.expires) && now.Round(0).Before(b.expires)
}

// Sweep drops the blocks of past days. It gives back the blocks of caps that have been lowered, which could otherwise fill the new cap
// while this node gets no calls.
func (s *Blocks) Sweep(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	view := s.read()
	for key, b := range s.blocks {
		switch perDay, _ := b.count(view); {
		case b.reserving != nil:
		case !b.isCurrent(now):
			if b.pendingID == 0 {
				delete(s.blocks, key)
			}
		case perDay > 0 && perDay < b.reply.PerDay && b.left > 0, b.unused > 0:
			b.left, b.unused = 0, b.unused+b.left
			s.reserve(view, []*block{b}, nil)
		}
	}
}

// Charge is one call under each of a request's caps. A nil Charge belongs to a request without caps.
type Charge struct {
	blocks *Blocks
	units  []unit
	state  atomic.Int32
}

type unit struct {
	block *block
	day   raftfsm.Day
}

// The states of a Charge.
const (
	held int32 = iota
	spent
	returned
)

// Spend makes the charge final. It must precede the call's first byte, and may be repeated for a retry. It returns false after Close has
// given the calls back: the request must not be sent then.
func (c *Charge) Spend() bool {
	return c == nil || c.state.CompareAndSwap(held, spent) || c.state.Load() == spent
}

// Close gives the calls back to the node's blocks, unless they were spent.
func (c *Charge) Close() {
	if c == nil || !c.state.CompareAndSwap(held, returned) {
		return
	}
	c.blocks.mu.Lock()
	defer c.blocks.mu.Unlock()
	for _, u := range c.units {
		if u.block.reply.Day == u.day {
			u.block.left++
		}
	}
}
