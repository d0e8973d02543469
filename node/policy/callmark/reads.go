package callmark

import (
	"context"
	"sync"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// maxReads is how many reads of the leader's commit index one node has under way. With only one, a call that arrives during a read would
// wait for two round trips. Without a limit, a node's calls would become the leader's load.
const maxReads = 64

// sharedReads lets concurrent calls share a read. A call only ever joins a read that has not begun, because the leader may have committed a
// mark after a running read took its index.
type sharedReads struct {
	catchUp func(context.Context) error
	running chan struct{} // has an element for each read that is under way

	mu   sync.Mutex // protects next
	next *read      // nil unless a read waits to begin
}

type read struct {
	done chan struct{}
	err  error
}

func newSharedReads(catchUp func(context.Context) error) *sharedReads {
	return &sharedReads{catchUp: catchUp, running: make(chan struct{}, maxReads)}
}

func (s *sharedReads) await(ctx context.Context) error {
	r := s.join()
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (s *sharedReads) join() *read {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next == nil {
		r := &read{done: make(chan struct{})}
		s.next = r
		task.Go(func() { s.run(r) })
	}
	return s.next
}

func (s *sharedReads) run(r *read) {
	s.running <- struct{}{}
	task.Locked(&s.mu, func() { s.next = nil })
	ctx, cancel := context.WithTimeout(context.Background(), leaderTimeout)
	defer cancel()
	r.err = task.Run(func() error { return s.catchUp(ctx) })
	<-s.running
	close(r.done)
}
