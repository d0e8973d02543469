package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// pathPoint asks a voter for the point of its history at a log index.
const pathPoint = "/history/point"

var (
	errOtherHistory = errors.New("a majority of the voters has another history than this node: remove the node and join it again. " +
		"If those voters have returned from old disks, stop them instead, and run `sallyport node recover` on a voter with the current state")
	errHistoryDisputed = errors.New(
		"this node's history differs from that of a leader, and too few voters answer to tell which is right: start the other voters",
	)
	errLeaderDiverged = errors.New("the leader's history differs from that of a majority of the voters: waiting for another leader")
)

// historyCheck compares this node's history with the leader's during each freshness check. If they differ, either may be wrong, so a
// majority of the voters decides. Edges are never asked, and a node that does not remember an index abstains.
type historyCheck struct {
	*replica
	peerNet *peerNet
	writer  *writer
	runner  *raftRunner

	// disputed is set when this node's history differs from the leader's and the voters cannot decide which is right. It is cleared once a
	// leader or a majority has confirmed this node's history.
	disputed   atomic.Bool
	challenged chan struct{} // signalled on the leader when a voter reports another history
}

// historyVerdict is the leader's part in the comparison.
type historyVerdict struct {
	// Point is a committed point of the leader's history. It is zero without raftfsm.FeatureHistoryComparison and during a restore.
	Point raftfsm.Point `cbor:"1,keyasint,omitzero"`
	// Differs is true if the point that the caller has reported is not in the leader's history.
	Differs bool `cbor:"2,keyasint,omitempty"`
}

// judge runs on the leader, and compares the point that another node has reported with the leader's history.
//
// The commit index was confirmed after that node had read its point, so a point beyond commit also counts as a difference. The exception
// is a running restore, whose snapshot can reach the node before the restore is committed.
func (hc *historyCheck) judge(who Peer, reported raftfsm.Point, commit uint64) (v historyVerdict) {
	if reported != (raftfsm.Point{}) {
		own, known := hc.state.PointAt(reported.Index)
		v.Differs = (known && own != reported) || reported.Index > max(commit, hc.runner.snapshots.Newest().Index)
	}
	v.Point = hc.committedPoint(commit)
	if v.Differs && who.IsVoter() {
		hc.noticeOtherHistory(who.ID)
		signal(hc.challenged)
	}
	return v
}

// committedPoint returns the latest point up to a commit index, or zero if the state comes from a restore that is not committed yet.
func (hc *historyCheck) committedPoint(commit uint64) raftfsm.Point {
	p, _ := hc.state.PointAt(min(commit, hc.state.Applied()))
	return p
}

// confirm fails unless this node's history contains the leader's point. The node must have applied the log up to that point.
func (hc *historyCheck) confirm(ctx context.Context, leaders raftfsm.Point) error {
	own, known := hc.state.PointAt(leaders.Index)
	switch {
	case leaders == raftfsm.Point{} && hc.disputed.Load() && hc.state.Read().Has(raftfsm.FeatureHistoryComparison):
		return errHistoryDisputed
	case leaders == raftfsm.Point{}:
		return nil
	case !known:
		return fmt.Errorf("compare this node's history with the leader's: this node has loaded a state from after index %d", leaders.Index)
	case own != leaders:
		return hc.dispute(ctx, leaders)
	}
	hc.disputed.Store(false)
	return hc.writer.clearRestoreMark(func(storage.HistoryMark) bool { return hc.hasPoint(leaders) })
}

func (hc *historyCheck) hasPoint(p raftfsm.Point) bool {
	own, known := hc.state.PointAt(p.Index)
	return known && own == p
}

// dispute has the voters decide a difference between this node and the leader. It always returns an error.
func (hc *historyCheck) dispute(ctx context.Context, leaders raftfsm.Point) error {
	agreed, decided := hc.askVoters(ctx, hc.knownVoters(), leaders.Index)
	switch {
	case decided && agreed == leaders:
		return hc.stopAsDiverged()
	case decided && hc.hasPoint(agreed):
		// The leader is the one that has diverged. Keep the last proof of freshness, so that calls continue during the election.
		return errLeaderDiverged
	}
	hc.disputed.Store(true)
	hc.fresh.Discard()
	return errHistoryDisputed
}

