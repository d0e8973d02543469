package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// mergeTimeout limits how long a restore waits for the state machine to apply all committed entries.
const mergeTimeout = 30 * time.Second

// installMerged has Raft install the result of merge as a snapshot, and returns when a quorum has it. gap is the most by which the
// snapshot's log index may exceed that of the current state.
func installMerged(ctx context.Context, w *writer, gap uint64, merge func() (*raftfsm.Snapshot, error)) error {
	return w.withRestoreMark(ctx, func() error { return replaceState(ctx, w, gap, merge) })
}

func replaceState(ctx context.Context, w *writer, gap uint64, merge func() (*raftfsm.Snapshot, error)) error {
	// Commit a barrier, a command that only marks a position in the log. Every later log entry is of a kind that the state machine sees, so
	// newMergeReader can wait for the state to reach Raft's index. The barrier also fails, and so stops the restore, if the admin token that
	// requested the restore was revoked during the upload.
	begun, err := w.commit(ctx, &raftfsm.Barrier{Node: w.id}, raftfsm.RequestID{}, w.authorOf(ctx))
	if err != nil {
		return err
	}
	r := w.currentRaft()
	// The snapshot's index must lie beyond the end of the log. slack is how many more entries may be appended before Raft starts the restore.
	const slack = 1 << 10
	merged := newMergeReader(w.ctx, w.state, r, begun.Index, func() (*raftfsm.Snapshot, error) {
		snap, err := merge()
		if err == nil {
			err = checkRoomForSnapshot(w.disk, snap.Write)
		}
		return snap, err
	})
	merged.meta = &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Index: r.LastIndex() + gap + slack}
	err = r.Restore(merged.meta, merged, 0) // no timeout: it could fire after the state is installed, which would hide the outcome
	if merged.close(); err != nil {
		return merged.explain(err)
	}
	// Raft ends the restore with a no-op entry that the state machine never sees. Commit one more command, or reads that wait for the state to
	// reach Raft's commit index would block.
	after, cancel := context.WithTimeout(context.WithoutCancel(ctx), configTimeout)
	defer cancel()
	_, err = w.commit(after, &raftfsm.Barrier{Node: w.id}, raftfsm.RequestID{}, "")
	return err
}

// restoreGrace is how long a shutdown waits for a restore. The systemd unit allows 60 seconds, and running calls may take 30 of them.
const restoreGrace = 20 * time.Second

// awaitRestore lets a running restore end before a shutdown, because Raft panics if it is shut down while it loads the restored state. The
// wait is limited, because a restore never ends after a failed write to the log.
func (w *writer) awaitRestore() {
	ctx, cancel := context.WithTimeout(context.Background(), restoreGrace)
	defer cancel()
	if w.restores.Acquire(ctx, 1) != nil {
		w.log.Warn("stopping during a restore, which may have to be repeated")
		return
	}
	w.restores.Release(1)
}

// mergeReader streams the snapshot that a restore installs: the archive merged with the current state. The merge runs only when Raft starts
// reading. By then Raft has aborted the writes in flight and accepts no new ones, so the snapshot misses no acknowledged write.
//
// Raft checks meta.Size only after reading everything, so the size can be filled in at EOF.
type mergeReader struct {
	meta  *raft.SnapshotMeta
	begin func() error
	out   *io.PipeReader
	size  int64
	begun bool
	err   error // why the snapshot could not be produced
}

// newMergeReader returns a reader that calls merge on its first Read, once the state has caught up with the log. after is the index of a
// committed raftfsm.Barrier. Earlier entries may be Raft's no-ops, which the state never sees and so cannot be waited for.
func newMergeReader(ctx context.Context, state *raftfsm.State, r *raftInstance, after uint64,
	merge func() (*raftfsm.Snapshot, error),
) *mergeReader {
	out, in := io.Pipe()
	m := &mergeReader{out: out}
	m.begin = func() error {
		ctx, cancel := context.WithTimeoutCause(ctx, mergeTimeout, errors.New("the state did not catch up with the log"))
		defer cancel()
		if err := state.WaitApplied(ctx, max(after, r.AppliedIndex())); err != nil {
			return fmt.Errorf("restore a backup: %w: try again", err)
		}
		snap, err := merge()
		if err != nil {
			return err
		}
		if snap.Index() > m.meta.Index {
			return errors.New("restore a backup: too many writes arrived during the restore: try again")
		}
		task.Go(func() { in.CloseWithError(task.Run(func() error { return snap.Write(in) })) })
		return nil
	}
	return m
}

// Read implements io.Reader.
func (m *mergeReader) Read(p []byte) (int, error) {
	if !m.begun {
		m.begun = true
		m.err = m.begin()
		if m.err != nil {
			return 0, m.err
		}
	}
	n, err := m.out.Read(p)
	m.size += int64(n)
	switch {
	case errors.Is(err, io.EOF):
		m.meta.Size = m.size
	case err != nil:
		m.err = err
	}
	return n, err
}

// close stops the goroutine that writes the snapshot.
func (m *mergeReader) close() { _ = m.out.Close() }

// explain translates an error of raft.Restore into one that tells the caller whether the restore may have taken effect.
func (m *mergeReader) explain(err error) error {
	switch {
	case errors.Is(err, raft.ErrRaftShutdown):
		return fmt.Errorf("%w: the node is stopping", ErrUnknownOutcome)
	case m.err != nil:
		return m.err
	case errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	case errors.Is(err, raft.ErrLeadershipLost):
		return fmt.Errorf("%w: restore a backup: %w", ErrUnknownOutcome, err)
	case errors.Is(err, raft.ErrNotLeader):
		// Raft returns this error both before it reads the snapshot and after it has installed it locally.
		if m.meta.Size > 0 {
			return fmt.Errorf("%w: restore a backup: %w", ErrUnknownOutcome, err)
		}
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	}
	return fmt.Errorf("restore a backup: %w", err)
}
