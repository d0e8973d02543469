package outbox

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func idOf(n int) string { return fmt.Sprintf("%032x", n) }

func markOf(n int) Mark {
	return Mark{
		Attempt: idOf(n), Credential: "credential-<7>", Generation: 1 << 60, Kind: "refresh",
		Time: time.Date(2026, 10, 1, 12, 0, n, 1234, time.UTC), Incarnation: "run-1",
	}
}

func answerOf(n int) []byte { return bytes.Repeat([]byte(fmt.Sprintf("sealed %d\n", n)), 50) }

func open(t testing.TB, dir string) *Box {
	t.Helper()
	b, err := Open(dir, slog.New(slog.NewTextHandler(t.Output(), nil)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close() })
	return b
}

func reopen(t testing.TB, b *Box) *Box {
	t.Helper()
	dir := b.files.root.Name()
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	return open(t, dir)
}

func ok(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// try reports an error without stopping the test, so it is safe in other goroutines.
func try(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Error(err)
	}
}

func wantError(t testing.TB, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("error %v, want %v", err, want)
	}
}

func TestOutboxRecordsAnAttemptStoresItsResponseAndDropsIt(t *testing.T) {
	b := open(t, filepath.Join(t.TempDir(), "outbox"))
	m := markOf(1)
	// time.Now includes a monotonic clock reading, which is not stored. The time that is read back must be equal all the same.
	m.Time = time.Now()
	ok(t, b.Mark(m))
	for range 2 {
		e, there := b.Get(m.Attempt)
		if !there || !e.Time.Equal(m.Time) || e.Credential != m.Credential || e.Generation != m.Generation || e.Answered || e.Damaged {
			t.Fatalf("Get after Mark = %+v, %v, want the mark without a response", e, there)
		}
		wantError(t, b.Mark(m), ErrMarked)
		_, err := b.Sealed(m.Attempt)
		wantError(t, err, ErrUnknown)
		b = reopen(t, b)
	}
	ok(t, b.Answer(m.Attempt, 7, answerOf(1)))
	for range 2 {
		e, there := b.Get(m.Attempt)
		if !there || !e.Time.Equal(m.Time) || !e.Answered || e.KeyID != 7 || e.Bytes != len(answerOf(1)) {
			t.Fatalf("Get after Answer = %+v, %v, want the mark with a response under key 7", e, there)
		}
		sealed, err := b.Sealed(m.Attempt)
		ok(t, err)
		if !bytes.Equal(sealed, answerOf(1)) {
			t.Fatalf("Sealed = %q, want the stored response", sealed)
		}
		wantError(t, b.Answer(m.Attempt, 7, answerOf(2)), ErrAnswered)
		wantError(t, b.Mark(m), ErrMarked)
		b = reopen(t, b)
	}
	ok(t, b.Drop(m.Attempt))
	for range 2 {
		if _, there := b.Get(m.Attempt); there || len(b.Entries()) != 0 || len(answerKeys(b)) != 0 || b.bytes != 0 {
			t.Fatalf("after Drop: entries = %+v with %d bytes, want none", b.Entries(), b.bytes)
		}
		wantError(t, b.Answer(m.Attempt, 7, answerOf(2)), ErrUnknown)
		ok(t, b.Drop(m.Attempt))
		b = reopen(t, b)
	}
	// An attempt with the same id can be recorded again, because Drop has removed the earlier attempt's file.
	ok(t, b.Mark(m))
}

func TestOutboxEntriesAreOrderedAndNameTheirEncryptionKeys(t *testing.T) {
	b := open(t, t.TempDir())
	for _, n := range []int{3, 1, 4, 2} {
		ok(t, b.Mark(markOf(n)))
	}
	for n, key := range map[int]uint32{1: 9, 3: 4, 4: 9} {
		ok(t, b.Answer(idOf(n), key, answerOf(n)))
	}
	for range 2 {
		var ids []string
		for _, e := range b.Entries() {
			ids = append(ids, e.Attempt)
		}
		if want := []string{idOf(1), idOf(2), idOf(3), idOf(4)}; !slices.Equal(ids, want) {
			t.Errorf("entries %q, want %q", ids, want)
		}
		if want := []uint32{4, 9}; !slices.Equal(answerKeys(b), want) {
			t.Errorf("keys %d, want %d", answerKeys(b), want)
		}
		b = reopen(t, b)
	}
	ok(t, b.Drop(idOf(3)))
	if want := []uint32{9}; !slices.Equal(answerKeys(b), want) {
		t.Errorf("keys %d, want %d", answerKeys(b), want)
	}
}

