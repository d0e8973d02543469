package revocation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// ErrRejected means that a revocation's command was applied but changed nothing. The wrapping error gives the reason.
var ErrRejected = errors.New("the revocation was rejected")

const (
	// relayAfter is how long a node waits before it forwards an event that another node created. Random jitter up to the same length is added.
	// Most events have reached all nodes through Raft by then, so forwarding them earlier would only add load.
	relayAfter = 400 * time.Millisecond
	// pushAfterCommit is how long after the commit the node that created an event keeps sending it to nodes that have not confirmed it. A node
	// that has not received the commit by then refuses calls anyway, unless onStale lets it serve for longer (see Sender.Allowance).
	pushAfterCommit = 30 * time.Second
	// tick is how often the sender polls for changes of which it is not notified: membership, other nodes' progress in the Raft log, and free
	// disk space.
	tick = time.Second
	// waitTick is the shorter polling interval that Revoke uses while its caller waits.
	waitTick = 100 * time.Millisecond
	// While more than manyMissing nodes have not confirmed, Revoke polls instead of waking up for each confirmation.
	manyMissing = 64
)

// Peers is the sender's access to the other nodes. Push and Submit must honour ctx and be safe for concurrent use.
type Peers interface {
	// Nodes returns all members except this node.
	Nodes() []string
	// Lingering returns, by id, the removed nodes that may still serve calls. The caller may modify the map.
	Lingering() map[string]Lingering
	// LastHeard returns, by node id, the latest time at which the leader may have told that node that its state is up to date. A node stops
	// serving calls MaxStaleness after that time, unless it reaches the leader again. Nodes for which the time is unknown are omitted.
	LastHeard(ctx context.Context) map[string]time.Time
	// MaxStaleness returns how long a node keeps serving calls after the leader last told it that its state is up to date.
	MaxStaleness(node string) time.Duration
	// Push sends the event directly to a node. It returns nil once that node has stored the event and enforces it, or already has it through
	// Raft.
	Push(ctx context.Context, node string, e Event) error
	// Submit asks the leader, which may be this node, to commit the event through Raft, and returns the log index of the commit. An error that
	// wraps ErrRejected is final. After any other error the sender submits the event again.
	//
	// Many nodes may submit the same event, and all must get the same result. So the leader should return the existing index for an event that
	// is already committed, and deduplicate by the revocation's id.
	Submit(ctx context.Context, e Event) (index uint64, err error)
}

// Source is this node's copy of the replicated state.
type Source interface{ Read() raftfsm.View }

// Sender sends each pending revocation to the leader and the other nodes, until the local replicated state shows its outcome.
type Sender struct {
	// Allowance returns for how long a node that is cut off from the leader may keep serving. Revocations are pushed to such nodes for as
	// long. It may be replaced before Run.
	Allowance func() time.Duration

	node    string
	pending *Pending
	peers   Peers
	source  Source
	applied func(node string, index uint64) bool
	log     *slog.Logger
	poked   chan struct{}

	mu     sync.Mutex // protects the following; acquired before the locks of Pending and the queues
	open   map[string]*delivery
	leader *sendQueue
	routes map[string]*route // by node
}

// route is the queue to one node, with the function that stops it.
type route struct {
	*sendQueue
	stop context.CancelFunc
}

// NewSender returns a node's sender. applied, which may be nil, reports whether another node is known to have applied the Raft log up to an
// index. Such a node enforces every revocation committed up to there, so it counts as having confirmed them even if this node cannot reach
// it.
func NewSender(
	node string, p *Pending, peers Peers, source Source, applied func(node string, index uint64) bool, log *slog.Logger,
) *Sender {
	if applied == nil {
		applied = func(string, uint64) bool { return false }
	}
	s := &Sender{
		node: node, pending: p, peers: peers, source: source, applied: applied, log: log,
		Allowance: func() time.Duration { return 0 },
		poked:     make(chan struct{}, 1), open: map[string]*delivery{}, routes: map[string]*route{},
	}
	s.leader = newSendQueue("leader", s.submit, s.needsSubmit, log)
	return s
}

// Revoke enforces a verified event on this node, has the leader commit it and, on a voter, sends it to all other nodes. It needs Run to be
// running, and may be called again with the same event.
//
// Revoke returns once the local state shows the outcome. With wait, it also waits until every node has confirmed the revocation or has
// stopped serving calls. If ctx ends first, it returns the progress so far, and delivery continues in the background.
//
// An error wraps ErrRejected if the leader rejected the event. Any other error means that this node did not accept it.
func (s *Sender) Revoke(ctx context.Context, e Event, wait bool) (Progress, error) {
	d, err := s.acquire(e)
	if err != nil {
		return Progress{}, err
	}
	defer s.release(d)
	var heard map[string]time.Time
	for ended := false; ; {
		p, settled, changed := s.snapshot(d)
		if wait && !settled.IsZero() && len(p.Missing) > 0 && heard == nil {
			heard = s.peers.LastHeard(ctx) // ask only once: a node that reaches the leader from now on must apply the revocation before it serves
		}
		if p.State == StateCommitted {
			p.StopServing = s.stopServing(p, cmp.Or(settled, time.Now()), heard)
		}
		switch {
		case p.State == StateRejected:
			return p, s.reason(d)
		case ended, p.State == StateSuperseded, !settled.IsZero() && (!wait || !time.Now().Before(p.StopServing)):
			p.Again = func(ctx context.Context) Progress { return s.progress(ctx, d) }
			return p, nil
		}
		if len(p.Missing) > manyMissing { // only poll: recounting after each of so many confirmations would cost more than sending the event
			changed = nil
		}
		select {
		case <-changed:
		case <-time.After(waitTick):
		case <-ctx.Done():
			ended = true
		}
	}
}

