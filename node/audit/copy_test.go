package audit

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/format"
	"github.com/sallyport-gateway/sallyport/internal/testing/seedtest"
)

func openCopies(t *testing.T, dir string) *Copies {
	t.Helper()
	cs, err := OpenCopies(dir, func() (uint64, error) { return 1 << 40, nil })
	if err != nil {
		t.Fatal(err)
	}
	return cs
}

// copyExcerpt copies one excerpt, and reports whether the source may have more of that segment.
func copyExcerpt(t *testing.T, to *Copy, from Source, at Position, mayLeave func(string) bool) bool {
	t.Helper()
	e, err := from.Excerpt(at)
	if mayLeave != nil {
		e.Withhold(func(upstream string, _ time.Time) bool { return mayLeave(upstream) })
	}
	if err := errors.Join(err, to.Append(at, e)); err != nil {
		t.Fatalf("copying from %+v: %v", at, err)
	}
	return e.HasMore
}

func expectSegmentsOf(t *testing.T, to *Copy, from Source) {
	t.Helper()
	names, err := from.Segments()
	if err := errors.Join(err, to.Expect(names)); err != nil {
		t.Fatal(err)
	}
}

// copyAll copies all that a source has. mayLeave may be nil.
func copyAll(t *testing.T, to *Copy, from Source, mayLeave func(string) bool) {
	t.Helper()
	expectSegmentsOf(t, to, from)
	for _, end := range to.Unfinished() {
		for copyExcerpt(t, to, from, end, mayLeave) {
			ends := to.Unfinished()
			end = ends[slices.IndexFunc(ends, func(p Position) bool { return p.Segment == end.Segment })]
		}
	}
}

func copiedRecords(t *testing.T, c *Copy) (records []Record) {
	t.Helper()
	if err := c.Search(t.Context(), Filter{Kind: string(auditrecord.KindUse)}, func(r Record) bool {
		records = append(records, r)
		return true
	}); err != nil {
		t.Fatal(err)
	}
	return records
}

func copiedIDs(t *testing.T, c *Copy) (ids []string) {
	t.Helper()
	for _, r := range copiedRecords(t, c) {
		ids = append(ids, r.ID)
	}
	return ids
}

// writeSynced writes the records of calls with these ids, and returns the log's head.
func (l *Log) writeSynced(t *testing.T, ids ...string) Chain {
	t.Helper()
	for _, id := range ids {
		l.mustAppend(t, Record{ID: id, Kind: auditrecord.KindUse})
	}
	head, err := l.Head()
	if err != nil {
		t.Fatal(err)
	}
	return head
}

// endSegment makes the next record begin a segment.
func (l *Log) endSegment() { l.active.limit = 0 }

func verifyCopy(c *Copy, known Known) (Verified, error) {
	return Verify(c.folder.dir, func(string) (Known, bool) { return known, true })
}

// copyModel is a node, two voters, and the ids of the records that the node has written.
type copyModel struct {
	*testing.T
	random  *rand.Rand
	log     *Log
	voters  [2]*Copies
	written []string
}

func (m *copyModel) step() {
	voter := m.random.IntN(len(m.voters))
	to := m.voters[voter].Of("n1")
	source := []Source{m.log, m.voters[1-voter].Of("n1")}[m.random.IntN(2)]
	ends := to.Unfinished()
	switch action := m.random.IntN(12); {
	case action < 3:
		m.written = append(m.written, fmt.Sprintf("%04d", len(m.written)))
		m.log.mustAppend(m.T, Record{ID: m.written[len(m.written)-1], Kind: auditrecord.KindUse})
	case action == 3:
		m.log.writeSynced(m.T)
	case action == 4:
		m.log.endSegment()
	case action == 5:
		if err := errors.Join(m.log.Compress(), m.voters[voter].Compress(m.Context())); err != nil {
			m.Fatal(err)
		}
	case action == 6:
		if err := m.log.Close(); err != nil {
			m.Fatal(err)
		}
		m.log = open(m.T, m.log.Dir)
	case action == 7 && len(ends) > 0: // the voter loses power while it writes an excerpt
		path := segmentIn(to.folder.dir, ends[0].Segment).path
		text, _ := os.ReadFile(path) // the file may not exist yet
		rest := []string{`{"time":"20`, "\x00\x00\x00\"}\n{\"id\":\"behind a hole\"}\n"}[m.random.IntN(2)]
		if err := os.WriteFile(path, append(text, rest...), 0o600); err != nil {
			m.Fatal(err)
		}
		m.voters[voter] = openCopies(m.T, m.voters[voter].dir)
	case action == 8 || len(ends) == 0:
		expectSegmentsOf(m.T, to, source)
	default:
		copyExcerpt(m.T, to, source, ends[m.random.IntN(len(ends))], nil)
	}
}

