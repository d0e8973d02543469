package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/internal/health"
)

// pathLacks asks the leader whether it lacks an entry that the caller has applied. Releases up to 0.4.0 do not have it.
const pathLacks = "/history/lacks"

var (
	errLeaderLacksWrites = errors.New("the leader lacks writes that this node has applied, so this node may be the only one with the " +
		"current state. If the other voters have returned from old disks, stop them and run `sallyport node recover` on this one. " +
		"If the cluster was recovered or restored without this node, or its own disk is the old one, remove it and join it again")
	errRestoreNotCommitted = errors.New(
		"this node has stored a restored backup that the cluster did not commit: remove the node, join it again, and repeat the restore",
	)
)

// logGuard keeps a leader from overwriting entries that this node has applied. In Raft every leader has all committed entries, so a
// follower obeys without looking. That no longer holds after a recovery, an interrupted restore, or when voters return from old disks.
//
// The guard stops the node but leaves no mark, because it has heard only one leader. At its next start the node judges anew.
type logGuard struct {
	*replica
	peerNet *peerNet
	runner  *raftRunner

	askedTerm atomic.Uint64 // the last term in which checkEntries has asked the leader
}

// filter passes on the requests that a Raft instance may see, until it stops. Heartbeats take another way.
func (lg *logGuard) filter(r *raftInstance, from <-chan raft.RPC, to chan<- raft.RPC) {
	for {
		select {
		case call := <-from:
			if err := lg.check(lg.ctx, call); err != nil {
				call.Respond(nil, err)
				continue
			}
			select {
			case to <- call:
			case <-r.stopped:
				call.Respond(nil, raft.ErrRaftShutdown)
			}
		case <-r.stopped:
			return
		}
	}
}

func (lg *logGuard) check(ctx context.Context, call raft.RPC) error {
	// A deposed leader may lack entries, and Raft refuses its term. The entry is read first, so that it is not newer than the term.
	applied := *lg.runner.applied.last.Load()
	term := lg.currentRaft().CurrentTerm()
	switch request := call.Command.(type) {
	case *raft.AppendEntriesRequest:
		if request.Term >= term {
			if err := lg.checkEntries(ctx, request, applied); err != nil {
				return err
			}
			lg.runner.matchWithSnapshot(request)
		}
	case *raft.InstallSnapshotRequest:
		if request.Term >= term {
			return lg.checkSnapshot(ctx, request, applied)
		}
	}
	return nil
}

// checkEntries stops the node if a request conflicts with the applied entries. A leader whose log ends before this node's begins may never
// send such an entry, so a leader that reaches back is also asked.
func (lg *logGuard) checkEntries(ctx context.Context, request *raft.AppendEntriesRequest, applied appliedEntry) error {
	if request.PrevLogEntry >= applied.Index {
		return nil
	}
	var lacks bool
	if lg.mustKeep(applied) && lg.askedTerm.Swap(request.Term) != request.Term {
		lacks, _ = lg.askLeader(ctx, string(request.ID), applied) // without an answer, the entries are still compared
	}
	if lacks || slices.ContainsFunc(request.Entries, func(l *raft.Log) bool { return lg.replaces(l, applied) }) {
		return lg.stop()
	}
	return nil
}

// mustKeep reports whether not even a leader's snapshot may drop the entry. A recovery applies each survivor's uncommitted entries too,
// and those give way to the survivor that is elected.
func (lg *logGuard) mustKeep(applied appliedEntry) bool {
	recovered, _ := lg.runner.recoveredIndex() // 0 after an error, which keeps the entry
	return applied.Index != 0 && applied.Index != recovered && lg.runner.applied.isDurable()
}

// replaces reports whether a leader's entry differs from one that this node has applied.
func (lg *logGuard) replaces(l *raft.Log, applied appliedEntry) bool {
	if l.Index > applied.Index {
		return false
	}
	var own raft.Log
	// Entries that a snapshot covers can be left over from before its installation, and may never have been committed.
	if l.Index > lg.runner.snapshots.Newest().Index && lg.runner.store.GetLog(l.Index, &own) == nil {
		return l.Term != own.Term
	}
	return l.Term > applied.Term
}

// checkSnapshot asks the leader before its snapshot replaces the whole log. The snapshot alone does not tell: a correct leader's may be
// older than this node's state, and that of another history may be newer.
func (lg *logGuard) checkSnapshot(ctx context.Context, request *raft.InstallSnapshotRequest, applied appliedEntry) error {
	if !lg.mustKeep(applied) {
		return nil
	}
	lacks, err := lg.askLeader(ctx, string(request.ID), applied)
	switch {
	case lacks:
		return lg.stop()
	case err == nil:
		return nil
	case request.LastLogIndex < applied.Index || errors.Is(err, ErrNotLeader):
		return fmt.Errorf("ask the leader whether its snapshot may replace this node's log: %w", err)
	}
	// A node that is far behind may learn the leader's address only from this snapshot.
	lg.log.Warn("installing a newer snapshot although its sender cannot be asked about its history", "error", err)
	return nil
}

// askLeader reports whether the leader lacks an entry. A leader of the previous release cannot tell, and is trusted.
func (lg *logGuard) askLeader(ctx context.Context, leader string, applied appliedEntry) (lacks bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, lg.timing.rpc/2) // the leader waits for the response to its own request
	defer cancel()
	lacks, err = ask[bool](ctx, lg.peerNet.peer, leader, pathLacks, applied)
	if err != nil && lg.peerNet.lacksRoute(ctx, leader, pathLacks) {
		return false, nil
	}
	return lacks, err
}

func (lg *logGuard) stop() error {
	err := errLeaderLacksWrites
	switch {
	case !lg.runner.applied.isDurable():
		err = errDiverged
	case lg.dataDir.HistoryMark().State == storage.Restoring:
		err = errRestoreNotCommitted
	}
	lg.fail(err)
	return err
}

// lostWritesNotice is how long the leader reports a voter's lost writes after that voter has last asked.
const lostWritesNotice = time.Hour

// handleLacks answers askLeader. The leader need not be established, because it may need the caller to commit its first entry.
func (lg *logGuard) handleLacks(_ context.Context, who Peer, applied appliedEntry) (bool, error) {
	r := lg.currentRaft()
	if r.State() != raft.Leader {
		return false, ErrNotLeader
	}
	last := max(r.LastIndex(), lg.runner.snapshots.Newest().Index) // Raft may send a restore's snapshot before it has loaded it
	term, err := lg.runner.termAt(applied.Index)
	lacks := applied.Index > last || err == nil && term != applied.Term || lg.state.Read().Excludes(applied.Period)
	if lacks {
		lg.noticeOtherHistory(who.ID)
	}
	return lacks, nil
}

// noticeOtherHistory reports on the leader that a voter has applied writes which the leader lacks.
func (rp *replica) noticeOtherHistory(voter string) {
	rp.conditions.Check(health.Node, voter+"/history").Notice(
		fmt.Sprintf("voter %s has applied writes that the leader lacks, which may include revocations", voter),
		"If the running voters have returned from old disks, stop them and run `sallyport node recover` on that voter. Otherwise remove it.",
		lostWritesNotice,
	)
}