func TestInvalidAttemptRecordsAndResponsesAreRefused(t *testing.T) {
	with := func(change func(*Mark)) Mark {
		m := markOf(1)
		change(&m)
		return m
	}
	for name, m := range map[string]Mark{
		"no id":               with(func(m *Mark) { m.Attempt = "" }),
		"short id":            with(func(m *Mark) { m.Attempt = m.Attempt[1:] }),
		"id in upper case":    with(func(m *Mark) { m.Attempt = strings.Repeat("A", 32) }),
		"path as id":          with(func(m *Mark) { m.Attempt = "../../" + m.Attempt[6:] }),
		"no credential":       with(func(m *Mark) { m.Credential = "" }),
		"long credential":     with(func(m *Mark) { m.Credential = strings.Repeat("c", 513) }),
		"credential no text":  with(func(m *Mark) { m.Credential = "\xff" }),
		"no kind":             with(func(m *Mark) { m.Kind = "" }),
		"no incarnation":      with(func(m *Mark) { m.Incarnation = "" }),
		"a year of 5 figures": with(func(m *Mark) { m.Time = time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC) }),
	} {
		t.Run(name, func(t *testing.T) {
			b := open(t, t.TempDir())
			if err := b.Mark(m); err == nil {
				t.Error("Mark accepted an invalid mark")
			}
			if list := b.Entries(); len(list) != 0 {
				t.Errorf("entries = %+v, want none", list)
			}
		})
	}
	b := open(t, t.TempDir())
	ok(t, b.Mark(markOf(1)))
	for _, size := range []int{0, MaxAnswer + 1} {
		if err := b.Answer(idOf(1), 1, make([]byte, size)); err == nil {
			t.Errorf("Answer accepted a response of the invalid size %d", size)
		}
	}
	wantError(t, b.Answer(idOf(2), 1, answerOf(2)), ErrUnknown)
	_, err := b.Sealed(idOf(2))
	wantError(t, err, ErrUnknown)
	ok(t, b.Answer(idOf(1), 1, make([]byte, MaxAnswer)))
	if e, _ := reopen(t, b).Get(idOf(1)); e.Bytes != MaxAnswer {
		t.Errorf("entry of the largest response = %+v, want MaxAnswer bytes", e)
	}
}

func TestFullOutboxRefusesNewRequestsButStoresResponses(t *testing.T) {
	b := open(t, t.TempDir())
	b.maxEntries = 2
	ok(t, b.Mark(markOf(1)))
	ok(t, b.Mark(markOf(2)))
	wantError(t, b.Mark(markOf(3)), ErrFull)
	ok(t, b.Drop(idOf(1)))
	ok(t, b.Mark(markOf(3)))
	b = reopen(t, b)
	b.maxBytes = b.bytes + 1
	wantError(t, b.Mark(markOf(4)), ErrFull)
	ok(t, b.Answer(idOf(2), 1, make([]byte, MaxAnswer))) // A full outbox must still store the response to a request that was sent.
	b = reopen(t, b)
	if b.bytes < MaxAnswer {
		t.Errorf("the outbox counts %d bytes, want at least MaxAnswer", b.bytes)
	}
	b.maxBytes = b.bytes
	ok(t, b.Drop(idOf(2)))
	ok(t, b.Mark(markOf(4)))
}

// gated is a disk on which each fsync of the directory blocks until the test sends its result.
type gated struct {
	disk
	syncs   int
	syncing chan error // delivers the result of each sync
}

func (g *gated) sync() error {
	g.syncs++
	return <-g.syncing
}

