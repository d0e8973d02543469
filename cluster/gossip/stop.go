package gossip

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// leaveWait bounds Leave if its context has no earlier deadline.
const leaveWait = 10 * time.Second

var errStopped = errors.New("gossip has stopped")

// spawn runs f in a goroutine that Close waits for. It returns false if gossip has stopped.
func (g *Gossip) spawn(f func()) bool {
	g.stopMu.Lock()
	defer g.stopMu.Unlock()
	if g.ctx.Err() != nil {
		return false
	}
	g.work.Go(f)
	return true
}

func (g *Gossip) every(interval time.Duration, asked <-chan struct{}, f func()) {
	tick := time.Tick(interval)
	for {
		select {
		case <-tick:
		case <-asked:
		case <-g.ctx.Done():
			return
		}
		f()
	}
}

// Leave announces that this node is stopping, then stops. An error means that peers may have missed the announcement and will declare the
// node dead instead.
func (g *Gossip) Leave(ctx context.Context) error {
	if !g.stop() {
		return errStopped
	}
	defer close(g.stopped)
	if err := ctx.Err(); err != nil {
		return errors.Join(fmt.Errorf("gossip: stopping without an announcement: %w", err), g.shutdown())
	}
	wait := leaveWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = max(min(wait, time.Until(deadline)), 2*time.Millisecond) // keep the wait positive, because memberlist treats 0 as no timeout
	}
	g.spread(wait/2, true)
	err := g.list.Leave(wait / 2)
	if err != nil {
		err = fmt.Errorf("gossip: others may not know that this node left: %w", err)
	}
	return errors.Join(err, g.shutdown())
}

// Close stops gossip without telling the other nodes. Probes that memberlist has already started may run for a few more seconds.
func (g *Gossip) Close() error {
	if !g.stop() {
		<-g.stopped
		return nil
	}
	defer close(g.stopped)
	return g.shutdown()
}

// stop ends this package's goroutines. It returns false if they were already stopped.
func (g *Gossip) stop() bool {
	var first bool
	task.Locked(&g.stopMu, func() {
		first = g.ctx.Err() == nil
		g.cancel()
	})
	g.work.Wait()
	return first
}

func (g *Gossip) shutdown() error {
	defer g.log.mute()
	if err := g.list.Shutdown(); err != nil {
		return fmt.Errorf("gossip: stop: %w", err)
	}
	return nil
}