// checkExtent checks that a copy has every record in the time that it claims, and no record twice.
func (m *copyModel) checkExtent(c *Copy) {
	extent, err := c.Extent()
	if err != nil {
		m.Fatal(err)
	}
	copied := copiedIDs(m.T, c)
	if !slices.IsSorted(copied) || len(slices.Compact(slices.Clone(copied))) != len(copied) {
		m.Fatalf("the copy has the records %v, want each once and in order", copied)
	}
	for _, id := range ids(m.T, m.log, Filter{Kind: string(auditrecord.KindUse), Since: extent.Since, Until: extent.Until.Add(1)}) {
		if !slices.Contains(copied, id) {
			m.Fatalf("the copy claims %+v, but lacks record %s: it has %v", extent, id, copied)
		}
	}
}

func TestCopiesGetEveryRecordOnceWhateverTheOrderAndTheSource(t *testing.T) {
	t.Parallel()
	for seed := range seedtest.Seeds(t, 4) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			m := &copyModel{T: t, random: rand.New(rand.NewPCG(seed, 0)), log: open(t, t.TempDir())}
			m.voters = [2]*Copies{openCopies(t, t.TempDir()), openCopies(t, t.TempDir())}
			for i := range 100 {
				m.step()
				m.checkExtent(m.voters[i%2].Of("n1"))
			}
			head := m.log.writeSynced(t)
			first, second := m.voters[0].Of("n1"), m.voters[1].Of("n1")
			copyAll(t, first, m.log, nil)
			copyAll(t, second, first, nil)
			for _, c := range []*Copy{first, second} {
				if got := copiedIDs(t, c); !slices.Equal(got, m.written) {
					t.Errorf("the copy has the records %v, want %v", got, m.written)
				}
				if v, err := verifyCopy(c, Known{Head: head}); err != nil || v.Proven != len(m.written) {
					t.Errorf("Verify proved %d records, want %d (err %v)", v.Proven, len(m.written), err)
				}
			}
		})
	}
}

func TestOnlySyncedRecordsAreCopied(t *testing.T) {
	l, c := open(t, t.TempDir()), openCopies(t, t.TempDir()).Of("n1")
	l.writeSynced(t, "synced")
	l.mustAppend(t, Record{ID: "cached", Kind: auditrecord.KindUse})
	copyAll(t, c, l, nil)
	if got := fmt.Sprint(copiedIDs(t, c)); got != "[synced]" {
		t.Errorf("the copy has %s, want [synced]", got)
	}
}

func TestRecordsAfterARestoreOfTheNodesDiskAreCopied(t *testing.T) {
	l, c, snapshot := open(t, t.TempDir()), openCopies(t, t.TempDir()).Of("n1"), t.TempDir()
	l.writeSynced(t, "1")
	copyAll(t, c, l, nil)
	if err := os.CopyFS(snapshot, os.DirFS(l.Dir)); err != nil {
		t.Fatal(err)
	}
	l.writeSynced(t, "2", "3", "4", "5", "6")
	copyAll(t, c, l, nil)
	restored := open(t, snapshot)
	restored.writeSynced(t, "7")
	copyAll(t, c, restored, nil)
	if got := fmt.Sprint(copiedIDs(t, c)); got != "[1 2 3 4 5 6 7]" {
		t.Errorf("the copy has %s, want the records from before and after the restore", got)
	}
}

func TestLargeCompressedSegmentIsCopiedByteForByte(t *testing.T) {
	l, c := open(t, t.TempDir()), openCopies(t, t.TempDir()).Of("n1")
	for i := range 300 {
		l.mustAppend(t, Record{ID: fmt.Sprint(i), Kind: auditrecord.KindUse, Reason: strings.Repeat("x", 12_000+i)})
	}
	name := l.End().Segment
	want, readErr := os.ReadFile(segmentIn(l.Dir, name).path)
	l.endSegment()
	l.writeSynced(t, "next")
	if err := errors.Join(readErr, l.Compress()); err != nil {
		t.Fatal(err)
	}
	copyAll(t, c, l, nil)
	if got, err := os.ReadFile(segmentIn(c.folder.dir, name).path); !bytes.Equal(got, want) {
		t.Errorf("the copy has %d bytes (err %v), want the same %d as the original", len(got), err, len(want))
	}
}

func TestNodeCannotChangeItsCopyOrWriteForAnother(t *testing.T) {
	l, c := open(t, t.TempDir()), openCopies(t, t.TempDir()).Of("n1")
	l.writeSynced(t, "kept")
	copyAll(t, c, l, nil)
	end := c.Unfinished()[0]
	for what, err := range map[string]error{
		"a path as a name":      c.Expect([]string{"../audit/" + end.Segment}),
		"an earlier position":   c.Append(Position{Segment: end.Segment}, Excerpt{Lines: []byte("{}\n")}),
		"an unexpected segment": c.Append(Position{Segment: "20000101T000000.000000000"}, Excerpt{Lines: []byte("{}\n")}),
		"half a line":           c.Append(end, Excerpt{Lines: []byte("{")}),
		"no progress":           c.Append(end, Excerpt{HasMore: true}),
		"too many bytes":        c.Append(end, Excerpt{Lines: bytes.Repeat([]byte("\n"), maxExcerpt+1)}),
	} {
		if err == nil {
			t.Errorf("the copy accepted %s", what)
		}
	}
	forged := `{"time":"2026-01-01T00:00:00Z","id":"forged","kind":"use","node":"n1","NODE":"n2"}` + "\n"
	if err := c.Append(end, Excerpt{Lines: []byte(forged), IsFinal: true}); err != nil {
		t.Fatal(err)
	}
	if err := c.Expect([]string{end.Segment}); err != nil || len(c.Unfinished()) > 0 {
		t.Errorf("a finished segment was opened again: %v (err %v)", c.Unfinished(), err)
	}
	if got := fmt.Sprint(copiedIDs(t, c)); got != "[kept]" {
		t.Errorf("the copy has %s, want [kept]", got)
	}
}

