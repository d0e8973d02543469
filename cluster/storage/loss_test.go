package storage

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
)

// raftFiles writes a Raft log and snapshots step by step, as Raft would, so that a test can simulate a crash between any two steps.
type raftFiles struct {
	t     *testing.T
	dir   *DataDir
	log   *Log
	snaps *Snapshots
	ids   []string // ids lists the snapshots, oldest first.
}

func newRaftFiles(t *testing.T) *raftFiles {
	t.Helper()
	f := &raftFiles{t: t}
	var err error
	f.dir, err = OpenDataDir(t.TempDir(), "n1", "")
	f.must(err)
	t.Cleanup(func() { _ = f.dir.Close() })
	f.must(f.dir.Joined("c1"))
	f.must(f.open())
	return f
}

func (f *raftFiles) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *raftFiles) open() (err error) {
	f.log, f.snaps, err = f.dir.OpenRaft(nil, slog.New(slog.DiscardHandler))
	if err == nil {
		log := f.log
		f.t.Cleanup(func() { _ = log.Close() })
	}
	return err
}

func (f *raftFiles) setTerm() { f.must(f.log.SetUint64([]byte(TermKey), 1)) }

func (f *raftFiles) apply(first, last uint64) {
	for index := first; index <= last; index++ {
		f.must(f.log.StoreLog(&raft.Log{Index: index, Term: 1}))
	}
	f.must(f.dir.RecordFirstEntry())
}

func (f *raftFiles) beginSnapshot(index uint64) *snapshotSink {
	_, trans := raft.NewInmemTransport("")
	sink, err := f.snaps.Create(1, index, 1, raft.Configuration{}, 1, trans)
	f.must(err)
	_, err = sink.Write([]byte("the state"))
	f.must(err)
	f.ids = append(f.ids, sink.ID())
	return sink.(*snapshotSink)
}

func (f *raftFiles) snapshot(index uint64) { f.must(f.beginSnapshot(index).Close()) }

func TestCrashDuringASnapshotInstallIsNotReportedAsDataLoss(t *testing.T) {
	var sink *snapshotSink
	install := func(index uint64) []func(*raftFiles) {
		return []func(*raftFiles){
			func(f *raftFiles) { sink = f.beginSnapshot(index) },
			// Stopping after this step also imitates release 0.2.0, which did not record its snapshots in the Raft log file.
			func(f *raftFiles) { f.must(sink.SnapshotSink.Close()) },
			func(f *raftFiles) { f.must(f.log.recordSnapshot(sink.at)) },
			func(f *raftFiles) { f.must(f.dir.RecordFirstEntry()) },
			func(f *raftFiles) { f.must(f.log.DeleteRange(1, index)) },
			func(f *raftFiles) { f.apply(index+1, index+2) },
		}
	}
	joined := []func(*raftFiles){
		func(f *raftFiles) { f.must(f.log.SetUint64([]byte(TermKey), 0)) },
		(*raftFiles).setTerm,
	}
	for name, steps := range map[string][]func(*raftFiles){
		"a new node gets snapshots": append(append(joined, install(10)...), install(20)...),
		"a new node gets entries":   append(append(joined, func(f *raftFiles) { f.apply(1, 3) }), install(10)...),
	} {
		for crash := range len(steps) + 1 {
			f := newRaftFiles(t)
			for _, step := range steps[:crash] {
				step(f)
			}
			f.must(f.log.Close())
			if err := f.open(); err != nil {
				t.Errorf("%s, crash after step %d: %v", name, crash, err)
			}
		}
	}
}

