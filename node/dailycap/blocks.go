package dailycap

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// leaderTimeout is how long a reservation waits for a leader. It covers an election.
const leaderTimeout = 10 * time.Second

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
}

// reservation is a request to the leader, for which all calls that need its block wait.
type reservation struct {
	call *Call // whose token the request carries; nil if it only gives calls back
	done chan struct{}
	err  error
}

// New returns empty Blocks. ask sends a Request to the leader.
func New(read func() raftfsm.View, ask func(context.Context, Request) (Reply, error)) *Blocks {
	return &Blocks{read: read, ask: ask, blocks: map[raftfsm.CapKey]*block{}}
}

// Take takes one call from each of the caps, or from none. It returns a *SpentError if one is spent, and another error if the leader is
// needed and grants nothing. The caller must close the Charge.
func (s *Blocks) Take(ctx context.Context, keys []raftfsm.CapKey, call *Call) (*Charge, error) {
	for {
		charge, awaited, err := s.tryTake(keys, call)
		if awaited == nil {
			return charge, err
		}
		select {
		case <-awaited.done:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
		// Another call's request may have failed for its own token, size or encoding, which says nothing about this call.
		if awaited.err != nil && (awaited.call == call || isLeaderMissing(awaited.err)) {
			return nil, awaited.err
		}
	}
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

// tryTake is Take without waiting. If a block is empty, it takes nothing and returns the reservation to wait for.
func (s *Blocks) tryTake(keys []raftfsm.CapKey, call *Call) (*Charge, *reservation, error) {
	charge := &Charge{blocks: s, units: make([]unit, 0, len(keys))}
	s.mu.Lock()
	defer s.mu.Unlock()
	view, now := s.read(), time.Now()
	var empty *block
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
		case empty == nil:
			empty = b
		}
	}
	if empty != nil {
		return nil, s.reserve(empty, call, view.Index()), nil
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

// reserve starts to refill a block, unless that is under way. The request does not end with its call, because others may wait for it.
func (s *Blocks) reserve(b *block, call *Call, index uint64) *reservation {
	if b.reserving != nil {
		return b.reserving
	}
	for b.pendingID == 0 {
		b.pendingID = rand.Uint64()
	}
	r := &reservation{call: call, done: make(chan struct{})}
	request := Request{Call: call, Kind: b.key.Kind, Name: b.key.Name, ID: b.pendingID, Unused: b.unused, UnusedOf: b.grantedID, Index: index}
	b.reserving = r
	go func() {
		defer close(r.done)
		sent := time.Now()
		reply, err := s.askUntilAnswered(request)
		s.mu.Lock()
		defer s.mu.Unlock()
		if b.reserving = nil; err != nil {
			r.err = fmt.Errorf("reserve calls under the daily cap of %s: %w", b.key, err)
			return
		}
		b.refill(reply, sent)
	}()
	return r
}

func (s *Blocks) askUntilAnswered(request Request) (Reply, error) {
	ctx, cancel := context.WithTimeout(context.Background(), leaderTimeout)
	defer cancel()
	for {
		reply, err := s.ask(ctx, request)
		if !isLeaderChange(err) || retry.Sleep(ctx, 100*time.Millisecond) != nil {
			return reply, err
		}
	}
}

// isLeaderChange reports whether an error is one that a change of leader causes.
func isLeaderChange(err error) bool {
	return errors.Is(err, cluster.ErrUnknownOutcome) || errors.Is(err, cluster.ErrNotLeader) || errors.Is(err, cluster.ErrStale)
}

// isLeaderMissing reports whether a request failed because no leader answered, so that another call's request would fail too.
func isLeaderMissing(err error) bool {
	isUnanswered := isLeaderChange(err) || errors.Is(err, cluster.ErrNoLeader) || errors.Is(err, context.DeadlineExceeded)
	return isUnanswered && !errors.Is(err, cluster.ErrRefused)
}

// refill adds a reply's calls to the block. Its validity counts from when the request was sent, so the block never outlasts its day.
func (b *block) refill(reply Reply, sent time.Time) {
	if reply.Day != b.reply.Day {
		b.left = 0
	}
	if reply.Calls > 0 {
		b.left, b.grantedID = b.left+reply.Calls, b.pendingID
	}
	b.reply, b.expires, b.unused, b.pendingID = reply, sent.Add(reply.ValidFor), 0, 0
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
			s.reserve(b, nil, view.Index())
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