func TestConcurrentlyRecordedRefreshAttemptsShareAnFsync(t *testing.T) {
	const marks = 64
	synctest.Test(t, func(t *testing.T) {
		b := open(t, t.TempDir())
		g := &gated{disk: b.disk, syncing: make(chan error)}
		b.disk = g
		var all sync.WaitGroup
		begin := func(n int) { all.Go(func() { try(t, b.Mark(markOf(n))) }) }
		begin(0)
		// Wait until the first attempt is blocked in its fsync. The attempts that are recorded from now on need a second fsync, which they share.
		synctest.Wait()
		for n := 1; n < marks; n++ {
			begin(n)
		}
		synctest.Wait()
		if list := b.Entries(); len(list) != 0 {
			t.Errorf("%d entries are visible before any sync, want 0", len(list))
		}
		g.syncing <- nil
		synctest.Wait()
		if list := b.Entries(); len(list) != 1 || list[0].Attempt != idOf(0) {
			t.Errorf("%d entries are visible after the first sync, want only the first mark", len(list))
		}
		g.syncing <- nil
		all.Wait()
		if g.syncs != 2 || len(b.Entries()) != marks {
			t.Errorf("%d syncs for %d marks, want 2 for %d", g.syncs, len(b.Entries()), marks)
		}
	})
}

// A failed fsync may have discarded the writes that arrived while it ran, and the next fsync would not report that. So those writes must
// fail too.
func TestFailedSyncFailsAllWaitingOperations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, t.TempDir())
		g := &gated{disk: b.disk, syncing: make(chan error)}
		b.disk = g
		errs := make(chan error, 2)
		for n := range 2 {
			go func() { errs <- b.Mark(markOf(n)) }()
			synctest.Wait()
		}
		g.syncing <- syscall.EIO
		synctest.Wait()
		g.syncing <- nil
		for range 2 {
			wantError(t, <-errs, syscall.EIO)
		}
		synctest.Wait()
		if list := b.Entries(); len(list) != 0 {
			t.Fatalf("entries = %+v, want none", list)
		}
		// Recording the two attempts failed, so their token requests were never sent. The outbox must accept the same attempts again.
		for n := range 2 {
			go func() { errs <- b.Mark(markOf(n)) }()
			synctest.Wait()
			g.syncing <- nil
			ok(t, <-errs)
		}
	})
}

func TestRecordingTheSameRefreshAttemptConcurrentlySucceedsOnlyOnce(t *testing.T) {
	b := open(t, t.TempDir())
	var all sync.WaitGroup
	errs := make(chan error, 16)
	for range cap(errs) {
		all.Go(func() { errs <- b.Mark(markOf(1)) })
	}
	all.Wait()
	close(errs)
	succeeded := 0
	for err := range errs {
		if err == nil {
			succeeded++
		} else if !errors.Is(err, ErrMarked) {
			t.Error(err)
		}
	}
	if succeeded != 1 {
		t.Errorf("%d marks of one attempt succeeded, want 1", succeeded)
	}
}

func TestConcurrentWritesToDifferentOutboxEntriesDoNotInterfere(t *testing.T) {
	const workers, each = 16, 12
	b := open(t, t.TempDir())
	var all sync.WaitGroup
	for w := range workers {
		all.Go(func() {
			for n := w * each; n < (w+1)*each; n++ {
				try(t, b.Mark(markOf(n)))
				if n%3 > 0 {
					try(t, b.Answer(idOf(n), uint32(n%5), answerOf(n)))
				}
				b.Entries()
				answerKeys(b)
				if n%3 > 1 {
					try(t, b.Drop(idOf(n)))
				}
			}
		})
	}
	all.Wait()
	for range 2 {
		for n := range workers * each {
			e, there := b.Get(idOf(n))
			if there != (n%3 < 2) || e.Answered != (n%3 == 1) {
				t.Fatalf("attempt %d: entry = %+v, exists = %v, which does not match the steps that it ran", n, e, there)
			}
			if e.Answered {
				sealed, err := b.Sealed(idOf(n))
				ok(t, err)
				if !bytes.Equal(sealed, answerOf(n)) {
					t.Errorf("attempt %d has another attempt's response", n)
				}
			}
		}
		before := b.bytes
		b = reopen(t, b)
		if b.bytes != before {
			t.Errorf("the outbox counted %d bytes before reopening and %d after, want the same", before, b.bytes)
		}
	}
}

