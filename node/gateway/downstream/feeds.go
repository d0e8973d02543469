package downstream

import (
	"context"
	"sync"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// feeds holds the subscriptions to upstream sessions that supply a client's GET stream. That stream restarts whenever the client
// subscribes to other resources. The feeds are drained first, because simply cancelling them would drop the messages that they have
// already taken from their sessions.
type feeds struct {
	mu         sync.Mutex // protects the following
	isDraining bool
	running    map[*feed]struct{}
}

type feed struct {
	stop  context.CancelFunc
	ended chan struct{}
}

// feedsKey is the context key of the feeds, which reach the proxy through the subrequests of /mcp.
type feedsKey struct{}

// Feed runs relay, which passes a session's messages to the stream that ctx belongs to. When taking ends, relay must take no more messages,
// deliver those that it has, and return.
func Feed(ctx context.Context, relay func(taking context.Context) error) error {
	all, ok := ctx.Value(feedsKey{}).(*feeds)
	if !ok {
		return relay(ctx)
	}
	taking, stop := context.WithCancel(ctx)
	defer stop()
	if err := all.run(stop, func() error { return relay(taking) }); taking.Err() == nil {
		return err
	}
	<-ctx.Done() // an earlier end would count as a failure of the upstream
	return context.Cause(ctx)
}

func (all *feeds) run(stop context.CancelFunc, relay func() error) error {
	f := &feed{stop: stop, ended: make(chan struct{})}
	if !all.add(f) {
		stop()
		return nil
	}
	defer all.remove(f)
	return relay()
}

func (all *feeds) add(f *feed) (isAdded bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if !all.isDraining {
		all.running[f] = struct{}{}
	}
	return !all.isDraining
}

func (all *feeds) remove(f *feed) {
	all.mu.Lock()
	defer all.mu.Unlock()
	delete(all.running, f)
	close(f.ended)
}

// drain stops the feeds, and waits until they have delivered their messages.
func (all *feeds) drain() {
	var stopped []*feed
	task.Locked(&all.mu, func() {
		all.isDraining = true
		for f := range all.running {
			f.stop()
			stopped = append(stopped, f)
		}
	})
	for _, f := range stopped {
		<-f.ended
	}
}
