package dailycap

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// leaderTimeout is how long a reservation waits for a leader. It covers an election.
const leaderTimeout = 10 * time.Second

// reservation is a request to the leader, for which all calls that need one of its blocks wait.
type reservation struct {
	call *Call // whose token the request carries; nil if it only gives calls back
	done chan struct{}
	err  error
}

// reserveEmpty starts to refill those of a call's empty blocks for which no request is under way. It returns the reservation to wait for.
func (s *Blocks) reserveEmpty(view raftfsm.View, empty []*block, call *Call) *reservation {
	// If one cap seems to be spent, only ask about that one, so that a call which will be refused reserves nothing under the others.
	if i := slices.IndexFunc(empty, func(b *block) bool { return b.obtainable(view) == 0 }); i >= 0 {
		empty = empty[i : i+1]
	}
	idle := slices.DeleteFunc(slices.Clone(empty), func(b *block) bool { return b.reserving != nil })
	if len(idle) == 0 {
		return empty[0].reserving
	}
	return s.reserve(view, idle, call)
}

// obtainable estimates how many more calls this node can make today under the block's cap. The node's own clock only sizes requests.
func (b *block) obtainable(view raftfsm.View) uint32 {
	now := time.Now()
	if !b.isCurrent(now) {
		perDay := PerDay(view, b.key)
		return perDay - min(perDay, view.DailyCount(b.key, raftfsm.DayOf(now)).Reserved)
	}
	perDay, reserved := b.count(view)
	return b.left + perDay - min(perDay, reserved)
}

// demand returns how many of the calls that wait for the block all their caps would let through. Counting the others would let a caller
// with a small cap strand a cap that it shares with other callers.
func (b *block) demand(view raftfsm.View) (calls uint32) {
	room := map[*block]uint32{}
	isSpent := func(other *block) bool {
		if _, isKnown := room[other]; !isKnown {
			room[other] = other.obtainable(view)
		}
		return room[other] == 0
	}
	for w := range b.waiters {
		if slices.ContainsFunc(w.blocks, isSpent) {
			continue
		}
		for _, other := range w.blocks {
			room[other]--
		}
		calls++
	}
	return calls
}

// reserve asks the leader to refill blocks. The request does not end with its call, because others may wait for it.
func (s *Blocks) reserve(view raftfsm.View, blocks []*block, call *Call) *reservation {
	r := &reservation{call: call, done: make(chan struct{})}
	wants := make([]Want, len(blocks))
	for i, b := range blocks {
		for b.pendingID == 0 {
			b.pendingID = rand.Uint64()
		}
		b.reserving = r
		wants[i] = Want{Kind: b.key.Kind, Name: b.key.Name, ID: b.pendingID, Unused: b.unused, UnusedOf: b.grantedID, Waiting: b.demand(view)}
	}
	request := Request{Call: call, Want: wants[0], More: wants[1:], Index: view.Index()}
	task.Go(func() {
		defer close(r.done)
		sent := time.Now()
		reply, err := task.Get(func() (Reply, error) { return s.askUntilAnswered(request) })
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, b := range blocks {
			b.reserving = nil
		}
		if err != nil {
			r.err = fmt.Errorf("reserve calls under the daily cap of %s: %w", blocks[0].key, err)
			return
		}
		replies := append([]Reply{reply}, reply.More...)
		for i := range min(len(blocks), len(replies)) {
			blocks[i].refill(replies[i], sent)
		}
	})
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
		b.left += reply.Calls
		b.grantedID = b.pendingID
	}
	b.reply, b.expires = reply, sent.Add(reply.ValidFor)
	b.unused, b.pendingID = 0, 0
}
