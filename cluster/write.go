package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// writer commits commands on the leader, and stops accepting them during a transfer of leadership.
type writer struct {
	*replica
	leadership *leadership
	runner     *raftRunner
	onCommit   func(context.Context, Commit)
	onReject   func(c raftfsm.Command, author string)

	// Each write acquires 1; a leadership transfer acquires the whole capacity, to wait for writes and block new ones.
	writes *semaphore.Weighted
	// transfers counts the running transfers. It also blocks new writes after a transfer has stopped waiting for the semaphore, since
	// on a slow disk Raft might otherwise never get to the transfer.
	transfers atomic.Int32
	// restores has the capacity 1, and is held during a restore.
	restores *semaphore.Weighted
}

// Apply commits a command on the leader, and returns when it is durable on a quorum and applied locally. Any error other than ErrNotLeader,
// ErrUnknownOutcome, ErrDiskFull, ErrOldNode and raftfsm.ErrPanicked is the command's own result, such as raftfsm.ErrConflict.
func (w *writer) Apply(ctx context.Context, c raftfsm.Command) (raftfsm.Result, error) {
	if !isAllowedOnFullDisk(c) && w.disk.Low() {
		return raftfsm.Result{}, ErrDiskFull
	}
	if !w.leadership.Leads() {
		return raftfsm.Result{}, ErrNotLeader
	}
	if err := w.Read().RequireLevel(raftfsm.LevelOf(c)); err != nil {
		return raftfsm.Result{}, err
	}
	return w.commit(ctx, c, nextRequest(ctx, c), w.authorOf(ctx))
}

// retryConflicts repeats a read-modify-write a few times while it fails with raftfsm.ErrConflict.
func retryConflicts(write func() error) (err error) {
	const attempts = 5
	for range attempts {
		if err = write(); !errors.Is(err, raftfsm.ErrConflict) {
			break
		}
	}
	return err
}

const applyTimeout = 10 * time.Second // how long a write may wait to enter the log

// allWrites is the capacity of the write semaphore, far more than can be in flight.
const allWrites = 1 << 40

// commit is the only way by which a command enters the log.
func (w *writer) commit(ctx context.Context, c raftfsm.Command, id raftfsm.RequestID, author string) (raftfsm.Result, error) {
	data, err := raftfsm.EncodeBy(c, id, author)
	if err != nil {
		return raftfsm.Result{}, err
	}
	// Try every command on a draft, because one that panics would stop every replica. That includes the cluster's own commands: if a
	// recovery discarded the entry, background jobs, outboxes and pending revocations would just submit it again.
	if err := w.state.Try(data); err != nil {
		return raftfsm.Result{}, err
	}
	if w.transfers.Load() > 0 || !w.writes.TryAcquire(1) {
		return raftfsm.Result{}, fmt.Errorf("%w: %w", ErrNotLeader, raft.ErrLeadershipTransferInProgress)
	}
	defer w.writes.Release(1)
	r := w.currentRaft()
	commit := &Commit{Command: c}
	w.awaited.add(data, commit)
	future := r.Apply(data, applyTimeout)
	committed := make(chan error, 1)
	task.Go(func() {
		var err error
		defer func() { committed <- err }()
		defer task.Recover(&err)
		err = r.await(future)
		w.awaited.remove(data)
		if res, ok := future.Response().(raftfsm.Result); err == nil && ok && !res.Repeated {
			w.announce(ctx, *commit, author, res) // run the callbacks even if the caller has stopped waiting
		}
	})
	select {
	case err = <-committed:
	case <-ctx.Done():
		return raftfsm.Result{}, fmt.Errorf("%w: %w", ErrUnknownOutcome, context.Cause(ctx))
	case <-w.ctx.Done():
		return raftfsm.Result{}, fmt.Errorf("%w: the node is stopping", ErrUnknownOutcome)
	}
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return raftfsm.Result{}, fmt.Errorf("%w: %w", ErrNotLeader, err)
	case err != nil:
		return raftfsm.Result{}, fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
	}
	res, ok := future.Response().(raftfsm.Result)
	if !ok {
		return raftfsm.Result{}, fmt.Errorf("apply %T: the state machine answered with a %T", c, future.Response())
	}
	return res, res.Err
}

// announce passes the result of a command to the callbacks Config.Committed and Config.AuthorRevoked.
func (w *writer) announce(ctx context.Context, commit Commit, author string, res raftfsm.Result) {
	switch {
	case res.Err == nil && w.onCommit != nil:
		w.onCommit(ctx, commit)
	case errors.Is(res.Err, raftfsm.ErrAuthorRevoked) && w.onReject != nil:
		w.onReject(commit.Command, author)
	}
}

