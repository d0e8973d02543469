package revocation

import (
	"context"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The states of a revocation.
const (
	StatePending    = "pending"    // not committed, or not known to be
	StateCommitted  = "committed"  // committed through Raft: the revoked token, agent or user has lost its access
	StateRejected   = "rejected"   // the command changed nothing, for example because the subject does not exist
	StateSuperseded = "superseded" // committed without effect, because the subject had been granted access again
)

// Progress reports how far a revocation has spread.
type Progress struct {
	Origin string // the voter that accepted the revocation
	State  string
	Index  uint64 // the log index of the commit, or 0 before it
	// Confirmed lists the nodes, possibly including this one, that now refuse the subject and will after a restart. Missing lists the other
	// members, and the removed nodes that may still serve calls. Both are sorted.
	Confirmed, Missing []string
	// Removed holds the nodes in Missing that are no longer members.
	Removed map[string]Lingering
	// StopServing is the time by which every node in Missing either has received the revocation through Raft, or refuses all calls because its
	// state is too old. It is zero before the commit, and if no node is missing. It leaves allowances out.
	StopServing time.Time
	// Reason explains State to a user.
	Reason string
	// Again returns up-to-date progress for the same revocation, without waiting for confirmations. Only Sender.Revoke sets it.
	Again func(context.Context) Progress
}

// Lingering describes a removed node that may not know of its removal. Revocations cannot be sent to it.
type Lingering struct {
	// Stale is when the node's state becomes too old. Stops is later if an allowance lets the node serve beyond that.
	Stale, Stops time.Time
}

// delivery tracks the sending of one revocation to the leader and the other nodes. Sender.mu protects all fields except event, which is
// immutable.
type delivery struct {
	event Event
	relay bool      // true if another node created the event, and this node only forwards it as a fallback
	due   time.Time // when to start sending

	state    string
	index    uint64
	err      error     // the reason for the rejection, or the error of the last submission
	settled  time.Time // when the event reached the local state through Raft, or was rejected; zero until then
	recorded bool      // the local state contains the revocation's record

	confirmed map[string]bool     // the other nodes that are known to enforce the revocation
	queued    map[*sendQueue]bool // the queues to which the delivery was added
	waiting   int                 // how many calls of Sender.Revoke are waiting for this delivery
	changed   chan struct{}
}

func newDelivery(e Event) *delivery {
	return &delivery{
		event: e, state: StatePending,
		confirmed: map[string]bool{}, queued: map[*sendQueue]bool{}, changed: make(chan struct{}),
	}
}

func (d *delivery) id() string { return d.event.Revocation.ID }

func (d *delivery) notify() {
	close(d.changed)
	d.changed = make(chan struct{})
}

// needsPush reports whether the event should still be sent directly to other nodes. Once it has been committed, only the node that created
// it keeps sending.
func (d *delivery) needsPush() bool {
	return d.settled.IsZero() || (d.state == StateCommitted && d.recorded && !d.relay)
}

func (d *delivery) confirm(node string) {
	if !d.confirmed[node] {
		d.confirmed[node] = true
		d.notify()
	}
}

// missing returns the given nodes that have not confirmed that they enforce the revocation.
func (d *delivery) missing(nodes []string) []string {
	var missing []string
	for _, n := range nodes {
		if !d.confirmed[n] {
			missing = append(missing, n)
		}
	}
	return missing
}

// markCommitted records that the leader has committed the event at this log index.
func (d *delivery) markCommitted(index uint64) {
	if d.state == StatePending {
		d.state = StateCommitted
		d.index = index
		d.err = nil
		d.notify()
	}
}

// recordFailure records why the event is still pending.
func (d *delivery) recordFailure(err error) {
	if d.state == StatePending {
		d.err = err
	}
}

// reject marks the event as rejected and returns true, unless the event's outcome is already known.
func (d *delivery) reject(err error, now time.Time) bool {
	if !d.settled.IsZero() {
		return false
	}
	d.state = StateRejected
	d.err = err
	d.settled = now
	d.notify()
	return true
}

// settle records the event's outcome if the event has reached the local state through Raft. The revocation's record may already have been
// purged from the state, so it also suffices that the state has passed the log index of the commit.
func (d *delivery) settle(view raftfsm.View, now time.Time) {
	if !d.settled.IsZero() {
		return
	}
	r, found := view.Revocation(d.id())
	switch {
	case found && r.Superseded:
		d.state = StateSuperseded
		d.index = r.CreateIndex
		d.recorded = true
	case found:
		d.state = StateCommitted
		d.index = r.CreateIndex
		d.recorded = true
	case d.index == 0 || d.index > view.Index():
		return
	}
	d.err, d.settled = nil, now
	d.notify()
}

// isFinished reports whether the sender can forget the delivery. If the event left no record in the state, for example because it was
// rejected, the delivery is kept for pushAfterCommit. Otherwise a lagging node could send the event again, and this node would enforce it
// again.
func (d *delivery) isFinished(nodes []string, now time.Time, allowance time.Duration) bool {
	switch {
	case d.settled.IsZero() || d.waiting > 0:
		return false
	case now.Sub(d.settled) >= max(pushAfterCommit, allowance):
		return true
	case !d.recorded:
		return now.Sub(d.settled) >= pushAfterCommit
	default:
		return !d.needsPush() || len(d.missing(nodes)) == 0
	}
}

// progress returns the delivery's Progress. node is this node's id, and self is true if this node counts as having confirmed.
func (d *delivery) progress(node string, self bool, others []string) Progress {
	p := Progress{Origin: d.event.Revocation.Origin, State: d.state, Index: d.index}
	if d.err != nil {
		p.Reason = d.err.Error()
	}
	if d.state == StateSuperseded {
		p.Reason = "the subject was granted access again after the revocation was requested"
	}
	p.Missing = d.missing(others)
	for _, n := range others {
		if d.confirmed[n] {
			p.Confirmed = append(p.Confirmed, n)
		}
	}
	if self {
		p.Confirmed = append(p.Confirmed, node)
	} else {
		p.Missing = append(p.Missing, node)
	}
	slices.Sort(p.Confirmed)
	slices.Sort(p.Missing)
	return p
}
