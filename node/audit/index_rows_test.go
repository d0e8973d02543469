package audit

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

func succeeds(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// crossed returns an audit log, and its compressed file, for testing searches with several conditions. Each pair of agent "A", user "u" and
// item "x" occurs in some record, but no record has all three.
func crossed(t *testing.T) (*Log, segment) {
	l := open(t, t.TempDir())
	for i, r := range []Record{
		{Kind: auditrecord.KindUse, Agent: "A", User: "u", Item: "y", Token: "t1", Upstream: "crm", Decision: auditrecord.Allowed},
		{Kind: auditrecord.KindUse, Agent: "A", User: "v", Item: "x", Trace: "long", Arguments: []byte(`{"user":"u","trace":"other"}`)},
		{Kind: auditrecord.KindUse, Agent: "B", User: "u", Item: "x", Token: "t2", Decision: auditrecord.Denied},
		{Kind: auditrecord.KindAdmin, User: "w", Token: "admin", Subject: "token/t1"},
	} {
		// Use fixed timestamps, because they affect which hashes collide in the search index, and a collision would make the tests flaky.
		r.ID, r.Time = fmt.Sprint(i), time.Date(2026, 12, 1, 0, 0, i, 0, time.UTC)
		l.mustAppend(t, r)
	}
	l.markSegmentFull()
	l.mustAppend(t, Record{ID: "last"})
	succeeds(t, l.Compress())
	segments, err := segmentsIn(l.Dir)
	succeeds(t, err)
	return l, segments[0]
}

func findsCrossed(t *testing.T, l *Log) {
	t.Helper()
	for want, f := range map[string]Filter{
		"[0]": {Agent: "A", User: "u"}, "[1]": {User: "v", Trace: "long"}, "[2]": {Item: "x", Decision: auditrecord.Denied},
		"[3]": {User: "w", Tokens: []string{"t2", "t1"}},
	} {
		if got := fmt.Sprint(ids(t, l, f)); got != want {
			t.Errorf("%+v finds %s, want %s", f, got, want)
		}
	}
}

func TestAuditSearchSkipsBlocksInWhichNoSingleRecordMatchesAllConditions(t *testing.T) {
	l, s := crossed(t)
	findsCrossed(t, l)
	st, err := os.Stat(s.path)
	succeeds(t, err)
	// Overwrite the log file with zeros, so that a search fails unless the index lets it skip the file.
	succeeds(t, os.WriteFile(s.path, make([]byte, st.Size()), 0o600))
	for _, f := range []Filter{
		{Agent: "B", Item: "y"},
		{Agent: "A", Decision: auditrecord.Denied},
		{Agent: "B", Decision: auditrecord.Allowed},
		{Agent: "A", Kind: string(auditrecord.KindAdmin)},
		{User: "v", Upstream: "crm"},
		{Agent: "B", Trace: "long"},
		{Item: "x", Tokens: []string{"t1", "admin"}},
		{Agent: "A", User: "u", Item: "x"},
	} {
		f.Limit = 50
		if err := l.Search(t.Context(), f, func(Record) bool { return true }); err != nil {
			t.Errorf("the search %+v read a block that it should skip: %v", f, err)
		}
	}
}

func TestSearchFindsAllRecordsDespiteCorruptIndexRows(t *testing.T) {
	l, s := crossed(t)
	text, err := os.ReadFile(s.indexPath())
	succeeds(t, err)
	clear(text[len(text)-3*rowBytes:])
	succeeds(t, os.WriteFile(s.indexPath(), text, 0o600))
	findsCrossed(t, l)
}

func TestIndexInTheOldFormatIsUsedUntilItIsReplaced(t *testing.T) {
	l, s := crossed(t)
	x, err := s.readIndex()
	succeeds(t, err)
	b := x.Blocks[0]
	text, err := cbor.Marshal(map[string]any{"version": 1, "size": x.Size, "blocks": []map[string]any{
		{"at": b.At, "bytes": b.Bytes, "since": b.Since, "until": b.Until, "terms": b.Terms, "denials": true},
	}})
	succeeds(t, err)
	succeeds(t, os.WriteFile(s.indexPath(), text, 0o600))
	findsCrossed(t, l)
	if s.hasCurrentIndex() {
		t.Error("the search rebuilt the index, want it to use the old one without waiting")
	}
	succeeds(t, l.Compress())
	if !s.hasCurrentIndex() {
		t.Error("the old index was not replaced")
	}
}

// BenchmarkTermsThatNeverMeet times searches for values that are each common but never occur in the same record. The audit log consists of
// 100 links to one file of 100,000 records. Each record has a unique trace ID, which makes the index as large as possible.
func BenchmarkTermsThatNeverMeet(b *testing.B) {
	l, err := Open(Config{Dir: b.TempDir(), Node: "n1"})
	succeeds(b, err)
	defer l.Close()
	for i := range 100_000 {
		l.Note(Record{
			ID: fmt.Sprintf("%026d", i), Kind: auditrecord.KindUse, Agent: fmt.Sprint("a", i%30), Token: fmt.Sprint("gt-", i%90), Upstream: "crm",
			Method: "tools/call", Item: fmt.Sprint("t", i%20), Decision: auditrecord.Allowed, Trace: fmt.Sprintf("%032x", i),
		})
		if i%1000 == 999 {
			l.flush()
		}
	}
	l.markSegmentFull()
	succeeds(b, l.Append(b.Context(), Record{ID: "last"}))
	succeeds(b, l.Compress())
	segments, err := segmentsIn(l.Dir)
	succeeds(b, err)
	for i := range 99 {
		link := segment{path: fmt.Sprintf("%s/0%02d%s", l.Dir, i, compressedSuffix)}
		succeeds(b, os.Link(segments[0].path, link.path))
		succeeds(b, os.Link(segments[0].indexPath(), link.indexPath()))
	}
	for b.Loop() {
		succeeds(b, l.Search(b.Context(), Filter{Agent: "a0", Item: "t1", Limit: 50}, func(r Record) bool {
			b.Errorf("the search found %+v, want nothing", r)
			return false
		}))
	}
	st, err := os.Stat(segments[0].indexPath())
	succeeds(b, err)
	b.ReportMetric(float64(st.Size())/100_000, "index-B/record")
}
