package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/cluster/freshness"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// readIndexer confirms that the local state is up to date, with Raft's read index protocol: a node asks the leader for its commit index,
// the leader checks with a quorum that it still leads, and the node waits until it has applied the log up to that index. readIndexer
// implements both sides.
type readIndexer struct {
	*replica
	leadership *leadership
	runner     *raftRunner
	forwarder  *forwarder
	reporter   *reporter
	tree       *followerTree
	follower   *follower
	departure  *departure
	rollback   *rollback
	liveness   *liveness
	bounds     *boundRecorder
	history    *historyCheck

	heartbeatsWanted chan struct{} // wakes triggerHeartbeats
	rounds           confirmRounds
	catchUps         confirmRounds // the rounds of CatchUpBriefly
	skew             atomic.Int64  // how far the leader's clock is ahead of this node's, in nanoseconds
}

// prove blocks until the local state includes everything that was committed before the call.
func (ri *readIndexer) prove(ctx context.Context) error {
	// Give up on a hung leader after the time that electing a successor takes.
	asking, cancel := context.WithTimeoutCause(
		ctx, ri.timing.heartbeat+ri.timing.election+ri.timing.lease, errors.New("the leader did not answer in time"),
	)
	got, err := ri.confirmedIndex(asking)
	cancel()
	if ri.departure.isRemovalRefusal(err) {
		ri.departure.stopAsRemoved()
	}
	if ri.departure.copies.noteResponse(err); err != nil {
		return err
	}
	if err := ri.refuseSkew(); err != nil {
		return err
	}
	ri.proofs.LearnEarlier(got.EarlierAllowance)
	if ri.rollback.isDue(ri.dataDir.Rollback()) {
		return errRolledBack // the history of an old disk need not be the leader's
	}
	if got.History.Differs {
		return ri.history.dispute(ctx, got.History.Point)
	}
	index := got.Index
	if err := ri.state.WaitApplied(ctx, index); err != nil {
		return fmt.Errorf("catch up with index %d: %w", index, err)
	}
	// An interrupted restore can leave this node with a state whose index is higher than anything the cluster committed.
	if ri.currentRaft().CommitIndex() < index {
		return fmt.Errorf("catch up with index %d: the state of this node comes from a restore that the cluster did not commit: "+
			"if this persists, remove the node and join it again", index)
	}
	if err := ri.rollback.checkOwn(); err != nil || ri.leadership.Leads() { // see historyCheck.checkLeader
		return err
	}
	return ri.history.confirm(ctx, got.History.Point)
}

// refuseSkew fails if this node's clock is too far from the leader's. That also ends an allowance, which a wrong clock could extend. The
// node still serves for --max-staleness, because the wrong clock may be that of a leader that is about to hand over.
func (ri *readIndexer) refuseSkew() error {
	skew, tooFar := ri.Skew()
	if !tooFar || ri.leadership.Leads() {
		return nil
	}
	if ri.fresh.Check() != nil {
		ri.fresh.Discard()
	}
	return fmt.Errorf(
		"the clock of the leader is %s ahead of this node's, which makes expiry checks unreliable: correct the clock (NTP)",
		skew.Round(time.Second),
	)
}

// confirmRounds lets concurrent reads share one round of heartbeats, by which the leader confirms that it still leads. A read that arrives
// during a round waits for the next round, because leadership may have been lost after the running round began.
type confirmRounds struct {
	ask func(context.Context) (uint64, error)

	mu      sync.Mutex // protects the following
	current *round     // the running round
	next    *round     // begins when current has ended
}

type round struct {
	done  chan struct{}
	index uint64
	err   error
}

