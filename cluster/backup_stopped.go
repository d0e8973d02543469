package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/cluster/pki"
	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Backup prepares an archive of a stopped voter's state. As in a recovery, every entry in its log counts as committed, but the archive
// ends before FailedEntry. It has the time of the last entry, if that is known.
func (s *Stopped) Backup(ctx context.Context, kek *crypto.KEK, wrappedKEK, version string) (*backup.Writer, error) {
	identity, err := pki.OpenIdentity(s.dir, kek, false)
	if err != nil {
		return nil, err
	}
	state, written, err := s.loadState()
	if err != nil {
		return nil, fmt.Errorf("read the state of node %s: %w", s.Node, err)
	}
	if m, ok := state.Read().Node(s.Node); !ok || !m.OpensBackups() {
		return nil, fmt.Errorf("node %s is an edge or was removed, so it does not have all keys: use the data directory of a voter", s.Node)
	}
	if err := s.applyPendingRevocations(state); err != nil {
		return nil, err
	}
	return newBackupWriter(ctx, identity.Wrap, backup.Content{
		Snapshot: state.Snapshot(), View: state.Read(), KEK: kek, WrappedKEK: wrappedKEK, Node: s.Node, Version: version, Time: written,
	})
}

// IsHistoryInDoubt reports whether the data directory is marked as outdated, or as possibly holding another history than the cluster's.
func (s *Stopped) IsHistoryInDoubt() bool {
	return s.dir.HistoryMark() != storage.HistoryMark{} || s.dir.IsOldCopy() || s.dir.Rollback() != nil
}

// loadState applies the log to the newest snapshot. It ends before an entry whose command panics, and notes that entry in s.failedEntry.
func (s *Stopped) loadState() (state *raftfsm.State, written time.Time, err error) {
	s.isReplayed = true
	logs, snaps, err := s.dir.OpenRaft(nil, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, written, err
	}
	defer func() { err = errors.Join(err, logs.Close()) }()
	if state, err = raftfsm.New(); err != nil {
		return nil, written, err
	}
	if newest := snaps.Newest(); newest.ID != "" {
		_, content, err := snaps.Open(newest.ID)
		if err == nil {
			err = errors.Join(state.Restore(content), content.Close())
		}
		if err != nil {
			return nil, written, err
		}
		state.Advance(newest.Index)
	}
	written = time.Now()
	if last := new(raft.Log); logs.GetLog(s.Index, last) == nil && !last.AppendedAt.IsZero() {
		written = last.AppendedAt
	}
	err = (&fsm{state: state}).replay(logs, s.Index)
	if errors.As(err, &s.failedEntry) {
		return state, written, nil
	}
	return state, written, err
}

// applyPendingRevocations adds the revocations that the node accepted without a majority. A restore would otherwise undo them.
func (s *Stopped) applyPendingRevocations(state *raftfsm.State) error {
	pending, err := revocation.Open(s.dir.File("revocations"), slog.Default())
	if err != nil {
		return err
	}
	for _, e := range pending.List() {
		if _, committed := state.Read().Revocation(e.Revocation.ID); committed {
			continue
		}
		data, err := raftfsm.Encode(&raftfsm.Revoke{Time: e.Time, Revocation: e.Revocation}, raftfsm.RequestID{})
		if err == nil {
			// A rejection is no error, because the leader would have rejected the revocation too.
			_, err = applyCommand(state, &raft.Log{Index: state.Applied() + 1, Term: s.Term, Data: data})
		}
		if err != nil {
			return fmt.Errorf("apply the pending revocation %s: %w", e.Revocation.ID, err)
		}
	}
	return nil
}
