package revocation

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Run delivers pending events until ctx ends. Call it once.
func (s *Sender) Run(ctx context.Context) {
	var work task.Background
	defer work.Wait()
	work.Keep(ctx, s.leader.run)
	work.Keep(ctx, s.watch)
	work.Keep(ctx, s.retryWrites)
	task.Keep(ctx, func(context.Context) { s.runRounds(ctx, &work) }) // the send queues outlast a round that panics
}

func (s *Sender) runRounds(ctx context.Context, work *task.Background) {
	for {
		changed := s.pending.Changed() // subscribe before reading, so that no change is missed
		timer := time.After(s.round(ctx, work))
		select {
		case <-changed:
		case <-s.poked:
		case <-timer:
		case <-ctx.Done():
			return
		}
	}
}

// watch wakes the loop in Run whenever a revocation reaches the local state through Raft.
func (s *Sender) watch(ctx context.Context) {
	for {
		applied := s.source.Read().WatchRevocations()
		s.poke()
		if applied.Wait(ctx) != nil {
			return
		}
	}
}

// retryWrites periodically retries the events that could not be written to disk.
func (s *Sender) retryWrites(ctx context.Context) {
	for {
		changed := s.pending.Changed()
		var later <-chan time.Time
		if s.pending.hasUnwritten() {
			later = time.After(tick)
		}
		select {
		case <-later:
			s.pending.retryWrites()
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// round is one iteration of Run. It drops the pending events whose outcome is known, queues the others for sending, and returns the delay
// until the next round. No other code drops pending events.
func (s *Sender) round(ctx context.Context, work *task.Background) time.Duration {
	view := s.source.Read()
	nodes := s.targets(view)
	task.Locked(&s.mu, func() { s.syncRoutes(ctx, work, nodes) })
	settled, committed, pause := s.advance(view, nodes)
	for _, id := range settled {
		if err := s.pending.Drop(id); err != nil {
			s.log.Warn("cannot delete the file of a completed revocation: it stays until the next start", "revocation", id, "error", err)
		}
	}
	for _, d := range committed {
		s.confirmApplied(d, nodes)
	}
	return pause
}

// advance queues the deliveries that are due. It returns the ids of the pending events whose outcome is known, the queued deliveries that
// are committed, and the delay until the next one is due.
func (s *Sender) advance(view raftfsm.View, nodes []string) (settled []string, committed []*delivery, pause time.Duration) {
	now, pending := time.Now(), s.pending.List()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range pending {
		d := s.track(e, now)
		if d.settle(view, now); !d.settled.IsZero() {
			settled = append(settled, d.id())
		}
	}
	pause, allowance := time.Hour, s.Allowance()
	for id, d := range s.open {
		d.settle(view, now) // repeat this for all deliveries, because Revoke may be waiting for an event that is not in the pending list
		if d.isFinished(nodes, now, allowance) || (len(s.open) > 2*maxPending && !d.settled.IsZero() && d.waiting == 0) {
			delete(s.open, id)
			continue
		}
		if wait := d.due.Sub(now); wait > 0 {
			pause = min(pause, wait)
			continue
		}
		pause = min(pause, tick)
		s.enqueue(d)
		if d.state == StateCommitted {
			committed = append(committed, d)
		}
	}
	return settled, committed, pause
}

// targets returns the nodes to which this node pushes: all others if it is a voter, and none otherwise.
func (s *Sender) targets(view raftfsm.View) []string {
	n, ok := view.Node(s.node)
	if !ok || n.Role != raftfsm.RoleVoter || n.Removed() {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(s.peers.Nodes()), func(n string) bool { return n == s.node })
}

// syncRoutes starts a send queue for each of the given nodes that has none, and stops the queues of all other nodes. The caller must hold
// s.mu.
func (s *Sender) syncRoutes(ctx context.Context, work *task.Background, nodes []string) {
	slices.Sort(nodes)
	for node, r := range s.routes {
		if _, member := slices.BinarySearch(nodes, node); !member {
			r.stop()
			delete(s.routes, node)
		}
	}
	for _, node := range nodes {
		if _, ok := s.routes[node]; ok {
			continue
		}
		l := newSendQueue(node, func(ctx context.Context, d *delivery) error { return s.push(ctx, node, d) },
			func(d *delivery) bool { return s.needsPushTo(node, d) }, s.log)
		ctx, stop := context.WithCancel(ctx)
		s.routes[node] = &route{sendQueue: l, stop: stop}
		work.Keep(ctx, l.run)
	}
}

// track returns the delivery of a pending event, and creates it if necessary. An event that another node created is forwarded only after a
// delay (relayAfter). The caller must hold s.mu.
func (s *Sender) track(e Event, now time.Time) *delivery {
	d, ok := s.open[e.Revocation.ID]
	if !ok {
		d = newDelivery(e)
		d.relay = e.Revocation.Origin != s.node
		if d.relay {
			d.due = now.Add(relayAfter + rand.N(relayAfter))
		}
		s.open[d.id()] = d
	}
	return d
}

// enqueue adds a delivery to the queues that need it and do not have it yet. The caller must hold s.mu.
func (s *Sender) enqueue(d *delivery) {
	give := func(l *sendQueue) {
		if !d.queued[l] {
			d.queued[l] = true
			l.put(d)
		}
	}
	if d.state == StatePending {
		give(s.leader)
	}
	for node, r := range s.routes {
		if d.needsPush() && !d.confirmed[node] {
			give(r.sendQueue)
		}
	}
}

// needsSubmit reports whether the event must still be submitted to the leader.
func (s *Sender) needsSubmit(d *delivery) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open[d.id()] == d && d.state == StatePending
}

// needsPushTo reports whether the event must still be pushed to node.
func (s *Sender) needsPushTo(node string, d *delivery) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open[d.id()] == d && d.needsPush() && !d.confirmed[node]
}

func (s *Sender) push(ctx context.Context, node string, d *delivery) error {
	if err := s.peers.Push(ctx, node, d.event); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	d.confirm(node)
	return nil
}

func (s *Sender) submit(ctx context.Context, d *delivery) error {
	index, err := s.peers.Submit(ctx, d.event)
	if err == nil && index == 0 {
		err = errors.New("the leader did not return the index of the commit")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case errors.Is(err, ErrRejected):
		if d.reject(err, time.Now()) {
			s.log.Warn("a revocation was rejected: its subject is no longer refused", "revocation", d.id(),
				"kind", d.event.Revocation.Kind, "subject", d.event.Revocation.Subject, "error", err)
		}
	case err != nil:
		d.recordFailure(err)
		return err
	default:
		d.markCommitted(index)
	}
	s.poke()
	return nil
}
