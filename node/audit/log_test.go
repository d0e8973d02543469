package audit

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

func open(t *testing.T, dir string) *Log {
	t.Helper()
	l, err := Open(Config{Dir: dir, Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func (l *Log) mustAppend(t *testing.T, r Record) {
	t.Helper()
	if err := l.Append(t.Context(), r); err != nil {
		t.Fatal(err)
	}
}

func ids(t *testing.T, l *Log, f Filter) (out []string) {
	t.Helper()
	if err := l.Search(t.Context(), f, func(r Record) bool {
		out = append(out, r.ID)
		return true
	}); err != nil {
		t.Fatal(err)
	}
	return out
}

func TestSearchReturnsTheRecordsThatMatchTheFilter(t *testing.T) {
	l := open(t, t.TempDir())
	at := time.Date(2026, 11, 1, 0, 0, 0, 0, time.UTC)
	for i, agent := range []string{"A", "B", "A", "B", "A"} {
		l.mustAppend(t, Record{
			ID: fmt.Sprint(i), Kind: auditrecord.KindUse, Agent: agent, Decision: auditrecord.Allowed,
			Time: at.Add(time.Duration(i) * time.Hour),
		})
	}
	l.mustAppend(t, Record{ID: "admin", Kind: auditrecord.KindAdmin, Time: at.Add(9 * time.Hour)})
	for _, c := range []struct {
		f    Filter
		want string
	}{
		{Filter{}, "[0 1 2 3 4 admin]"},
		{Filter{Agent: "A"}, "[0 2 4]"},
		{Filter{Agent: "A", Limit: 2}, "[2 4]"},
		{Filter{Limit: 100, Kind: "admin"}, "[admin]"},
		{Filter{Since: at.Add(2 * time.Hour), Until: at.Add(4 * time.Hour)}, "[2 3]"},
		{Filter{ID: "3", Decision: auditrecord.Denied}, "[]"},
	} {
		if got := fmt.Sprint(ids(t, l, c.f)); got != c.want {
			t.Errorf("%+v: %s, want %s", c.f, got, c.want)
		}
	}
}

// Paging through the audit log must neither skip nor repeat a record, even if a page ends among records with the same timestamp.
func TestPagingThroughTheAuditLogReturnsEachRecordOnce(t *testing.T) {
	l := open(t, t.TempDir())
	at := time.Date(2026, 11, 1, 0, 0, 0, 0, time.UTC)
	var all []string
	for i := range 23 {
		all = append(all, fmt.Sprint(i))
		l.mustAppend(t, Record{ID: all[i], Kind: auditrecord.KindUse, Time: at.Add(time.Duration(i/7) * time.Millisecond)})
	}
	for limit := 1; limit < 25; limit++ {
		var read []string
		for f := (Filter{Limit: limit}); ; {
			var page []Record
			if err := l.Search(t.Context(), f, func(r Record) bool { page = append(page, r); return true }); err != nil {
				t.Fatal(err)
			}
			if len(page) == 0 {
				break
			}
			var err error
			f.Before, err = ParseCursor(CursorOf(page[0]).String())
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range slices.Backward(page) {
				read = append(read, r.ID)
			}
		}
		slices.Reverse(read)
		if !slices.Equal(read, all) {
			t.Errorf("in pages of %d, read %v, want each record once", limit, read)
		}
	}
	for _, text := range []string{"", "2026-11-01T00:00:00Z", "yesterday/n1/ab", "2026-11-01T00:00:00Z/n1/", "2026-11-01T00:00:00Z/n1/ab/c"} {
		if p, err := ParseCursor(text); err == nil {
			t.Errorf("ParseCursor(%q) = %v, want an error", text, p)
		}
	}
}

func TestTokenFilterMatchesBothUsesAndChangesOfAToken(t *testing.T) {
	f := Filter{Tokens: []string{"gt-a", "gt-b"}}
	for text, want := range map[string]bool{
		"use gt-a": true, "use gt-c": false, "issue gt-b": true, "revoke gt-c": false, "put agent": false,
	} {
		does, id, _ := strings.Cut(text, " ")
		r := Record{Token: "at-admin", Subject: "token/" + id}
		if does == "use" {
			r = Record{Token: id}
		}
		if got := f.Match(r); got != want {
			t.Errorf("Match(%s) = %v, want %v", text, got, want)
		}
	}
}

func TestLogRecoversFromATruncatedLastLine(t *testing.T) {
	dir := t.TempDir()
	l := open(t, dir)
	l.mustAppend(t, Record{ID: "1"})
	path := l.file.Name()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteString(`{"id":"2","ki`); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	l = open(t, dir)
	l.mustAppend(t, Record{ID: "3"})
	if got := fmt.Sprint(ids(t, l, Filter{})); got != "[1 3]" {
		t.Fatalf("records after a crash within a line = %s, want [1 3]", got)
	}
}

func TestAppendFailsWhenTheAuditLogIsUnwritable(t *testing.T) {
	low := true
	l, err := Open(Config{Dir: t.TempDir(), Node: "n1", Low: func() bool { return low }})
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Append(t.Context(), Record{ID: "1", Kind: auditrecord.KindUse}); !errors.Is(err, ErrUnwritable) {
		t.Fatalf("Append of a use on a full disk = %v, want ErrUnwritable", err)
	}
	if err := l.Append(t.Context(), Record{ID: "2", Kind: auditrecord.KindAdmin}); err != nil {
		t.Fatalf("the disk reserve is not available to other records: %v", err)
	}
	low = false
	if err := l.Append(t.Context(), Record{ID: "3", Kind: auditrecord.KindUse}); err != nil {
		t.Fatal(err)
	}
	if err := l.Append(t.Context(), Record{ID: "4", Reason: string(make([]byte, maxLine))}); !errors.Is(err, ErrUnwritable) {
		t.Fatalf("Append of an oversized record = %v, want ErrUnwritable", err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if err := l.Append(t.Context(), Record{ID: "5"}); !errors.Is(err, ErrUnwritable) {
		t.Fatalf("Append to a closed log = %v, want ErrUnwritable", err)
	}
	if got := fmt.Sprint(ids(t, l, Filter{})); got != "[2 3]" {
		t.Fatalf("written records = %s, want [2 3]", got)
	}
}

func TestFollowingTheAuditLogDeliversEachNewRecordOnceAcrossSegments(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	l := open(t, t.TempDir())
	l.mustAppend(t, Record{ID: "before", Agent: "A"})
	const each = 50
	got := make(chan string, 4*each)
	begun := make(chan struct{})
	var following sync.WaitGroup
	following.Go(func() {
		n := 0
		if err := l.Follow(ctx, Filter{Agent: "A"}, func() { close(begun) }, func(r Record) bool {
			got <- r.ID
			n++
			return n < 2*each
		}); err != nil {
			t.Error(err)
		}
		close(got)
	})
	<-begun
	var writers sync.WaitGroup
	for w := range 2 {
		writers.Go(func() {
			for i := range each {
				l.mustAppend(t, Record{ID: fmt.Sprintf("%d-%d", w, i), Agent: "A"})
				l.mustAppend(t, Record{ID: "other", Agent: "B"})
				if i == each/2 && w == 0 {
					l.markSegmentFull()
				}
			}
		})
	}
	writers.Wait()
	seen := map[string]int{}
	for id := range got {
		seen[id]++
	}
	if ctx.Err() != nil {
		t.Fatalf("Follow delivered only %d of %d records in time", len(seen), 2*each)
	}
	for id, n := range seen {
		if n != 1 || id == "before" || id == "other" {
			t.Errorf("Follow delivered %q %d times, want each new matching record once and no other", id, n)
		}
	}
	following.Wait()
	files, err := filepath.Glob(filepath.Join(l.Dir, "*.jsonl"))
	if err != nil || len(files) != 2 {
		t.Fatalf("segments = %v (err %v), want 2", files, err)
	}
}

// A search first flushes the buffered audit records to the file. That flush must finish even while other goroutines keep appending.
func TestAuditSearchFindsRecordsThatWereStillBuffered(t *testing.T) {
	l := open(t, t.TempDir())
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	for range 2 {
		writers.Go(func() {
			for ctx.Err() == nil {
				if err := l.Append(ctx, Record{ID: "x", Kind: auditrecord.KindUse}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for range 20 {
		l.Note(Record{ID: "noted", Kind: auditrecord.KindOutcome})
		l.flush()
	}
	stop()
	writers.Wait()
	if got := ids(t, l, Filter{ID: "noted"}); len(got) != 20 {
		t.Errorf("the search found %d buffered records, want 20", len(got))
	}
	l.Note(Record{ID: "last"})
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if got := ids(t, open(t, l.Dir), Filter{ID: "last"}); len(got) != 1 {
		t.Error("a record buffered before Close was lost")
	}
}

func TestFailureToWriteBufferedAuditRecordsIsReportedOnce(t *testing.T) {
	told := make(chan error, 2)
	l, err := Open(Config{Dir: t.TempDir(), Node: "n", Lost: func(err error) { told <- err }})
	if err != nil {
		t.Fatal(err)
	}
	if err := l.active.file.Close(); err != nil {
		t.Fatal(err)
	}
	l.Note(Record{ID: "1"})
	l.flush()
	select { // Wait for the callback Lost, which may be called after flush has returned.
	case <-told:
	case <-time.After(time.Minute):
		t.Fatal("the loss was not reported")
	}
	if len(told) > 0 {
		t.Errorf("the loss was reported again with %v, want it once", <-told)
	}
}