// progress returns the current Progress of a delivery, even of a finished one. Nodes that have since received the revocation through Raft
// count as confirmed.
func (s *Sender) progress(ctx context.Context, d *delivery) Progress {
	p, settled, _ := s.snapshot(d)
	if p.State == StateCommitted && len(p.Missing) > 0 {
		p.StopServing = s.stopServing(p, cmp.Or(settled, time.Now()), s.peers.LastHeard(ctx))
	}
	return p
}

// Receive verifies, stores and enforces an event that another node pushed. A nil result is this node's confirmation, also for an event that
// it already knew or has already applied.
func (s *Sender) Receive(e Event, v Verifier) error {
	if err := e.Verify(v); err != nil {
		return err
	}
	if decided, err := s.isDecided(e); decided || err != nil {
		return err
	}
	if s.source.Read().AuthorRevoked(e.Revocation.Author) { // the leader will reject the event, so do not enforce it meanwhile
		return fmt.Errorf("receive revocation %s: %w", e.Revocation.ID, raftfsm.ErrAuthorRevoked)
	}
	_, err := s.pending.Add(e)
	return err
}

// Reachable hints that a node is reachable again or has become the leader, so that queued events are retried immediately.
func (s *Sender) Reachable(node string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r, ok := s.routes[node]; ok {
		r.retryNow()
	}
	s.leader.retryNow()
}

// acquire starts enforcing a revocation, unless it is already committed or rejected, and returns the record that tracks its sending. The
// sender keeps that record until release is called.
func (s *Sender) acquire(e Event) (*delivery, error) {
	decided, err := s.isDecided(e)
	if err == nil && !decided {
		_, err = s.pending.Add(e)
	}
	if errors.Is(err, ErrNotDurable) {
		s.log.Error("a revocation is in force but could not be written to disk", "revocation", e.Revocation.ID, "error", err)
	} else if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	d, ok := s.open[e.Revocation.ID]
	if !ok {
		d = newDelivery(e)
		s.open[d.id()] = d
	}
	d.relay, d.due = false, time.Time{}
	d.waiting++
	s.poke()
	return d, nil
}

func (s *Sender) release(d *delivery) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d.waiting--
	s.poke()
}

// isDecided reports whether this node already knows the event's outcome, so that it need not be stored.
func (s *Sender) isDecided(e Event) (bool, error) {
	id := e.Revocation.ID
	if r, ok := s.source.Read().Revocation(id); ok {
		if r.Kind != e.Revocation.Kind || r.Subject != e.Revocation.Subject {
			return false, fmt.Errorf("accept revocation %s: %w", id, ErrConflict)
		}
		return true, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	d, ok := s.open[id]
	if ok && !reflect.DeepEqual(d.event.Revocation, e.Revocation) {
		return false, fmt.Errorf("accept revocation %s: %w", id, ErrConflict)
	}
	return ok && !d.settled.IsZero(), nil
}

// stopServing returns the time by which no missing node can still serve calls without knowing of the revocation. A node serves for at
// most MaxStaleness after its last contact with the leader. heard holds the times of those contacts, and a contact after the commit brings
// the revocation with it.
func (s *Sender) stopServing(p Progress, committed time.Time, heard map[string]time.Time) (last time.Time) {
	for _, n := range p.Missing {
		proved := committed
		if at, ok := heard[n]; ok && at.Before(committed) {
			proved = at
		}
		stops := proved.Add(s.peers.MaxStaleness(n))
		if removed, ok := p.Removed[n]; ok {
			stops = removed.Stale
		}
		if stops.After(last) {
			last = stops
		}
	}
	return last
}

// snapshot returns a delivery's progress, the time at which this node learned its outcome (or zero), and a channel that signals its next
// change.
func (s *Sender) snapshot(d *delivery) (p Progress, settled time.Time, changed <-chan struct{}) {
	members := s.peers.Nodes()
	removed := s.peers.Lingering() // read second, so that a node that is being removed is in at least one of the two
	others := slices.AppendSeq(slices.Clone(members), maps.Keys(removed))
	slices.Sort(others)
	others = slices.Compact(others)
	s.confirmApplied(d, others)
	kept := s.pending.isDurable(d.id())
	s.mu.Lock()
	defer s.mu.Unlock()
	p = d.progress(s.node, kept || !d.settled.IsZero(), others)
	maps.DeleteFunc(removed, func(node string, _ Lingering) bool { return d.confirmed[node] })
	p.Removed = removed
	return p, d.settled, d.changed
}

func (s *Sender) reason(d *delivery) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return d.err
}

// confirmApplied marks the nodes that have received the revocation through Raft as confirmed.
func (s *Sender) confirmApplied(d *delivery, nodes []string) {
	var index uint64
	var missing []string
	task.Locked(&s.mu, func() { index, missing = d.index, d.missing(nodes) })
	if index == 0 {
		return
	}
	for _, n := range missing {
		if s.applied(n, index) { // applied is a callback, so it runs without the lock
			task.Locked(&s.mu, func() { d.confirm(n) })
		}
	}
}

func (s *Sender) poke() {
	select {
	case s.poked <- struct{}{}:
	default:
	}
}