func TestCopyIsLoadedAgainOnlyAfterAFailedWrite(t *testing.T) {
	l, c := open(t, t.TempDir()), openCopies(t, t.TempDir()).Of("n1")
	l.writeSynced(t, "1")
	copyAll(t, c, l, nil)
	version := c.Version()
	expectSegmentsOf(t, c, l)
	if c.Version() != version {
		t.Error("a list without new segments made the copy load its files again")
	}
	if err := os.RemoveAll(c.folder.dir); err != nil {
		t.Fatal(err)
	}
	if err := c.Append(c.Unfinished()[0], Excerpt{Lines: []byte("{}\n")}); err == nil {
		t.Error("Append to a deleted file succeeded")
	}
	copyAll(t, c, l, nil)
	if got := fmt.Sprint(copiedIDs(t, c)); got != "[1]" {
		t.Errorf("the repaired copy has %s, want [1]", got)
	}
}

func TestCopyOfALaterFormatIsRefused(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{"n1/" + copyFile: {Data: []byte(`{"format":2}`)}}); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenCopies(dir, nil); !errors.Is(err, format.ErrVersion) {
		t.Errorf("OpenCopies = %v, want an error about the version", err)
	}
}

func TestVerifyOfACopySaysWhatTheCopyLacks(t *testing.T) {
	l, cs := open(t, t.TempDir()), openCopies(t, t.TempDir())
	c := cs.Of("n1")
	l.mustAppend(t, Record{ID: "old", Kind: auditrecord.KindUse, Time: time.Now().Add(-time.Hour)})
	l.endSegment()
	l.mustAppend(t, Record{ID: "confined", Kind: auditrecord.KindUse, Upstream: "eu", Arguments: json.RawMessage(`{}`)})
	head := l.writeSynced(t, "last")
	copyAll(t, c, l, nil)
	later := l.writeSynced(t, "never copied")

	v, err := verifyCopy(c, Known{Head: later, Past: map[Chain]time.Time{head: time.Now()}})
	if !v.IsBehind || v.Proven != 3 || err == nil || errors.Is(err, ErrTampered) {
		t.Errorf("Verify of a copy that lags = %+v, %v, want 3 proven records and an error that is not about tampering", v, err)
	}

	segments, _ := c.files()
	if err := c.delete(segments[0]); err != nil {
		t.Fatal(err)
	}
	v, err = verifyCopy(c, Known{Head: head})
	inTwoDays := time.Now().AddDate(0, 0, 2)
	if v.CheckCopiedSince(inTwoDays, 0) == nil {
		t.Error("a copy that begins later was accepted without a retention")
	}
	isAcceptedNow := v.CheckCopiedSince(time.Now(), MinRetention) == nil
	if err != nil || v.Proven != 1 || isAcceptedNow || v.CheckCopiedSince(inTwoDays, MinRetention) != nil {
		t.Errorf("Verify of a copy that begins later = %+v, %v, want that accepted only once its first record is a day old", v, err)
	}

	abroad := openCopies(t, t.TempDir()).Of("n1")
	copyAll(t, abroad, l, func(string) bool { return false })
	v, err = verifyCopy(abroad, Known{Head: later})
	if v.Proven != 2 || !strings.Contains(fmt.Sprint(err), "lacks the content of 1 records") || errors.Is(err, ErrTampered) {
		t.Errorf("Verify of a copy without content = %+v, %v, want the 2 later records proven, and the rest unchecked", v, err)
	}

	text, _ := os.ReadFile(segments[1].path)
	if err := os.WriteFile(segments[1].path, bytes.Replace(text, []byte("last"), []byte("lost"), 1), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := verifyCopy(c, Known{Head: head}); !errors.Is(err, ErrTampered) {
		t.Errorf("Verify of an altered copy = %v, want ErrTampered", err)
	}
}

func FuzzCopyFile(f *testing.F) {
	f.Add([]byte(`{"format":1,"node":"n1","deleted":"20260101T000000.000000000","unfinished":["20260102T000000.000000000"]}`))
	f.Add([]byte(`{"format":1,"unfinished":["../x"]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, copyFile), data, 0o600); err != nil {
			t.Fatal(err)
		}
		text, _ := readCopyFile(dir)
		for _, name := range text.Unfinished {
			if filepath.Dir(segmentIn(dir, name).path) != dir {
				t.Errorf("the segment %q lies outside the copy", name)
			}
		}
	})
}
