package cluster

import (
	"context"
	"errors"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// A request to a crashed leader would wait for its full timeout, long after a new leader has been elected. The code below cancels such
// requests as soon as the leader changes.

// errLeaderChanged means that a new leader was elected before the previous one responded.
var errLeaderChanged = errors.New("the leader changed before it responded")

// leaderChanges broadcasts changes of leader to any number of waiters.
type leaderChanges struct {
	seen chan raft.Observation // signalled on each change

	mu      sync.Mutex // protects the following
	changed chan struct{}
}

func newLeaderChanges() *leaderChanges {
	return &leaderChanges{seen: make(chan raft.Observation, 1), changed: make(chan struct{})}
}

// observe subscribes to the leader changes of a Raft instance.
func (s *leaderChanges) observe(r *raft.Raft) {
	r.RegisterObserver(raft.NewObserver(s.seen, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	}))
}

// run wakes the waiters after each change, until ctx ends.
func (s *leaderChanges) run(ctx context.Context) {
	for {
		select {
		case <-s.seen:
		case <-ctx.Done():
			return
		}
		s.mu.Lock()
		close(s.changed)
		s.changed = make(chan struct{})
		s.mu.Unlock()
	}
}

// next returns a channel that is closed at the next change.
func (s *leaderChanges) next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changed
}

// whileLeads returns a context that ends with errLeaderChanged as soon as another node is the leader, or none can be.
func (ld *leadership) whileLeads(ctx context.Context, leader string) (context.Context, context.CancelFunc) {
	return cancelAfter(ctx, func(ctx context.Context) { ld.awaitSuccessor(ctx, leader) })
}

// cancelAfter runs wait in a goroutine, and returns a context that is cancelled with errLeaderChanged when wait returns.
func cancelAfter(ctx context.Context, wait func(context.Context)) (context.Context, context.CancelFunc) {
	ctx, end := context.WithCancelCause(ctx)
	task.Go(func() {
		defer end(errLeaderChanged)
		wait(ctx)
	})
	return ctx, func() { end(nil) }
}

// awaitSuccessor blocks until a different node than the given one has become the leader, none can be elected, or ctx ends.
func (ld *leadership) awaitSuccessor(ctx context.Context, leader string) {
	for {
		changed := ld.changes.next()
		if now := ld.Leader(); (now != "" && now != leader) || ld.isLeaderless() {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