func TestMissingSnapshotIsReportedAsDataLossUnlessTheRaftLogCanRebuildIt(t *testing.T) {
	harms := map[string]func(dir string) error{
		"deleted":        os.RemoveAll,
		"no metadata":    func(dir string) error { return os.Remove(filepath.Join(dir, "meta.json")) },
		"half its state": func(dir string) error { return os.Truncate(filepath.Join(dir, snapshotStateFile), 4) },
	}
	for name, c := range map[string]struct {
		trimmed uint64 // trimmed is the index up to which the test deletes entries from the Raft log.
		lost    bool
	}{
		"the log reaches the older snapshot": {2, false},
		"the log has a gap":                  {3, true},
		"the log is empty":                   {6, true},
	} {
		for how, harm := range harms {
			t.Run(name+", "+how, func(t *testing.T) {
				f := newRaftFiles(t)
				f.setTerm()
				f.apply(1, 6)
				f.snapshot(2)
				f.snapshot(6)
				f.must(errors.Join(f.log.DeleteRange(1, c.trimmed), f.log.Close(), harm(filepath.Join(f.snaps.dir, f.ids[1]))))
				err := f.open()
				if loss := new(LossError); errors.As(err, &loss) != c.lost || (c.lost && loss.Snapshot.Index != 2) {
					t.Fatalf("OpenRaft = %v, want a loss: %t", err, c.lost)
				}
				if c.lost {
					f.must(f.dir.ResetLog(5, slog.New(slog.DiscardHandler)))
					err = f.open()
				}
				f.must(err)
				if taken, err := f.snaps.List(); err != nil || len(taken) != 1 || taken[0].Index != 2 {
					t.Errorf("%d snapshots are left (err %v), want only the intact one", len(taken), err)
				}
			})
		}
	}
}

// Release 0.2.0 silently replaced a missing Raft log with an empty one. A data directory that it left in that state must be refused.
func TestRecreatedLogBesideAnExistingSnapshotIsReportedAsDataLoss(t *testing.T) {
	f := newRaftFiles(t)
	f.setTerm()
	f.snapshot(2)
	f.must(errors.Join(f.log.Close(), os.Remove(f.log.path), createLog(f.log.path)))
	if err := f.open(); !errors.As(err, new(*LossError)) {
		t.Errorf("OpenRaft = %v, want a LossError", err)
	}
}

func TestFailedRaftSnapshotLeavesNoPartialFiles(t *testing.T) {
	f := newRaftFiles(t)
	f.snapshot(1)
	f.snapshot(2)
	sink := f.beginSnapshot(3)
	f.snaps.CheckRoom = func(uint64) error { return ErrNoRoom }
	if _, err := sink.Write([]byte("more")); !errors.Is(err, ErrNoRoom) {
		t.Errorf("Write = %v, want ErrNoRoom", err)
	}
	f.must(errors.Join(sink.Cancel(), sink.Close()))
	if left, _ := os.ReadDir(f.snaps.dir); len(left) != 1 || left[0].Name() != f.ids[1] {
		t.Errorf("the snapshots are %v, want only %s", left, f.ids[1])
	}
	if got, err := f.log.recordedSnapshot(); err != nil || got.index != 2 {
		t.Errorf("the log expects snapshot %d (err %v), want 2", got.index, err)
	}
}

func TestShrinkingTheRaftLogFileFreesUnusedDiskSpace(t *testing.T) {
	f := newRaftFiles(t)
	f.setTerm()
	const entries = shrinkAboveBytes>>20 + 8
	var logs []*raft.Log
	for index := range uint64(entries) {
		logs = append(logs, &raft.Log{Index: index + 1, Term: 1, Data: make([]byte, 1<<20)})
	}
	f.must(f.log.StoreLogs(logs))
	f.snapshot(entries - 1)
	f.must(errors.Join(f.log.DeleteRange(1, entries-1), f.log.Close()))
	for _, free := range []uint64{0, 1 << 39} {
		f.must(f.open())
		disk := &Disk{Stat: func(string) (uint64, uint64, error) { return free, 1 << 40, nil }}
		f.must(f.log.Shrink(disk, slog.New(slog.DiscardHandler)))
		st, err := os.Stat(f.log.path)
		f.must(err)
		if shrunk := st.Size() < shrinkAboveBytes/2; shrunk != (free > 0) {
			t.Errorf("with %d bytes free, the file has %d bytes after Shrink", free, st.Size())
		}
		if recorded, err := f.log.recordedSnapshot(); err != nil || recorded.index != entries-1 {
			t.Errorf("after Shrink the log expects snapshot %d (err %v), want %d", recorded.index, err, entries-1)
		}
		f.must(errors.Join(f.log.GetLog(entries, new(raft.Log)), f.log.Close()))
	}
}

