package storage

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// Raft starts from whatever it finds: from a snapshot if the log is gone, and from an older snapshot if the newest is. The node would then
// have forgotten acknowledged writes, such as revocations. So the log and the snapshots vouch for each other. Raft stores a term in the
// log before it accepts any entry or snapshot, and each snapshot is recorded in the log once it is complete, before Raft deletes the
// entries that it covers. Because of that order, a crash never looks like a loss.

// Keys in the log's stable store.
const (
	// TermKey is the key under which the Raft library stores its current term.
	TermKey = "CurrentTerm"
	// snapshotKey holds the position of the newest snapshot. Versions up to 0.2.0 ignore it, so it may be missing or outdated.
	snapshotKey = "NewestSnapshot"
)

// LossError means that the Raft log and the snapshots no longer hold everything that the node has acknowledged.
type LossError struct {
	what string
	// Snapshot is the newest intact snapshot, or nil if there is none.
	Snapshot *raft.SnapshotMeta
}

func (e *LossError) Error() string {
	text := fmt.Sprintf("this node has lost acknowledged writes, because %s: %s", e.what, RepairAdvice)
	if e.Snapshot != nil {
		text += "; if no other voter has the data, `sallyport node mark-rolled-back` lets this one continue from its last snapshot"
	}
	return text
}

// position identifies the last entry that a snapshot covers.
type position struct{ term, index uint64 }

// compare orders positions as Raft orders snapshots.
func (p position) compare(other position) int {
	return cmp.Or(cmp.Compare(p.term, other.term), cmp.Compare(p.index, other.index))
}

// OpenRaft opens the Raft log and the snapshots, or creates them for a new node. It fails with a *LossError if they are incomplete. It
// deletes damaged snapshots that the node can do without. full is as for OpenLog.
func (d *DataDir) OpenRaft(full *Retrier, log *slog.Logger) (*Log, *Snapshots, error) {
	snaps, found, err := d.surveySnapshots(log)
	if err != nil {
		return nil, nil, err
	}
	path := LogPath(d.Path)
	hadEntries := (d.Cluster != "" && d.HasBegun()) || found.newest != position{}
	if st, err := os.Stat(path); hadEntries && (errors.Is(err, fs.ErrNotExist) || (err == nil && st.Size() == 0)) {
		return nil, nil, &LossError{"the Raft log " + path + " is missing or empty", found.intact}
	}
	snaps.log, err = OpenLog(path, full)
	if err != nil {
		return nil, nil, err
	}
	if hadEntries {
		err = snaps.log.checkComplete(found, snaps.dir)
	}
	for _, name := range found.damaged {
		if err == nil {
			log.Warn("deleting a damaged snapshot: the other files hold the whole state", "snapshot", name)
			err = snaps.remove(name)
		}
	}
	if err != nil {
		return nil, nil, errors.Join(err, snaps.log.Close())
	}
	snaps.newest.Store(found.intact)
	snaps.log.snapshots = snaps
	return snaps.log, snaps, nil
}

// snapshotSurvey describes the snapshots on disk.
type snapshotSurvey struct {
	newest  position           // of any snapshot, damaged or not
	intact  *raft.SnapshotMeta // the newest that can be read; may be nil
	damaged []string           // the names of those that are newer than intact
}

func (d *DataDir) surveySnapshots(log *slog.Logger) (snaps *Snapshots, found snapshotSurvey, err error) {
	if snaps, err = openSnapshots(d.Path, NewRaftLogger(log)); err == nil {
		found, err = snaps.survey()
	}
	return snaps, found, err
}

