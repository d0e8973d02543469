package audit

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

// markSegmentFull makes the current audit log file look full, so that the next record starts a new file.
func (l *Log) markSegmentFull() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.writing {
		l.idle.Wait()
	}
	l.active.limit = 0
}

func TestAuditLogStillVerifiesAfterRetentionDeletesOldFiles(t *testing.T) {
	dir := t.TempDir()
	l := open(t, dir)
	now := time.Now().Add(time.Hour)
	l.now = func() time.Time { return now }
	l.markSegmentFull()
	for day := range 5 {
		for i := range 3 {
			l.mustAppend(t, Record{ID: fmt.Sprint(day, ".", i)})
		}
		now = now.Add(25 * time.Hour) // Advance by more than a day, so that each day's records get their own log file.
	}
	head, err := l.Head()
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Compress(); err != nil {
		t.Fatal(err)
	}
	if packed, _ := filepath.Glob(filepath.Join(dir, "*.gz")); len(packed) != 6 {
		t.Fatalf("compressed segments = %q, want 6", packed)
	}
	if got := fmt.Sprint(ids(t, l, Filter{Limit: 4})); got != "[3.2 4.0 4.1 4.2]" {
		t.Errorf("records read from compressed segments = %s, want [3.2 4.0 4.1 4.2]", got)
	}
	whole := t.TempDir()
	if err := os.CopyFS(whole, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	l.jumps, l.uptime = clockJumps{origin: now.Add(-stableClockAge)}, func() time.Duration { return stableClockAge }
	start, some, err := l.Outdated(49 * time.Hour)
	if err != nil || !some {
		t.Fatalf("Outdated found nothing (err %v), want the old segments", err)
	}
	deleted := 0
	if _, err := l.ReadLines(t.Context(), Position{}, func(_ []byte, next Position) error {
		if start.Deletes(next) {
			deleted++
		}
		return nil
	}); err != nil || deleted != 9 {
		t.Errorf("Deletes selects %d records (err %v), want the 9 of segments 0 to 2", deleted, err)
	}
	if err := l.Drop(start); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(ids(t, l, Filter{})); got != "[3.0 3.1 3.2 4.0 4.1 4.2]" {
		t.Errorf("remaining records = %s, want those of segments 3 and 4", got)
	}
	if _, some, err := l.Outdated(49 * time.Hour); some || err != nil {
		t.Errorf("Outdated still finds segments to drop (err %v)", err)
	}
	told := Known{Head: head, Start: start.Chain}
	checkVerify(t, dir, told, 6, "")
	// A copy of the audit log from before retention deleted anything must still verify, with all 15 records.
	checkVerify(t, whole, told, 15, "")
	checkVerify(t, dir, Known{Head: head}, 0, "the beginning is missing")
	segments, err := segmentsIn(dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(segments[0].path); err != nil {
		t.Fatal(err)
	}
	checkVerify(t, dir, told, 0, "does not follow")

	// After the audit log is reopened, a new record must extend its hash chain, even though the earlier records are all in compressed files.
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	again := open(t, dir)
	again.mustAppend(t, Record{ID: "next"})
	if again.chain == head {
		t.Error("the hash chain did not advance after reopening")
	}
}

// checkVerify verifies the audit log in dir. If the string says is empty, it expects success with the given number of records. Otherwise it
// expects ErrTampered with a message that contains that string.
func checkVerify(t *testing.T, dir string, k Known, records int, says string) {
	t.Helper()
	v, err := Verify(dir, func(string) (Known, bool) { return k, true })
	if says == "" {
		if err != nil || v.Records != records || v.Proven != records {
			t.Errorf("Verify = %+v, %v, want %d records", v, err, records)
		}
	} else if !errors.Is(err, ErrTampered) || !strings.Contains(err.Error(), says) {
		t.Errorf("err = %v, want it to contain %q", err, says)
	}
}

func TestConcurrentAppendsKeepTheHashChainIntact(t *testing.T) {
	for _, sync := range []bool{false, true} {
		dir := t.TempDir()
		l, err := Open(Config{Dir: dir, Node: "n1", Sync: sync})
		if err != nil {
			t.Fatal(err)
		}
		var synced int64
		l.syncFile = func(f *os.File) (err error) {
			synced, err = f.Seek(0, io.SeekEnd)
			return err
		}
		appendAtOnce(t, l, 16, 50)
		if synced != l.size && sync {
			t.Error("written records were not synced")
		}
		head, err := l.Head()
		if err != nil {
			t.Fatal(err)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		v, err := Verify(dir, func(string) (Known, bool) { return Known{Head: head}, true })
		if err != nil || v.Proven != 16*50 {
			t.Errorf("Verify proved %d records, want %d (err %v)", v.Proven, 16*50, err)
		}
	}
}

func appendAtOnce(t *testing.T, l *Log, writers, each int) {
	t.Helper()
	var all sync.WaitGroup
	for w := range writers {
		all.Go(func() {
			for i := range each {
				if err := l.Append(t.Context(), Record{ID: fmt.Sprint(w, ".", i), Kind: auditrecord.KindUse}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
}

func TestWriteFailuresKeepTheHashChainIntact(t *testing.T) {
	dir := t.TempDir()
	l := open(t, dir)
	appendAtOnce(t, l, 4, 10)
	good := l.active.file
	broken, err := os.Open(good.Name()) // Open the audit log's file read-only, to get a handle on which every write fails.
	if err != nil {
		t.Fatal(err)
	}
	l.active.file = broken
	if err := l.Append(t.Context(), Record{ID: "lost"}); !errors.Is(err, ErrUnwritable) {
		t.Fatalf("Append with a failing write = %v, want ErrUnwritable", err)
	}
	l.active.file = good
	if err := broken.Close(); err != nil {
		t.Fatal(err)
	}
	appendAtOnce(t, l, 4, 10)
	head, err := l.Head()
	if err != nil {
		t.Fatal(err)
	}
	if v, err := Verify(dir, func(string) (Known, bool) { return Known{Head: head}, true }); err != nil || v.Proven != 80 {
		t.Errorf("Verify proved %d records, want 80 (err %v)", v.Proven, err)
	}
}