// isAllowedOnFullDisk reports whether a command must still be accepted when the disk is nearly full.
func isAllowedOnFullDisk(c raftfsm.Command) bool {
	switch c := c.(type) {
	case *raftfsm.Revoke, *raftfsm.Purge, *raftfsm.DeleteAgent, *raftfsm.DeleteUpstream, *raftfsm.DeleteIdentityProvider,
		*raftfsm.DeleteSCIMUser, *raftfsm.EndSession,
		*raftfsm.RemoveNode, *raftfsm.DeleteJoinToken, *raftfsm.BarPod, *raftfsm.Barrier,
		*raftfsm.PutNode,                                     // needed to renew certificates
		*raftfsm.UseOnce,                                     // records a logout by the identity provider
		*raftfsm.CompleteRefresh, *raftfsm.ConnectCredential: // tokens that were already received must not be lost
		return true
	case *raftfsm.CommitChange:
		steps, err := c.Part.Commands()
		return err == nil && c.StagedParts == 0 && !slices.ContainsFunc(steps, func(s raftfsm.Command) bool { return !isAllowedOnFullDisk(s) })
	case *raftfsm.PutSCIMUser:
		return !c.SCIMUser.Active
	case *raftfsm.PutMembers:
		return len(c.Add) == 0
	default:
		return false
	}
}

// putCluster writes a changed copy of the cluster's record, or reports a conflict if the record has changed since it was copied.
func (w *writer) putCluster(ctx context.Context, next raftfsm.Cluster) error {
	res, err := w.Apply(ctx, &raftfsm.PutCluster{Time: time.Now().UnixMilli(), Cluster: next, Expect: new(next.ModifyIndex)})
	// Report a conflict as a conflict. The state machine validates the content before it compares versions, so it can reject an outdated copy
	// as invalid. The order of those checks cannot be changed, because old and new nodes must compute the same result.
	if now, _ := w.Read().Cluster(); errors.Is(err, raftfsm.ErrInvalid) && (now.ModifyIndex != next.ModifyIndex || res.Repeated) {
		return raftfsm.ErrConflict
	}
	return err
}

// Transfer makes the node id the leader, or a voter that answers if id is empty.
func (w *writer) Transfer(id string) error {
	r := w.currentRaft()
	if !w.leadership.Leads() || r.State() != raft.Leader { // check both, because Leads stays true for a moment after Raft has stepped down
		return ErrNotLeader
	}
	voters, err := votersOf(r)
	switch {
	case err != nil:
		return err
	case id == "":
		if id, err = w.chooseSuccessor(r, voters); err != nil {
			return err
		}
	case id == w.id:
		return fmt.Errorf("%w: node %s is already the leader", ErrRefused, id)
	case !slices.Contains(voters, raft.ServerID(id)):
		return fmt.Errorf("%w: node %s has no vote: `sallyport node list` shows the voters", ErrRefused, id)
	case !w.answersHeartbeats(r, raft.ServerID(id)):
		return fmt.Errorf("%w: node %s does not answer the leader: start it, or choose another voter", ErrRefused, id)
	}
	if err := w.handOver(r, id); errors.Is(err, raft.ErrNotLeader) {
		return ErrNotLeader
	} else if err != nil {
		return fmt.Errorf("%w: the leadership transfer failed: %w: check the voters with `sallyport node list`, and try again", ErrRefused, err)
	}
	return nil
}

// chooseSuccessor returns a voter that answers this leader, or "" if all do. Raft then chooses the voter with the longest log, which in an
// idle cluster could as well be a dead one.
func (w *writer) chooseSuccessor(r *raftInstance, voters []raft.ServerID) (string, error) {
	ctx, cancel := context.WithTimeout(w.ctx, w.timing.lease)
	defer cancel()
	acks := w.runner.acks
	term, since := r.CurrentTerm(), acks.Tick()
	var live, silent []string
	for _, v := range voters {
		if string(v) == w.id {
			continue
		}
		if acks.WaitQuorum(ctx, []raft.ServerID{v}, raft.ServerID(w.id), term, since) == nil {
			live = append(live, string(v))
		} else {
			silent = append(silent, string(v))
		}
	}
	switch {
	case len(silent) == 0:
		return "", nil
	case len(live) > 0:
		return live[0], nil
	case r.CurrentTerm() != term: // another voter has taken over meanwhile
		return "", ErrNotLeader
	}
	return "", fmt.Errorf("%w: no voter can take over leadership, because none answers: start %s", ErrRefused, strings.Join(silent, ", "))
}

// StepDown transfers leadership to another voter. It does nothing unless this node leads.
func (w *writer) StepDown() error {
	if err := w.Transfer(""); !errors.Is(err, ErrNotLeader) {
		return err
	}
	return nil
}

// answersHeartbeats waits briefly for a voter to acknowledge this leader. A transfer to a silent voter would block writes in vain, and can
// leave Raft stuck: see errTransferStuck.
func (w *writer) answersHeartbeats(r *raftInstance, voter raft.ServerID) bool {
	ctx, cancel := context.WithTimeout(w.ctx, w.timing.rpc)
	defer cancel()
	acks := w.runner.acks
	return acks.WaitQuorum(ctx, []raft.ServerID{voter}, raft.ServerID(w.id), r.CurrentTerm(), acks.Tick()) == nil
}

// handOver blocks new writes and briefly waits for those in flight, whose outcome Raft would leave unknown, then transfers leadership.
func (w *writer) handOver(r *raftInstance, to string) error {
	w.transfers.Add(1)
	defer w.transfers.Add(-1)
	ctx, cancel := context.WithTimeout(w.ctx, w.timing.election)
	defer cancel()
	if w.writes.Acquire(ctx, allWrites) == nil {
		defer w.writes.Release(allWrites)
	}
	if to == "" {
		return r.await(r.LeadershipTransfer())
	}
	return r.await(r.LeadershipTransferToServer(raft.ServerID(to), raft.ServerAddress(to)))
}