// survey goes by the names of the directories, because the Raft library does not list a snapshot whose metadata is damaged.
func (s *Snapshots) survey() (found snapshotSurvey, err error) {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return found, fmt.Errorf("read the snapshot directory: %w", err)
	}
	positionOf := func(e fs.DirEntry) (p position) {
		_, _ = fmt.Sscanf(e.Name(), "%d-%d-", &p.term, &p.index) // the index stays 0 for anything but a snapshot
		return p
	}
	slices.SortFunc(entries, func(a, b fs.DirEntry) int {
		return cmp.Or(positionOf(b).compare(positionOf(a)), strings.Compare(b.Name(), a.Name()))
	})
	for _, e := range entries {
		if !e.IsDir() || positionOf(e).index == 0 {
			continue
		}
		found.newest = cmp.Or(found.newest, positionOf(e))
		meta, content, err := s.FileSnapshotStore.Open(e.Name()) // verifies the checksum
		if err == nil {
			found.intact = meta
			return found, content.Close()
		}
		if unreadable := new(fs.PathError); errors.As(err, &unreadable) && !errors.Is(err, fs.ErrNotExist) {
			return found, fmt.Errorf("read a snapshot: %w", err)
		}
		found.damaged = append(found.damaged, e.Name())
	}
	return found, nil
}

// checkComplete checks the log of a node that has had entries. Together with the intact snapshot, it must cover every snapshot that the
// node ever had.
func (s *Log) checkComplete(found snapshotSurvey, snapshotDir string) error {
	term, err := s.GetUint64([]byte(TermKey))
	if err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return err
	}
	if term == 0 {
		return &LossError{"the Raft log " + s.path + " is empty", found.intact}
	}
	need, err := s.recordedSnapshot()
	if err != nil {
		return err
	}
	if found.newest.compare(need) > 0 {
		need = found.newest
	}
	var have position
	if found.intact != nil {
		have = position{found.intact.Term, found.intact.Index}
	}
	first, err := s.FirstIndex()
	if err != nil {
		return fmt.Errorf("read the Raft log: %w", err)
	}
	var entry raft.Log
	follows := first <= have.index+1 && (first > 0 || found.intact != nil)
	if follows && (have.compare(need) >= 0 || (s.GetLog(need.index, &entry) == nil && entry.Term == need.term)) {
		return nil
	}
	return &LossError{"the newest snapshot in " + snapshotDir + " is missing or corrupt", found.intact}
}

func (s *Log) recordedSnapshot() (position, error) {
	v, err := s.Get([]byte(snapshotKey))
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return position{}, nil
	}
	if err != nil {
		return position{}, err
	}
	if len(v) != 16 {
		return position{}, s.Corrupt(snapshotKey, fmt.Errorf("the value has %d bytes instead of 16", len(v)))
	}
	return position{binary.BigEndian.Uint64(v), binary.BigEndian.Uint64(v[8:])}, nil
}

func (s *Log) recordSnapshot(at position) error {
	if known, err := s.recordedSnapshot(); err != nil || known.compare(at) >= 0 {
		return err
	}
	return s.Set([]byte(snapshotKey), binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, at.term), at.index))
}

// ReadSnapshot passes the content of the newest intact snapshot to read, if there is one.
func (d *DataDir) ReadSnapshot(read func(io.Reader) error) error {
	snaps, found, err := d.surveySnapshots(slog.New(slog.DiscardHandler))
	if err != nil || found.intact == nil {
		return err
	}
	_, content, err := snaps.Open(found.intact.ID)
	if err != nil {
		return err
	}
	return errors.Join(read(content), content.Close())
}

// ResetLog accepts a LossError: it replaces the log with an empty one that continues from the newest intact snapshot, in the given term.
// If it is interrupted, OpenRaft still reports the loss.
func (d *DataDir) ResetLog(term uint64, log *slog.Logger) error {
	snaps, found, err := d.surveySnapshots(log)
	if err != nil {
		return err
	}
	if err := os.Remove(LogPath(d.Path)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the incomplete Raft log: %w", err)
	}
	for _, name := range found.damaged {
		if err := snaps.remove(name); err != nil {
			return err
		}
	}
	empty, err := OpenLog(LogPath(d.Path), nil)
	if err != nil {
		return err
	}
	return errors.Join(empty.SetUint64([]byte(TermKey), term), empty.Close())
}
