package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/directory"
	"github.com/sallyport-gateway/sallyport/cluster/freshness"
	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Voters that were all restored from disk snapshots cannot tell that their state is old, so the operator first marks their data directories
// as rolled back. The leader then treats its state like a restored backup: it invalidates the tokens and sessions that may have been used
// up or revoked since the snapshots. That increments the cluster's incarnation, a counter of restores, which tells each voter to remove its
// mark.

var errRolledBack = errors.New("the state of this node is marked as rolled back, and the leader has not secured it yet")

// rollback invalidates outdated tokens and sessions after the voters were restored from disk snapshots.
type rollback struct {
	*replica
	writer *writer
	onDone func(keptTokens bool)

	requested chan storage.Rollback // receives the rollback marks that other voters report to the leader
}

// isDue reports whether a data directory is marked as rolled back and the leader has not handled that yet.
func (rb *rollback) isDue(mark *storage.Rollback) bool {
	c, formed := rb.state.Read().Cluster()
	return mark != nil && formed && c.Incarnation <= mark.Incarnation
}

// checkOwn fails while this node is marked as rolled back and the leader has not handled that yet. Afterwards it removes the mark. The
// local state must have caught up with the leader's.
func (rb *rollback) checkOwn() error {
	switch mark := rb.dataDir.Rollback(); {
	case mark == nil:
		return nil
	case rb.isDue(mark):
		return errRolledBack
	}
	return rb.dataDir.SetRollback(nil)
}

// request asks the leader task to handle the rollback that another voter has reported. mark is nil if that voter reported none.
func (rb *rollback) request(mark *storage.Rollback) {
	if rb.isDue(mark) {
		select {
		case rb.requested <- *mark:
		default: // a request is already queued, and the voter repeats its report until the rollback is handled
		}
	}
}

// run is the leader task that handles the rollbacks that other voters report, in case the leader's own data directory was not marked.
func (rb *rollback) run(ctx context.Context) {
	health.ReportJob(ctx, nil)
	for {
		select {
		case mark := <-rb.requested:
			health.ReportJob(ctx, rb.secure(ctx, &mark))
		case <-ctx.Done():
			return
		}
	}
}

// secure handles a rollback, unless that has been done: see raftfsm.MergeRolledBack. It runs on the leader.
func (rb *rollback) secure(ctx context.Context, mark *storage.Rollback) error {
	if !rb.isDue(mark) {
		return nil
	}
	now := time.Now().UnixMilli()
	err := installMerged(ctx, rb.writer, raftfsm.RollbackGap(now), func() (*raftfsm.Snapshot, error) {
		return raftfsm.MergeRolledBack(rb.state, mark.KeepTokens, now)
	})
	if err != nil {
		return fmt.Errorf("secure the state that is marked as rolled back: %w", err)
	}
	rb.log.Warn("the state was marked as rolled back: sessions have ended, and single-use refresh tokens are withheld",
		"keeps tokens", mark.KeepTokens)
	if rb.onDone != nil {
		rb.onDone(mark.KeepTokens)
	}
	return nil
}

// MarkRolledBack records that the data directory comes from a disk snapshot. The node then serves no calls until it reaches the leader,
// whatever onStale allows. A voter also serves nothing and runs no leader task until the leader has invalidated the outdated tokens and
// sessions. keepTokens has the same meaning as in RestoreOptions. A voter that has lost its log continues from its last snapshot.
func (s *Stopped) MarkRolledBack(keepTokens bool) error {
	if err := checkNotOldCopy(s.dir); err != nil {
		return err
	}
	if err := s.checkSnapshotMayContinue(); err != nil {
		return err
	}
	if err := freshness.Forget(s.dir.File(freshness.FileName)); err != nil || !slices.Contains(s.Voters, s.Node) {
		return err
	}
	incarnation, err := s.readIncarnation()
	if err != nil {
		return err
	}
	if s.loss == nil { // otherwise the node creates the new log itself, because it may run as another user
		if err := s.skipLostTerms(); err != nil {
			return err
		}
	}
	return s.dir.SetRollback(&storage.Rollback{Incarnation: incarnation, KeepTokens: keepTokens, LostLog: s.loss != nil})
}

// checkSnapshotMayContinue refuses a node that has lost its log unless its snapshot knows all voters. The node would otherwise elect
// itself without the others, and there would be two clusters.
func (s *Stopped) checkSnapshotMayContinue() error {
	if s.loss == nil {
		return nil
	}
	known, err := directory.Open(s.dir, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	for _, id := range append(known.OtherVoters(), s.Node) {
		if !slices.Contains(s.Voters, id) {
			return fmt.Errorf("node %s cannot continue from its last snapshot, in which %s has no vote: %s", s.Node, id, storage.RepairAdvice)
		}
	}
	return nil
}

// resetLostLog gives a starting node an empty log, if the operator has accepted the loss of the old one. That holds for one loss only.
func resetLostLog(dir *DataDir, log *slog.Logger) error {
	mark := dir.Rollback()
	if mark == nil || !mark.LostLog {
		return nil
	}
	var loss *storage.LossError
	logs, _, err := dir.OpenRaft(nil, log)
	if errors.As(err, &loss) && loss.Snapshot != nil {
		log.Warn("the Raft log is lost: this node continues from its last snapshot", "index", loss.Snapshot.Index)
		err = dir.ResetLog(termAfterRollback(loss.Snapshot.Term), log)
	} else if err == nil {
		err = logs.Close()
	}
	if err != nil {
		return err
	}
	return dir.SetRollback(&storage.Rollback{Incarnation: mark.Incarnation, KeepTokens: mark.KeepTokens})
}

// readIncarnation returns the cluster's count of restores. It reads only the newest Raft snapshot, because every restore writes one.
func (s *Stopped) readIncarnation() (uint64, error) {
	state, err := raftfsm.New()
	if err != nil {
		return 0, err
	}
	if err := s.dir.ReadSnapshot(state.Restore); err != nil {
		return 0, fmt.Errorf("read the newest snapshot: %w", err)
	}
	if c, ok := state.Read().Cluster(); ok {
		return c.Incarnation, nil
	}
	return 0, nil
}

// termAfterRollback returns a Raft term above every term that the cluster may have reached in the lost part of its log. Edges may still
// hold entries from that time, and only a higher term lets them see that new entries replace those. The increase is the current Unix time,
// so that restoring the same snapshots again gives a still higher term.
func termAfterRollback(term uint64) uint64 { return term + uint64(max(time.Now().Unix(), lostTerms)) }

func (s *Stopped) skipLostTerms() error {
	logs, err := storage.OpenLog(storage.LogPath(s.dir.Path), nil)
	if err != nil {
		return err
	}
	term, err := logs.GetUint64([]byte(storage.TermKey))
	if err == nil {
		err = logs.SetUint64([]byte(storage.TermKey), termAfterRollback(term))
	}
	if err = errors.Join(err, logs.Close()); err != nil {
		return fmt.Errorf("begin a new term: %w", err)
	}
	return nil
}
