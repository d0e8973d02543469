package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A recovery drops the voters that seem lost. If enough of them come back, they elect a leader among themselves and notice nothing wrong.
// The code in this file lets them find out that they were removed, and tells the operator that they are running.

// stopIfRefused stops this node if a voter has refused it as removed. An edge is not believed, because a compromised one could otherwise
// stop the cluster.
func (dp *departure) stopIfRefused(peer string, err error) {
	if dp.isVoter(peer) && dp.isRemovalRefusal(err) {
		dp.stopAsRemoved()
	}
}

// pingVoters calls the other voters periodically, so that a removed voter is refused and learns of its removal. Raft's own traffic is not
// enough, because a Raft follower never dials a peer.
func (dp *departure) pingVoters() {
	for range retry.Poll(dp.ctx, dp.timing.rpc) {
		if !dp.isVoter(dp.id) {
			continue
		}
		ctx, cancel := context.WithTimeout(dp.ctx, dp.timing.rpc)
		var asking task.WaitGroup
		for _, id := range dp.dir.OtherVoters() {
			asking.Go(func() {
				_, err := ask[struct{}](ctx, dp.peerNet.peer, id, pathPresent, struct{}{})
				dp.stopIfRefused(id, err)
			})
		}
		asking.Wait()
		cancel()
	}
}

const (
	// removalGrace is how long a running node may take to learn of its removal.
	removalGrace = 30 * time.Second
	// removedCallerNotice is how long the last call of a removed voter remains visible as a condition.
	removedCallerNotice = 10 * time.Minute
)

// noticeRemovedCaller reports that a voter is running although it was removed a while ago.
func (rp *replica) noticeRemovedCaller(id string) {
	m, ok := rp.state.Read().Node(id)
	if !ok || !m.Removed() || m.Role != raftfsm.RoleVoter || time.Since(time.UnixMilli(m.ModifyTime)) < removalGrace {
		return
	}
	rp.conditions.Check(health.Node, id+"/removed").Notice(
		fmt.Sprintf("the removed voter %s has called this node, and may have served calls from an old state with other removed voters", id),
		"Make sure that it has stopped, keep its audit log, and delete its data directory.", removedCallerNotice,
	)
}
