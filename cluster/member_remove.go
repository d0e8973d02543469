package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// ErrQuorum means that a change would leave the cluster without a majority of live voters.
var ErrQuorum = errors.New("more than half of the remaining voters must be alive")

// Removal is a request to end a node's membership.
type Removal struct {
	ID, By string
	// Force skips the check that a majority of the remaining voters is alive, and does not wait for the node's outbox.
	Force bool
	// IsCompromised also rotates the session keyring, which ends every client's session, and does not wait for the node's outbox. It works
	// for a node that has already left, too.
	IsCompromised bool
	// IsSwitchedOff declares that the node will never serve calls again, so that it does not linger. It works after the removal, too.
	IsSwitchedOff bool
}

// RemoveNode ends a node's membership. A leader could not learn the outcome of its own removal, so it transfers leadership and returns
// ErrNotLeader, and the caller retries at the next leader.
func (mb *membership) RemoveNode(ctx context.Context, r Removal) (raftfsm.Result, error) {
	if !mb.leadership.Leads() {
		return raftfsm.Result{}, ErrNotLeader
	}
	if !r.Force {
		if err := mb.awaitRemovable(ctx, r.ID); err != nil {
			return raftfsm.Result{}, err
		}
	}
	if r.ID == mb.id {
		if err := mb.writer.Transfer(""); err != nil {
			return raftfsm.Result{}, err
		}
		return raftfsm.Result{}, ErrNotLeader
	}
	if !r.Force && !r.IsCompromised {
		if err := mb.drainVoter(ctx, r.ID); err != nil {
			return raftfsm.Result{}, err
		}
	}
	retires := !r.IsCompromised && mb.Read().Has(raftfsm.FeatureRetiredNodes)
	res, err := mb.writer.Apply(ctx, &raftfsm.RemoveNode{Time: time.Now().UnixMilli(), ID: r.ID, By: r.By, Retires: retires})
	if err != nil {
		return res, err
	}
	mb.reconcileSoon()
	// Wait before writing again: while a removed voter is in the configuration, the others may be no quorum.
	if err := mb.awaitLeftRaft(ctx, r.ID); err != nil {
		return res, err
	}
	if err := mb.limitServing(ctx, r, res.Index); err != nil {
		mb.log.Warn("cannot record when a removed node stops serving: revocations may count it for longer", "node", r.ID, "error", err)
	}
	return res, nil
}

// limitServing records for how long a node lingers. It follows the RemoveNode command, whose log index is given, because the node could
// renew its allowance until then.
func (mb *membership) limitServing(ctx context.Context, r Removal, index uint64) error {
	if r.IsSwitchedOff {
		return mb.recordServingLimit(ctx, r.ID, raftfsm.ServingLimit{HasStopped: true})
	}
	if m, ok := mb.Read().Node(r.ID); !ok || m.RemovedIndex != index {
		return nil // the node was removed earlier, maybe under another leader and another allowance
	}
	silence := mb.liveness.silence(r.ID)
	return mb.recordServingLimit(ctx, r.ID, mb.servingLimit(r.ID, time.Now().Add(-silence), mb.proofs.LongestAllowance()))
}

// awaitRemovable calls checkRemovable. A newly elected leader retries for a few seconds, because it counts nodes as dead until their first
// status reports arrive.
func (mb *membership) awaitRemovable(ctx context.Context, id string) error {
	const every = 100 * time.Millisecond
	for {
		err := mb.checkRemovable(id)
		led, leads := mb.leadership.tenure()
		if err == nil || !leads || led >= mb.liveness.liveFor() || !pause(ctx, every) {
			return err
		}
	}
}

// checkRemovable returns ErrQuorum if the cluster would lose its quorum without the node.
func (mb *membership) checkRemovable(id string) error {
	voters, err := votersOf(mb.currentRaft())
	if err != nil {
		return err
	}
	left, alive := 0, 0
	var silent []string
	for _, v := range voters {
		if string(v) == id {
			continue
		}
		left++
		if age, ok := mb.reports.age(string(v)); string(v) == mb.id || (ok && age < mb.liveness.liveFor()) {
			alive++
		} else {
			silent = append(silent, string(v))
		}
	}
	switch {
	case left == len(voters):
		return nil
	case left == 0:
		return fmt.Errorf("%w: node %s is the last voter", ErrQuorum, id)
	case alive <= left/2:
		return fmt.Errorf("%w: without node %s there are %d voters, %d of them alive: first start or remove the voters that do not answer (%s)",
			ErrQuorum, id, left, alive, strings.Join(silent, ", "))
	}
	return nil
}

// awaitLeftRaft blocks until a node is no longer in the Raft configuration.
func (mb *membership) awaitLeftRaft(ctx context.Context, id string) error {
	const every = 50 * time.Millisecond
	for {
		here := false
		for _, s := range mb.currentRaft().GetConfiguration().Configuration().Servers {
			here = here || string(s.ID) == id
		}
		if !here {
			return nil
		}
		if !pause(ctx, every) {
			return fmt.Errorf("node %s was removed, but is still in the Raft configuration: %w", id, context.Cause(ctx))
		}
	}
}

// removeDeadEdges is the leader task that removes edges that have been unreachable for too long, for deployments in which edges disappear
// without leaving. A dead member never reports a newer version, and so would block the commands that newer versions add.
//
// An edge is spared for as long as an allowance lasts, because it may be serving its site through a partition.
func (mb *membership) removeDeadEdges(ctx context.Context) {
	health.ReportJob(ctx, nil)
	for mb.deadEdgeAfter > 0 && pause(ctx, mb.fresh.Bound()) {
		var failed error
		limit := max(mb.deadEdgeAfter, mb.proofs.LongestAllowance())
		for m := range mb.Read().Nodes() {
			if m.Removed() || m.Role != raftfsm.RoleEdge || mb.liveness.silence(m.ID) < limit {
				continue
			}
			if _, err := mb.RemoveNode(ctx, Removal{ID: m.ID, By: "silent for " + limit.String()}); err != nil {
				failed = fmt.Errorf("remove node %s: %w", m.ID, err)
			}
		}
		health.ReportJob(ctx, failed)
	}
}
