package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// membership removes and promotes members, and updates Raft's list of servers to match the replicated node records. It acts only on the
// leader.
type membership struct {
	*replica
	leadership     *leadership
	runner         *raftRunner
	writer         *writer
	liveness       *liveness
	tree           *followerTree
	peerNet        *peerNet
	drainOutbox    func(context.Context) error // may be nil
	deadVoterAfter time.Duration
	deadEdgeAfter  time.Duration

	leaving leavingNodes
	kick    chan struct{} // wakes reconcileLoop
}

const (
	// stableFor is how long a node must have been alive and caught up before it becomes a voter.
	stableFor = 3 * time.Second
	// maxVoterLag is how many log entries a node may be behind the leader and still count as caught up.
	maxVoterLag = 500
	// minVoters is the number of voters that must remain when a dead voter loses its vote.
	minVoters = 3

	configTimeout = 10 * time.Second
)

// reconcileLoop is the leader task that makes the Raft configuration match the membership records. No other code changes the configuration.
// It makes one change at a time and never relies on gossip.
func (mb *membership) reconcileLoop(ctx context.Context) {
	healthy := map[string]time.Duration{} // by node id, since when the node has been healthy
	began := mb.bootTime()
	for {
		health.ReportJob(ctx, mb.reconcile(healthy, began))
		select {
		case <-time.After(retry.UntilBeat(time.Second)):
		case <-mb.kick:
		case <-ctx.Done():
			return
		}
	}
}

// reconcile makes at most one change that brings the Raft configuration closer to the node records. began is when reconcileLoop started.
func (mb *membership) reconcile(healthy map[string]time.Duration, began time.Duration) error {
	r := mb.currentRaft()
	future := r.GetConfiguration()
	if err := future.Error(); err != nil {
		return fmt.Errorf("read the Raft configuration: %w", err)
	}
	present := map[string]raft.ServerSuffrage{}
	for _, s := range future.Configuration().Servers {
		present[string(s.ID)] = s.Suffrage
	}
	view := mb.Read()
	if _, formed := view.Cluster(); !formed {
		return nil
	}
	if next := mb.liveVoter(present, func(r receivedReport) bool { return !r.Full }); next != "" && mb.disk.Low() {
		mb.log.Warn("the disk of this node is nearly full: transferring leadership to a voter with free space", "node", next)
		return mb.writer.handOver(r, next)
	}
	if next := mb.liveVoter(present, isReadyToLead); next != "" && mb.runner.store.StaysSlow() {
		mb.log.Warn("the disk of this node is slow: transferring leadership to a voter with a faster one", "node", next)
		return mb.writer.handOver(r, next)
	}
	if mb.isClockOff(present) {
		mb.log.Error("the clock of this node differs too much from most voters' clocks: transferring leadership; correct the clock (NTP)")
		return mb.writer.handOver(r, "")
	}
	for id, suffrage := range present {
		m, ok := view.Node(id)
		belongsInRaft := ok && !m.Removed() && !mb.tree.isFollower(id)
		if belongsInRaft && (mb.mayVote(m) || suffrage != raft.Voter) {
			continue
		}
		return mb.dismiss(r, view, id)
	}
	for m := range view.Nodes() {
		if m.Removed() || mb.tree.isFollower(m.ID) {
			continue
		}
		mb.trackHealth(healthy, m.ID)
		suffrage, is := present[m.ID]
		if !is {
			mb.log.Info("a node enters the Raft group as a non-voter", "node", m.ID)
			return awaitChange(r, "add the non-voter "+m.ID, r.AddNonvoter(raft.ServerID(m.ID), raft.ServerAddress(m.ID), 0, configTimeout))
		}
		if suffrage != raft.Voter && mb.mayVote(m) && m.CertRole == raftfsm.RoleVoter && mb.isStable(healthy, m.ID) {
			mb.log.Info("a node becomes a voter", "node", m.ID)
			return awaitChange(r, "add the voter "+m.ID, r.AddVoter(raft.ServerID(m.ID), raft.ServerAddress(m.ID), 0, configTimeout))
		}
	}
	return mb.demoteDead(r, present, began)
}

func (mb *membership) mayVote(m *raftfsm.Node) bool {
	return m.Role == raftfsm.RoleVoter && !mb.leaving.has(m.ID)
}

// isReadyToLead reports whether a status report shows a node that serves calls, has a healthy disk and is caught up. One slow write
// disqualifies it, so that leadership stays in place when all disks are slow.
func isReadyToLead(r receivedReport) bool {
	return !r.Full && !r.SlowDisk && len(r.Problems) == 0 && r.lag <= maxVoterLag
}