func TestOldRaftLogEntriesAreDeletedInBatches(t *testing.T) {
	f := newRaftFiles(t)
	var logs []*raft.Log
	for index := range uint64(3 * deleteBatch) {
		logs = append(logs, &raft.Log{Index: index + 1, Term: 1})
	}
	f.must(f.log.StoreLogs(logs))
	stopped, stop := context.WithCancel(t.Context())
	stop()
	const keepFrom = 3*deleteBatch - 5
	for _, c := range []struct {
		ctx   context.Context
		first uint64
	}{{stopped, deleteBatch + 1}, {t.Context(), keepFrom}} {
		err := f.log.DeleteBefore(c.ctx, keepFrom)
		if first, _ := f.log.FirstIndex(); first != c.first {
			t.Errorf("the log begins at %d (err %v), want %d", first, err, c.first)
		}
	}
}

func TestLargeSnapshotIsVerifiedOnlyWhenItIsRead(t *testing.T) {
	f := newRaftFiles(t)
	sink := f.beginSnapshot(1)
	_, err := sink.Write(make([]byte, syncBytes))
	f.must(errors.Join(err, sink.Close(), os.Truncate(filepath.Join(f.snaps.dir, sink.ID(), snapshotStateFile), 4)))
	_, content, err := f.snaps.Open(sink.ID())
	f.must(err)
	defer content.Close()
	if n, err := content.Read(make([]byte, 4)); n > 0 || err == nil || !f.snaps.IsNewestLost() {
		t.Errorf("Read = %d, %v and IsNewestLost = %t, want no bytes, an error and true", n, err, f.snaps.IsNewestLost())
	}
}

func TestInterruptedSnapshotInstallLeavesNoGapInTheLog(t *testing.T) {
	f := newRaftFiles(t)
	f.setTerm()
	f.apply(1, 3)
	f.snapshot(10)
	f.must(errors.Join(f.log.Close(), f.open()))
	f.apply(11, 12)
	f.must(errors.Join(f.log.Close(), f.open()))
	if first, _ := f.log.FirstIndex(); first != 11 {
		t.Errorf("the log begins at %d, want 11", first)
	}
}

func TestLogEntriesBeforeAGapAreKeptIfNoSnapshotCoversThem(t *testing.T) {
	f := newRaftFiles(t)
	f.apply(1, 3)
	f.apply(11, 12)
	if first, _ := f.log.FirstIndex(); first != 1 {
		t.Errorf("the log begins at %d, want 1", first)
	}
}

func TestOlderSnapshotIsKeptIfReplacingADamagedNewerOneIsInterrupted(t *testing.T) {
	f := newRaftFiles(t)
	f.setTerm()
	f.apply(1, 9)
	f.snapshot(3)
	f.snapshot(6)
	f.must(f.log.DeleteBefore(t.Context(), 3))
	f.must(os.Remove(filepath.Join(f.snaps.dir, f.snaps.Newest().ID, snapshotStateFile)))
	f.must(errors.Join(f.beginSnapshot(9).Cancel(), f.log.Close()))
	if err := f.open(); err != nil {
		t.Fatalf("the node cannot start from the older snapshot and the log: %v", err)
	}
}

func TestOlderSnapshotWithDamagedMetadataIsDeleted(t *testing.T) {
	f := newRaftFiles(t)
	f.setTerm()
	f.apply(1, 9)
	f.snapshot(3)
	older := f.snaps.Newest().ID
	f.snapshot(6)
	f.must(os.Truncate(filepath.Join(f.snaps.dir, older, "meta.json"), 5))
	f.snapshot(9)
	listed, err := f.snaps.List()
	f.must(err)
	if stored, err := os.ReadDir(f.snaps.dir); len(stored) != 2 || len(listed) != 2 {
		t.Errorf("the directory has %v, of which %d are readable; want the two newest (err %v)", stored, len(listed), err)
	}
}
