package access

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// sweepInterval is how soon idle work notices a change of the state, an expiry or staleness.
	sweepInterval = 250 * time.Millisecond
	// fullSweepInterval is how soon it notices changes that no record shows: policies may read the time, and groups expire.
	fullSweepInterval = 10 * time.Second
)

// State is the replicated state, including pending revocations.
type State interface{ Read() raftfsm.View }

// Freshness knows the proven age of this node's state.
type Freshness interface {
	// Within returns the age, and an error if it exceeds both the cluster's bound and the allowance.
	Within(allowance time.Duration) (age time.Duration, err error)
}

// Pending announces revocations that were pushed to this node before its replica has applied them.
type Pending interface {
	// Added calls f with each new revocation until stop is called.
	Added(f func(raftfsm.Revocation)) (stop func())
}

// Monitor holds the guards of all open work on a node.
type Monitor struct {
	state     State
	freshness Freshness

	drains atomic.Int32 // the node is draining while this is not zero

	mu     sync.Mutex // protects guards
	guards map[*Guard]struct{}
}

// NewMonitor returns a Monitor. Idle work is ended only while Run is running.
func NewMonitor(state State, freshness Freshness) *Monitor {
	return &Monitor{state: state, freshness: freshness, guards: map[*Guard]struct{}{}}
}

// Guard starts to watch a piece of work. The caller must close the guard.
func (m *Monitor) Guard(ctx context.Context, holder Holder, terms Terms) *Guard {
	g := &Guard{monitor: m, holder: holder, terms: terms, began: time.Now()}
	g.ctx, g.cancel = context.WithCancelCause(ctx)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.guards[g] = struct{}{}
	return g
}

func (m *Monitor) remove(g *Guard) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.guards, g)
}

func (m *Monitor) open() []*Guard {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Collect(maps.Keys(m.guards))
}

// Run ends idle work that may not continue, until ctx ends.
func (m *Monitor) Run(ctx context.Context, pending Pending) {
	// The sweep runs inside the callback, so the work has ended before this node confirms the revocation.
	defer pending.Added(func(r raftfsm.Revocation) { m.sweep(revoking(m.state.Read(), &r)) })()
	health.ReportJob(ctx, nil)
	tracker := NewTracker(fullSweepInterval)
	for ctx.Err() == nil {
		view := m.state.Read()
		revocations := view.WatchRevocations()
		m.sweep(tracker.Next(view))
		pause, cancel := context.WithTimeout(ctx, retry.UntilBeat(sweepInterval))
		_ = revocations.Wait(pause) // a revocation cuts the pause short
		cancel()
	}
}

// sweep ends the streams of a stale node, and evaluates the guards that are due or that the changes may concern.
func (m *Monitor) sweep(changes Changes) {
	guards := m.open()
	if len(guards) == 0 {
		return
	}
	_, stale := m.freshness.Within(0)
	for _, g := range guards {
		var isDue bool
		var terms Terms
		task.Locked(&g.mu, func() { isDue, terms = !g.evaluated || g.isDueLocked(), g.terms })
		if isDue || changes.MayConcern(g.holder, terms.Credentials) {
			_ = g.checkAccess(true) // the work learns the reason from its context
		}
		if stale != nil && terms.Kind == Stream {
			if _, err := g.checkFreshness(); err != nil {
				g.End(err)
			}
		}
	}
}

// EndSession ends all work whose Terms name the session.
func (m *Monitor) EndSession(session string) {
	for _, g := range m.open() {
		if session != "" && g.Terms().Session == session {
			g.End(ErrSessionDeleted)
		}
	}
}

// Drain prepares the node to stop. Streams end, responses that are held back for staleness fail, and other calls continue.
// A node that does not stop after all calls undo.
func (m *Monitor) Drain() (undo func()) {
	m.drains.Add(1)
	m.sweep(Changes{isAnything: true})
	return sync.OnceFunc(func() { m.drains.Add(-1) })
}

func (m *Monitor) isDraining() bool { return m.drains.Load() > 0 }

// Stop ends all open work, so that clients get an error instead of a broken connection.
func (m *Monitor) Stop() {
	for _, g := range m.open() {
		g.End(ErrNodeStopped)
	}
}