// confirm waits for a round that begins after the call, and returns the commit index that the round confirmed. ctx limits only this wait.
// The round is shared with other callers, so it runs under life, the node's context.
func (r *confirmRounds) confirm(ctx context.Context, life context.Context) (uint64, error) {
	var mine *round
	task.Locked(&r.mu, func() {
		mine = r.next
		if mine == nil {
			mine = &round{done: make(chan struct{})}
			if r.current == nil {
				r.begin(life, mine)
			} else {
				r.next = mine
			}
		}
	})
	select {
	case <-mine.done:
		return mine.index, mine.err
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
}

// begin starts a round. The caller must hold r.mu.
func (r *confirmRounds) begin(life context.Context, it *round) {
	r.current = it
	task.Go(func() {
		it.index, it.err = task.Get(func() (uint64, error) { return r.ask(life) })
		close(it.done)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.current = nil
		if next := r.next; next != nil {
			r.next = nil
			r.begin(life, next)
		}
	})
}

// confirmIndex runs on the leader. It reads the commit index, then waits until a quorum of voters acknowledges this node's term, which
// proves that no newer leader exists. It fails until this node has caught up with earlier terms, because a new leader does not yet know
// which entries are committed.
func (ri *readIndexer) confirmIndex(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeoutCause(
		ctx, ri.timing.lease+ri.timing.heartbeat, errors.New("a quorum of voters did not confirm this leader in time"),
	)
	defer cancel()
	term, ok := ri.leadership.leaderTerm()
	if !ok {
		return 0, ErrNotLeader
	}
	r := ri.currentRaft()
	index := r.CommitIndex()
	voters, err := votersOf(r)
	if err != nil {
		return 0, err
	}
	since := ri.runner.acks.Tick()
	signal(ri.heartbeatsWanted)
	// No voter acknowledges a term that has ended, and the readers can ask the next leader instead.
	inTerm, stop := cancelAfter(ctx, func(ctx context.Context) { ri.leadership.awaitEndOfTerm(ctx, term) })
	defer stop()
	err = ri.runner.acks.WaitQuorum(inTerm, voters, raft.ServerID(ri.id), term, since)
	// A leader that has handed over may stop before it has noticed the end of its term.
	isStopping := errors.Is(err, context.Canceled)
	if now, ok := ri.leadership.leaderTerm(); !ok || now != term || isStopping {
		return 0, ErrNotLeader
	}
	if err != nil {
		return 0, fmt.Errorf("confirm leadership: %w", err)
	}
	return index, nil
}

// triggerHeartbeats makes Raft send heartbeats early, so that confirmIndex need not wait for the periodic ones. It has its own goroutine,
// because the request queues behind Raft's writes to the disk. The periodic heartbeats do not.
func (ri *readIndexer) triggerHeartbeats() {
	for {
		select {
		case <-ri.heartbeatsWanted:
			ri.currentRaft().VerifyLeader() // called only to send heartbeats; its result is ignored, because it counts non-voters
		case <-ri.ctx.Done():
			return
		}
	}
}

func votersOf(r *raftInstance) (voters []raft.ServerID, err error) {
	conf := r.GetConfiguration()
	if err := conf.Error(); err != nil {
		return nil, fmt.Errorf("read the Raft configuration: %w", err)
	}
	for _, s := range conf.Configuration().Servers {
		if s.Suffrage == raft.Voter {
			voters = append(voters, s.ID)
		}
	}
	return voters, nil
}

// readIndexRetry is the pause between attempts to get a read index while the leader changes.
const readIndexRetry = 20 * time.Millisecond

// ReadIndex returns a Raft log index that is at least as high as that of every write acknowledged before the call. A node that has applied
// the log up to that index sees all those writes. It follows a change of leader, but fails at once while no leader is known.
func (ri *readIndexer) ReadIndex(ctx context.Context) (uint64, error) {
	got, err := ri.confirmedIndex(ctx)
	return got.Index, err
}

// confirmedIndex is ReadIndex with the leader's whole response.
func (ri *readIndexer) confirmedIndex(ctx context.Context) (indexResponse, error) {
	for {
		got, err := ri.readIndex(ctx)
		if !errors.Is(err, ErrNotLeader) && !errors.Is(err, errLeaderChanged) {
			return got, err
		}
		if !pause(ctx, readIndexRetry) {
			return indexResponse{}, fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}

// AwaitReadIndex is ReadIndex for a client's request. As a forwarded write does, it waits for an election that can succeed.
//
// Before a leader shuts down, it transfers its leadership. It may close its connections before this node has heard of the new leader.
// So a request that got no response is also repeated, for one election timeout, which is Raft's limit for a transfer.
func (ri *readIndexer) AwaitReadIndex(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, ForwardTimeout)
	defer cancel()
	began := time.Now()
	for {
		index, err := ri.ReadIndex(ctx)
		if err == nil {
			return index, nil
		}
		_, isRefusal := errors.AsType[*rpc.Error](err)
		mayBeHandover := !isRefusal && time.Since(began) < ri.timing.election
		expectsLeader := errors.Is(err, ErrNoLeader) || mayBeHandover
		if !expectsLeader || ri.leadership.isLeaderless() || !pause(ctx, readIndexRetry) {
			return 0, err
		}
	}
}

// CatchUp blocks until the local state includes every write acknowledged before the call.
func (ri *readIndexer) CatchUp(ctx context.Context) error {
	index, err := ri.AwaitReadIndex(ctx)
	if err != nil {
		return err
	}
	return ri.state.WaitApplied(ctx, index)
}

// CatchUpBriefly is CatchUp for requests that anyone can cause, such as those with an unknown token. It gives up soon, and all concurrent
// callers share one request to the leader.
func (ri *readIndexer) CatchUpBriefly(ctx context.Context) error {
	asking, stopAsking := context.WithTimeout(ctx, ri.catchUpTimeout())
	defer stopAsking()
	index, err := ri.catchUps.confirm(asking, ri.ctx)
	if err != nil {
		return err
	}
	applying, stopApplying := context.WithTimeout(ctx, maxApplyWait)
	defer stopApplying()
	return ri.state.WaitApplied(applying, index)
}

// maxApplyWait is how long CatchUpBriefly waits for the log once the leader has answered. The node is then only late, as after a slow
// write to its disk, and would otherwise refuse a token that has just been issued.
const maxApplyWait = 5 * time.Second

// readIndexBriefly is one round of CatchUpBriefly.
func (ri *readIndexer) readIndexBriefly(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, ri.catchUpTimeout())
	defer cancel()
	return ri.AwaitReadIndex(ctx)
}

// catchUpTimeout returns how long a request waits for the leader's read index. It grows with the round trip to the leader, because the
// request may have to wait for a poll that is already running, and then for its own.
func (ri *readIndexer) catchUpTimeout() time.Duration {
	roundTrip, _ := ri.forwarder.peerNet.sock.RTT(ri.leadership.Leader())
	return time.Second + 4*roundTrip
}

func (ri *readIndexer) readIndex(ctx context.Context) (indexResponse, error) {
	if _, ok := ri.leadership.leaderTerm(); ok {
		index, err := ri.rounds.confirm(ctx, ri.ctx)
		return indexResponse{Index: index}, err
	}
	leader, err := ri.leadership.otherLeader()
	if err != nil {
		return indexResponse{}, err
	}
	return ri.askIndex(ctx, leader)
}

type indexResponse struct {
	Index uint64 `cbor:"1,keyasint"`
	Time  int64  `cbor:"2,keyasint"` // the leader's clock, Unix milliseconds
	// Follow tells an edge that it is outside the Raft group and must fetch the log itself. Term is the Raft term of the entry at Index.
	Follow bool   `cbor:"3,keyasint,omitempty"`
	Term   uint64 `cbor:"4,keyasint,omitempty"`

	History historyVerdict `cbor:"5,keyasint,omitzero"`

	EarlierAllowance freshness.EarlierAllowance `cbor:"6,keyasint,omitzero"`
}

// maxSkew is how far a node's clock may differ from the leader's before the node refuses calls, because it cannot judge token expiry.
const maxSkew = time.Minute

// askIndex asks the leader for its confirmed commit index. It also sends this node's status report, and measures the clock skew from the
// time in the response.
func (ri *readIndexer) askIndex(ctx context.Context, leader string) (indexResponse, error) {
	began := time.Now()
	got, err := askLeader[indexResponse](ctx, ri.forwarder, leader, pathIndex, ri.reporter.report())
	if err != nil {
		return indexResponse{}, err
	}
	theirs := time.UnixMilli(got.Time)
	var skew time.Duration
	switch ended := time.Now(); {
	case theirs.Before(began):
		skew = theirs.Sub(began)
	case theirs.After(ended):
		skew = theirs.Sub(ended)
	}
	ri.skew.Store(int64(skew))
	return got, ri.follower.onLeaderIndex(ctx, leader, got)
}

// Skew returns how far the leader's clock is ahead of this node's, beyond what network delay can explain.
func (ri *readIndexer) Skew() (skew time.Duration, tooFar bool) {
	skew = time.Duration(ri.skew.Load())
	return skew, skew.Abs() > maxSkew
}

// followerRoundInterval is how long the leader collects requests from edges outside the Raft group before it confirms its commit index once
// for all of them.
const followerRoundInterval = 100 * time.Millisecond

// handleIndex stores the calling node's status report and returns the confirmed commit index. It fails on any node but the leader.
func (ri *readIndexer) handleIndex(ctx context.Context, who Peer, in Report) (indexResponse, error) {
	term, leads := ri.leadership.leaderTerm()
	if !leads {
		// While there is no leader, accept the sender's address: an election may be impossible until the voters learn each other's new addresses.
		// Do not accept it otherwise, because the sender could run on a copy of the node's data directory.
		if ri.leadership.Leader() == "" {
			ri.dir.FoundAt(who.ID, in.Self.ClusterAddr)
		}
		return indexResponse{}, ErrNotLeader
	}
	if m, ok := ri.Read().Node(who.ID); !ok || m.Removed() {
		return indexResponse{}, fmt.Errorf("%w: node %s is not a member", raftfsm.ErrRemoved, who.ID)
	}
	if err := ri.reports.add(who.ID, in, ri.currentRaft().CommitIndex(), ri.liveness.liveFor()); err != nil {
		return indexResponse{}, err
	}
	if err := ri.bounds.record(ctx, who.ID, in.MaxStaleness); err != nil {
		return indexResponse{}, err
	}
	if who.IsVoter() {
		ri.rollback.request(in.Rollback)
	}
	follows := ri.tree.isFollower(who.ID)
	if follows { // wait for the next interval, so that many edges share one round of heartbeats
		pause(ctx, followerRoundInterval-ri.bootTime()%followerRoundInterval)
	}
	index, err := ri.rounds.confirm(ctx, ri.ctx)
	if err != nil {
		return indexResponse{}, err
	}
	verdict := ri.history.judge(who, in.Point, index)
	return indexResponse{
		Index: index, Time: time.Now().UnixMilli(), Follow: follows, Term: term, History: verdict, EarlierAllowance: ri.proofs.Earlier(),
	}, nil
}
