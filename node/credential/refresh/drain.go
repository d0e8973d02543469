package refresh

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// drainPollInterval is how often Drain looks whether the refreshes have finished.
const drainPollInterval = 20 * time.Millisecond

// Pause keeps this node from beginning refreshes, even if it leads, until resume is called. Refreshes that have begun continue.
func (r *Refresher) Pause() (resume func()) {
	r.pauses.Add(1)
	return sync.OnceFunc(func() { r.pauses.Add(-1) })
}

// Drain waits until no refresh is running and the outbox is empty. The cluster then has every token that was issued to this node.
func (r *Refresher) Drain(ctx context.Context) error {
	for {
		unfinished := r.countUnfinished()
		if unfinished == 0 {
			return nil
		}
		if retry.Sleep(ctx, drainPollInterval) != nil {
			return fmt.Errorf("node %s has token requests whose results the cluster has not stored yet (%d)", r.Node, unfinished)
		}
	}
}

// countUnfinished counts the attempts that are running or in the outbox. A refresh is in the outbox for only a part of its run, and the
// outbox also holds authorization codes and the attempts of earlier processes.
func (r *Refresher) countUnfinished() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	count := len(r.running)
	for _, e := range r.Outbox.Entries() {
		if _, isRunning := r.running[e.Attempt]; !isRunning {
			count++
		}
	}
	return count
}
