package outbox

import (
	"sync"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// syncGroup lets concurrent operations share one fsync of the directory.
//
// After a failed fsync the kernel may treat the unwritten data as written, so that the next fsync succeeds without it. A failure therefore
// fails every operation that had already begun. Only operations that begin afterwards can succeed.
type syncGroup struct {
	sync func() error

	mu       sync.Mutex // protects the following
	running  bool
	next     *round // nil if no caller is waiting for another sync to start
	failures uint64
	failure  error // the error of the most recent failed fsync
}

// round is one fsync of the directory. done is closed when it has finished.
type round struct{ done chan struct{} }

// begin must be called before changing the directory. Pass its result to commit.
func (g *syncGroup) begin() (began uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.failures
}

// commit waits for an fsync that starts after the call. It returns an error if any fsync has failed since begin.
func (g *syncGroup) commit(began uint64) error {
	var r *round
	task.Locked(&g.mu, func() {
		if g.next == nil {
			g.next = &round{done: make(chan struct{})}
		}
		r = g.next
		if !g.running {
			g.running = true
			task.Go(g.run)
		}
	})

	<-r.done
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.failures != began {
		return g.failure
	}
	return nil
}

// run syncs the directory repeatedly until no caller is waiting.
func (g *syncGroup) run() {
	for {
		r := g.nextRound()
		if r == nil {
			return
		}
		err := task.Run(g.sync)
		g.mu.Lock()
		if err != nil {
			g.failures++
			g.failure = err
		}
		g.mu.Unlock()
		close(r.done)
	}
}

func (g *syncGroup) nextRound() *round {
	g.mu.Lock()
	defer g.mu.Unlock()
	r := g.next
	g.next = nil
	g.running = r != nil
	return r
}