// One goroutine stores a token response (Answer) while another deletes the same entry (Drop). In either order, nothing may remain.
func TestDeletingAnOutboxEntryDuringAWriteLeavesTheOutboxEmpty(t *testing.T) {
	b := open(t, t.TempDir())
	for n := range 50 {
		ok(t, b.Mark(markOf(n)))
		var both sync.WaitGroup
		both.Go(func() {
			if err := b.Answer(idOf(n), 1, answerOf(n)); !errors.Is(err, ErrUnknown) {
				try(t, err)
			}
		})
		both.Go(func() { try(t, b.Drop(idOf(n))) })
		both.Wait()
	}
	if b = reopen(t, b); len(b.Entries()) != 0 || b.bytes != 0 {
		t.Errorf("entries = %+v, want none", b.Entries())
	}
}

func TestFullDiskFailsWritesCleanly(t *testing.T) {
	dir := t.TempDir()
	if err := syscall.Mount("outbox", dir, "tmpfs", 0, "size=64k"); err != nil {
		t.Skip("needs the right to mount a small file system: ", err)
	}
	t.Cleanup(func() { ok(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	b := open(t, filepath.Join(dir, "outbox"))
	ok(t, b.Mark(markOf(1)))
	filler, err := os.Create(filepath.Join(dir, "filler"))
	ok(t, err)
	if _, err := filler.Write(make([]byte, 1<<20)); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("test setup: filling the disk = %v, want ENOSPC", err)
	}
	ok(t, filler.Close())
	// A response of 16 KiB does not fit into the file's last disk block, so storing it needs space that the full disk lacks.
	sealed := make([]byte, 16<<10)
	wantError(t, b.Mark(markOf(2)), syscall.ENOSPC)
	wantError(t, b.Answer(idOf(1), 1, sealed), syscall.ENOSPC)
	b = reopen(t, b)
	if list := b.Entries(); len(list) != 1 || list[0].Mark != markOf(1) || list[0].Answered {
		t.Fatalf("entries on a full disk = %+v, want only the first mark, without a response", list)
	}
	wantError(t, b.Answer(idOf(1), 1, sealed), syscall.ENOSPC)
	ok(t, os.Remove(filler.Name()))
	ok(t, b.Answer(idOf(1), 1, sealed))
	ok(t, b.Mark(markOf(2)))
	if names, err := filepath.Glob(filepath.Join(dir, "outbox", "*"+newSuffix)); err != nil || len(names) != 0 {
		t.Errorf("temporary files = %q (err %v), want none", names, err)
	}
}

func TestClosedOutboxRefusesWrites(t *testing.T) {
	b := open(t, t.TempDir())
	ok(t, b.Close())
	if err := b.Mark(markOf(1)); err == nil {
		t.Error("Mark succeeded on a closed outbox")
	}
}

func TestOutboxRefusesToOpenAFileASymlinkOrADirectoryOfUnrelatedFiles(t *testing.T) {
	for name, prepare := range map[string]func(dir string) error{
		"a file":           func(dir string) error { return os.WriteFile(dir, nil, 0o600) },
		"a link":           func(dir string) error { return os.Symlink(filepath.Dir(dir), dir) },
		"somebody's files": func(dir string) error { return os.CopyFS(dir, os.DirFS(".")) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "outbox")
			ok(t, prepare(dir))
			before, err := os.Lstat(dir)
			ok(t, err)
			if b, err := Open(dir, slog.New(slog.DiscardHandler)); err == nil {
				t.Errorf("Open accepted a foreign directory (Close: %v)", b.Close())
			}
			if after, err := os.Lstat(dir); err != nil || after.Mode() != before.Mode() || after.ModTime() != before.ModTime() {
				t.Errorf("Open modified the foreign directory: %v, previously %v (err %v)", after, before, err)
			}
		})
	}
}

func TestOutboxFilesAreReadableOnlyByTheirOwner(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data", "outbox")
	ok(t, os.MkdirAll(dir, 0o777))
	ok(t, os.Chmod(dir, 0o777))
	b := open(t, dir)
	ok(t, b.Mark(markOf(1)))
	for name, want := range map[string]os.FileMode{dir: 0o700, filepath.Join(dir, fileName(idOf(1))): 0o600} {
		st, err := os.Stat(name)
		ok(t, err)
		if st.Mode().Perm() != want {
			t.Errorf("%s has mode %o, want %o", name, st.Mode().Perm(), want)
		}
	}
}

// answerKeys returns the ids of the keys that encrypt the outbox's stored responses, sorted and without duplicates.
func answerKeys(b *Box) (keys []uint32) {
	for _, e := range b.Entries() {
		if e.Answered {
			keys = append(keys, e.KeyID)
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}