// liveVoter returns another live voter whose latest status report is suitable, or "" if there is none.
func (mb *membership) liveVoter(present map[string]raft.ServerSuffrage, isSuitable func(receivedReport) bool) string {
	for id, suffrage := range present {
		got, ok := mb.reports.latest(id)
		isOtherVoter := suffrage == raft.Voter && id != mb.id
		if isOtherVoter && ok && mb.bootTime()-got.at < mb.liveness.liveFor() && isSuitable(got) {
			return id
		}
	}
	return ""
}

// isClockOff reports whether most other voters disagree with this leader's clock. They would refuse to serve under this leader.
func (mb *membership) isClockOff(present map[string]raft.ServerSuffrage) bool {
	others, disagree := 0, 0
	for id, suffrage := range present {
		if suffrage != raft.Voter || id == mb.id {
			continue
		}
		others++
		if got, ok := mb.reports.latest(id); ok && mb.bootTime()-got.at < mb.liveness.liveFor() && got.ahead.Abs() > maxSkew {
			disagree++
		}
	}
	return disagree > 1 && disagree > others/2
}

func awaitChange(r *raftInstance, what string, f raft.IndexFuture) error {
	if err := r.await(f); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

// dismiss removes a node from the Raft configuration, or demotes it to a non-voter if it should stay in the group. If id is this node,
// dismiss transfers leadership instead, and the next leader makes the change.
func (mb *membership) dismiss(r *raftInstance, view raftfsm.View, id string) error {
	if id == mb.id {
		if err := mb.writer.handOver(r, ""); err != nil {
			return fmt.Errorf("transfer leadership before this node leaves: %w", err)
		}
		return nil
	}
	if m, ok := view.Node(id); ok && !m.Removed() && !mb.tree.isFollower(id) {
		mb.log.Info("a node loses its vote", "node", id)
		return awaitChange(r, "demote the voter "+id, r.DemoteVoter(raft.ServerID(id), 0, configTimeout))
	}
	mb.log.Info("a node leaves the Raft group", "node", id)
	return awaitChange(r, "remove "+id, r.RemoveServer(raft.ServerID(id), 0, configTimeout))
}

// trackHealth records since when a node has been alive and caught up.
func (mb *membership) trackHealth(healthy map[string]time.Duration, id string) {
	got, ok := mb.reports.latest(id)
	now := mb.bootTime()
	if !ok || now-got.at > mb.liveness.liveFor() || got.lag > maxVoterLag {
		delete(healthy, id)
		return
	}
	if _, known := healthy[id]; !known {
		healthy[id] = now
	}
}

func (mb *membership) isStable(healthy map[string]time.Duration, id string) bool {
	since, ok := healthy[id]
	return ok && mb.bootTime()-since >= stableFor && mb.sharesHistory(id, since)
}

// sharesHistory reports whether a node has shown that it has this leader's history, which it must before it gets a vote. A voter that was
// dropped in a recovery can return with another history, and stops once it notices. If it counted towards the quorum by then, the cluster
// could lose its majority.
func (mb *membership) sharesHistory(id string, healthySince time.Duration) bool {
	got, _ := mb.reports.latest(id)
	own, known := mb.state.PointAt(got.Point.Index)
	wasConfirmed := got.Age >= 0 && got.at-got.Age >= healthySince // an earlier confirmation may be from another leader
	return wasConfirmed && ((known && own == got.Point) || !mb.Read().Has(raftfsm.FeatureHistoryComparison))
}

// demoteDead takes the vote from a voter that has been unreachable for too long, so that it no longer counts towards the quorum. The voter
// gets its vote back when it returns. At least minVoters must remain, and a majority of them must be alive.
func (mb *membership) demoteDead(r *raftInstance, present map[string]raft.ServerSuffrage, began time.Duration) error {
	if mb.deadVoterAfter <= 0 {
		return nil
	}
	now := mb.bootTime()
	voters := 0
	alive := 0
	dead := ""
	for id, suffrage := range present {
		if suffrage != raft.Voter {
			continue
		}
		voters++
		silent := now - began
		if age, ok := mb.reports.age(id); ok {
			silent = age
		}
		switch {
		case id == mb.id || silent < mb.liveness.liveFor():
			alive++
		case silent > mb.deadVoterAfter:
			dead = id
		}
	}
	left := voters - 1
	if dead == "" || left < minVoters || alive <= left/2 {
		return nil
	}
	mb.log.Warn("a voter has been unreachable for too long: it loses its vote until it returns", "node", dead, "limit", mb.deadVoterAfter)
	return awaitChange(r, "demote the voter "+dead, r.DemoteVoter(raft.ServerID(dead), 0, configTimeout))
}

// reconcileSoon wakes reconcileLoop.
func (mb *membership) reconcileSoon() { signal(mb.kick) }
