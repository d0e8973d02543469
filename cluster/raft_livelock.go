package cluster

import (
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"
)

// livelockInstalls is how many times in a row a node may install the same snapshot before Raft is restarted. A node whose log has
// conflicting uncommitted entries at the index of the leader's snapshot would install that snapshot forever (hashicorp/raft issue 697). A
// restart makes Raft reread the log, which ends the loop.

const livelockInstalls = 3

// livelock counts consecutive installations of the same snapshot. It ignores time, because a large snapshot can take minutes.
type livelock struct {
	mu    sync.Mutex // protects the following
	index uint64
	count int
	found chan struct{} // signalled when a livelock is detected
}

func newLivelock() *livelock { return &livelock{found: make(chan struct{}, 1)} }

// restored counts the installation of the snapshot at index.
func (l *livelock) restored(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if index != l.index {
		l.index, l.count = index, 0
	}
	l.count++
	if l.count >= livelockInstalls {
		l.count = 0
		signal(l.found)
	}
}

// matchWithSnapshot works around a livelock in the Raft library. A follower checks that it has the entry which precedes those in a
// request. If that entry is the last of its snapshot, and its log holds later entries, the library looks for it only in the log and fails.
// The follower would then reject the leader's entries until the leader sends a snapshot.
//
// In that case, matchWithSnapshot compares the entry with the snapshot, and changes the request so that the library skips its check.
func (rr *raftRunner) matchWithSnapshot(request *raft.AppendEntriesRequest) {
	snapshot := rr.snapshots.Newest()
	if snapshot.Index == 0 || request.PrevLogEntry != snapshot.Index || request.PrevLogTerm != snapshot.Term {
		return
	}
	if first, err := rr.store.FirstIndex(); err == nil && first == snapshot.Index+1 {
		request.PrevLogEntry = 0 // makes Raft skip the check
		request.LeaderCommitIndex = min(request.LeaderCommitIndex, snapshot.Index+uint64(len(request.Entries)))
	}
}

// healLivelock restarts Raft whenever a snapshot livelock is detected.
func (rr *raftRunner) healLivelock() {
	for {
		select {
		case <-rr.stuck.found:
		case <-rr.ctx.Done():
			return
		}
		rr.log.Warn("the same snapshot was installed several times in a row: Raft is restarted on this node")
		if err := rr.restartRaft(); err != nil {
			rr.fail(err)
			return
		}
	}
}

// restartRaft replaces the running Raft instance with a new one on the same files.
func (rr *raftRunner) restartRaft() error {
	err := rr.currentRaft().stop()
	if rr.ctx.Err() != nil {
		return err
	}
	// The new instance restores its last snapshot, which is older than the current state.
	if startErr := rr.fresh.DuringRollback(rr.startRaft); startErr != nil {
		return fmt.Errorf("restart Raft: %w", errors.Join(err, startErr))
	}
	return nil
}