// knownVoters returns the ids of the voters according to the list of peers. It avoids the Raft configuration, which is
// outdated on a node that is behind.
func (hc *historyCheck) knownVoters() []string {
	voters := hc.dir.OtherVoters()
	if hc.isVoter(hc.id) {
		voters = append(voters, hc.id)
	}
	return voters
}

// raftVoters returns the ids of the voters in the Raft configuration, which leaves out those that a recovery has dropped. Use it only on a
// present or former leader, whose configuration is current.
func (hc *historyCheck) raftVoters() (voters []string) {
	servers, _ := votersOf(hc.currentRaft()) // without voters, nothing is decided
	for _, id := range servers {
		voters = append(voters, string(id))
	}
	return voters
}

// checkLeader stops this leader if a majority of the voters has another history.
func (hc *historyCheck) checkLeader(ctx context.Context) error {
	r := hc.currentRaft()
	own := hc.committedPoint(r.CommitIndex())
	if own == (raftfsm.Point{}) {
		return nil
	}
	switch agreed, decided := hc.askVoters(ctx, hc.raftVoters(), own.Index); {
	case decided && agreed != own:
		return hc.stopAsDiverged()
	case !decided && hc.disputed.Load():
		return errors.Join(errHistoryDisputed, hc.writer.handOver(r, ""))
	}
	hc.disputed.Store(false)
	return nil
}

// answerChallenges is the leader task that repeats checkLeader when a voter reports another history.
func (hc *historyCheck) answerChallenges(ctx context.Context) {
	health.ReportJob(ctx, nil)
	for pause(ctx, 100*time.Millisecond) {
		select {
		case <-hc.challenged:
			health.ReportJob(ctx, hc.checkLeader(ctx))
		case <-ctx.Done():
		}
	}
}

// askVoters returns the point that a majority of the voters has at a log index, if there is such a majority.
func (hc *historyCheck) askVoters(ctx context.Context, voters []string, index uint64) (agreed raftfsm.Point, decided bool) {
	ctx, cancel := context.WithTimeout(ctx, hc.timing.heartbeat)
	defer cancel()
	answers := make(chan raftfsm.Point, len(voters))
	for _, id := range voters {
		task.Go(func() {
			var p raftfsm.Point // stays zero if the voter cannot be asked
			defer func() { answers <- p }()
			if id == hc.id {
				p, _ = hc.state.PointAt(index)
			} else {
				p, _ = ask[raftfsm.Point](ctx, hc.peerNet.peer, id, pathPoint, index)
			}
		})
	}
	votes := map[raftfsm.Point]int{}
	for range voters {
		p := <-answers
		votes[p]++
		if p != (raftfsm.Point{}) && votes[p] > len(voters)/2 {
			return p, true
		}
	}
	return raftfsm.Point{}, false
}

// handlePoint answers askVoters, with zero if this node does not know. It waits briefly, because the caller may be slightly ahead.
func (hc *historyCheck) handlePoint(ctx context.Context, _ Peer, index uint64) (raftfsm.Point, error) {
	ctx, cancel := context.WithTimeout(ctx, hc.timing.heartbeat/2)
	defer cancel()
	_ = hc.state.WaitApplied(ctx, index)
	p, _ := hc.state.PointAt(index)
	return p, nil
}

// stopAsDiverged stops this node. A voter is marked, so that it can never be elected. An edge may start again, and is then compared anew.
func (hc *historyCheck) stopAsDiverged() error {
	err := errDiverged
	if hc.isVoter(hc.id) {
		err = errOtherHistory
		if hc.dataDir.HistoryMark().State == storage.Restoring {
			err = errRestoreNotCommitted
		}
		err = errors.Join(err, hc.dataDir.SetHistoryMark(storage.HistoryMark{State: storage.Diverged}))
	}
	hc.fail(err)
	return err
}
