package cluster

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// absenceWatch detects whether a missing leader is about to be elected, or cannot be. Requests for the leader wait during an election, but
// fail at once if no election can succeed.
type absenceWatch struct {
	*replica
	leadership *leadership
	peerNet    *peerNet
}

// run keeps checking whether a leader can be elected, and stores the result in leadership.unelectable, until the node stops.
func (aw *absenceWatch) run() {
	ld := aw.leadership
	for since := time.Now(); aw.ctx.Err() == nil; {
		changed := ld.changes.next()
		var again <-chan time.Time
		if ld.Leader() == "" {
			again = time.After(aw.timing.heartbeat)
			ld.setUnelectable(!aw.reachesMajority() || time.Since(since) > ForwardTimeout)
		} else {
			ld.setUnelectable(false)
		}
		select {
		case <-changed:
		case <-again:
		case <-aw.ctx.Done():
		}
		if again == nil {
			since = time.Now()
		}
	}
}

// reachesMajority reports whether enough voters for an election respond within a heartbeat timeout.
func (aw *absenceWatch) reachesMajority() bool {
	voters, err := votersOf(aw.currentRaft())
	if err != nil || len(voters) == 0 { // a node that has just joined does not know the voters yet
		return true
	}
	ctx, cancel := context.WithTimeout(aw.ctx, aw.timing.heartbeat)
	defer cancel()
	var missing atomic.Int64
	missing.Store(int64(len(voters)/2 + 1))
	var pings task.WaitGroup
	for _, id := range voters {
		pings.Go(func() {
			if (id == raft.ServerID(aw.id) || aw.peerNet.IsReachable(ctx, string(id))) && missing.Add(-1) == 0 {
				cancel()
			}
		})
	}
	pings.Wait()
	return missing.Load() <= 0
}

func (ld *leadership) setUnelectable(now bool) {
	if !ld.unelectable.Swap(now) && now {
		signal(ld.changes.seen) // wakes the requests that still wait for the previous leader, so that they fail
	}
}

// isLeaderless reports whether this node has no leader and has found that none can be elected.
func (ld *leadership) isLeaderless() bool { return ld.unelectable.Load() && ld.Leader() == "" }

// leaderlessTimeout is the shorter timeout used while no leader can be elected. It applies to requests that any voter can handle, and to
// waiting for nodes to confirm a revocation.
const leaderlessTimeout = time.Second

// timeout returns leaderlessTimeout while no leader can be elected, and otherwise its argument.
func (ld *leadership) timeout(usual time.Duration) time.Duration {
	if ld.isLeaderless() {
		return leaderlessTimeout
	}
	return usual
}
