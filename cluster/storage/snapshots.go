package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// The Raft library keeps each snapshot in a directory named TERM-INDEX-MILLISECONDS, which has partialSuffix until it is complete.
const (
	partialSuffix     = ".tmp"
	snapshotStateFile = "state.bin"
)

// syncBytes is how much of a snapshot is written between two syncs. A sync of the log can wait for all that the disk has queued, so a
// single sync of gigabytes would stop the cluster's writes for seconds.
const syncBytes = 8 << 20

// Snapshots stores the two newest snapshots of the replicated state.
type Snapshots struct {
	*raft.FileSnapshotStore
	dir string
	// CheckRoom is called before each write of size bytes to a snapshot, and may refuse it. It may be nil.
	CheckRoom func(size uint64) error
	log       *Log // records each complete snapshot; see OpenRaft

	newest     atomic.Pointer[raft.SnapshotMeta]
	unreadable atomic.Pointer[string] // the id of the snapshot that last failed to open
}

// openSnapshots opens the snapshots of a data directory, and deletes the partial ones that a crash has left.
func openSnapshots(dataDir string, logger hclog.Logger) (*Snapshots, error) {
	base := filepath.Dir(LogPath(dataDir))
	s := &Snapshots{dir: filepath.Join(base, "snapshots")}
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return nil, fmt.Errorf("create the snapshot directory: %w", err)
	}
	if err := s.removePartial(""); err != nil {
		return nil, err
	}
	// The Raft library tests the directory by writing this file, but its error does not wrap the cause. Test first, so that callers can
	// recognize a full or broken disk.
	err := os.WriteFile(filepath.Join(s.dir, "permTest"), nil, 0o600)
	if err != nil {
		return nil, fmt.Errorf("write to the snapshot directory: %w", err)
	}
	const retain = 2
	s.FileSnapshotStore, err = raft.NewFileSnapshotStoreWithLogger(base, retain, logger)
	if err != nil {
		return nil, fmt.Errorf("open the snapshot directory %s: %w", s.dir, err)
	}
	return s, nil
}

// removePartial deletes the incomplete snapshots whose names begin with prefix.
func (s *Snapshots) removePartial(prefix string) error {
	names, err := fs.Glob(os.DirFS(s.dir), prefix+"*"+partialSuffix)
	for _, name := range names {
		// After a failed write the Raft library leaves the file open, so deleting it would not free its space.
		_ = os.Truncate(filepath.Join(s.dir, name, snapshotStateFile), 0)
		err = errors.Join(err, s.remove(name))
	}
	return err
}

// removeUnlisted deletes the older snapshots whose metadata is damaged. The Raft library would keep them for good.
func (s *Snapshots) removeUnlisted(listed []*raft.SnapshotMeta) {
	complete, _ := fs.Glob(os.DirFS(s.dir), "*[0-9]")
	for _, name := range complete {
		var term, index uint64
		_, err := fmt.Sscanf(name, "%d-%d-", &term, &index)
		if err == nil && term <= listed[0].Term && index < listed[0].Index && !isListed(listed, name) {
			_ = s.remove(name) // the next snapshot tries again
		}
	}
}

func (s *Snapshots) remove(name string) error {
	if err := os.RemoveAll(filepath.Join(s.dir, name)); err != nil {
		return fmt.Errorf("remove a snapshot: %w", err)
	}
	return nil
}

// Create implements raft.SnapshotStore. A snapshot that fails leaves nothing behind.
func (s *Snapshots) Create(
	version raft.SnapshotVersion, index, term uint64, members raft.Configuration, membersIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	// Delete the older snapshot now instead of afterwards, so that the disk never needs room for three. If the newest is lost, the
	// older one is the only snapshot from which the node can start, and stays.
	var lost string
	if s.IsNewestLost() {
		lost = s.Newest().ID
	} else if taken, _ := s.List(); len(taken) > 1 {
		if err := s.remove(taken[1].ID); err != nil {
			return nil, err
		}
	}
	sink, err := s.FileSnapshotStore.Create(version, index, term, members, membersIndex, trans)
	if err != nil {
		return nil, errors.Join(err, s.removePartial(fmt.Sprintf("%d-%d-", term, index)))
	}
	return &snapshotSink{SnapshotSink: sink, store: s, at: position{term, index}, replaces: lost}, nil
}

type snapshotSink struct {
	raft.SnapshotSink
	store *Snapshots
	at    position
	ended bool // Raft may call Close after Close or Cancel

	unsynced int    // bytes
	replaces string // the id of a lost snapshot to delete once this one is complete, or ""
}

// Write implements io.Writer.
func (s *snapshotSink) Write(p []byte) (int, error) {
	if check := s.store.CheckRoom; check != nil {
		if err := check(uint64(len(p))); err != nil {
			return 0, err
		}
	}
	n, err := s.SnapshotSink.Write(p)
	s.unsynced += n
	if err == nil && s.unsynced >= syncBytes {
		s.unsynced = 0
		err = s.sync()
	}
	return n, err
}

// sync opens the file again, because the Raft library does not expose it.
func (s *snapshotSink) sync() error {
	f, err := os.OpenFile(filepath.Join(s.store.dir, s.ID()+partialSuffix, snapshotStateFile), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// Close implements raft.SnapshotSink.
func (s *snapshotSink) Close() error {
	if s.ended {
		return nil
	}
	s.ended = true
	if err := s.SnapshotSink.Close(); err != nil {
		return errors.Join(err, s.store.removePartial(s.ID()))
	}
	if s.replaces != "" && s.replaces != s.ID() {
		_ = s.store.remove(s.replaces) // otherwise the next Create deletes it
	}
	if taken, _ := s.store.List(); len(taken) > 0 {
		s.store.newest.Store(taken[0])
		s.store.removeUnlisted(taken)
	}
	return s.store.log.recordSnapshot(s.at)
}

// Cancel implements raft.SnapshotSink.
func (s *snapshotSink) Cancel() error {
	s.ended = true
	_ = s.SnapshotSink.Cancel() // on a full disk it fails before it has deleted anything
	return s.store.removePartial(s.ID())
}
