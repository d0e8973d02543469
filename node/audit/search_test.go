package audit

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

// A search that uses the index must return the same audit records as a full scan, whichever files are compressed
// and however the clock jumps.
func TestIndexedSearchMatchesAFullScan_Long(t *testing.T) {
	names := []string{"A", "B", `quote"d`, "<é>", "rare"}
	// Pad each record to 60 KiB, so that even a short log spans several blocks of the search index.
	pad := strings.Repeat("x", 60<<10)
	rapid.Check(t, func(t *rapid.T) {
		dir, err := os.MkdirTemp("", "audit")
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(dir)
		l, err := Open(Config{Dir: dir, Node: "n1"})
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		at, some := time.Date(2026, 11, 1, 0, 0, 0, 0, time.UTC), rapid.SampledFrom(names[:4])
		var all []Record
		search := func() {
			f := Filter{Limit: rapid.IntRange(0, 9).Draw(t, "limit")}
			for _, field := range []*string{&f.Agent, &f.User, &f.Trace} {
				if rapid.IntRange(0, 2).Draw(t, "chosen") == 0 {
					*field = rapid.SampledFrom(names).Draw(t, "value")
				}
			}
			if rapid.Bool().Draw(t, "by token") {
				f.Tokens = []string{"other", rapid.SampledFrom(names).Draw(t, "token")}
			}
			if rapid.Bool().Draw(t, "since") {
				f.Since = at.Add(-time.Duration(rapid.IntRange(0, 50).Draw(t, "hours")) * time.Hour)
			}
			var want, got []string
			matching := slices.DeleteFunc(slices.Clone(all), func(r Record) bool { return !f.Match(r) })
			if f.Limit > 0 {
				matching = Newest(matching, f.Limit)
			}
			for _, r := range matching {
				want = append(want, r.ID)
			}
			if err := l.Search(t.Context(), f, func(r Record) bool { got = append(got, r.ID); return true }); err != nil {
				t.Fatal(err)
			}
			if !slices.Equal(got, want) {
				t.Fatalf("%+v finds %v, want %v", f, got, want)
			}
		}
		for i := range rapid.IntRange(1, 60).Draw(t, "records") {
			switch rapid.IntRange(0, 40).Draw(t, "event") {
			case 0:
				l.markSegmentFull()
			case 1:
				if err := l.Compress(); err != nil {
					t.Fatal(err)
				}
			case 2:
				at = at.Add(time.Duration(rapid.IntRange(-30, 30).Draw(t, "jump")) * time.Minute)
			case 3:
				search()
			case 4: // Delete the index files, which an audit log that was restored from a copy may lack.
				indexes, _ := filepath.Glob(filepath.Join(dir, "*"+indexSuffix))
				for _, path := range indexes {
					_ = os.Remove(path)
				}
			}
			at = at.Add(time.Duration(rapid.IntRange(0, 3).Draw(t, "ms")) * time.Millisecond)
			r := Record{
				Time: at, ID: fmt.Sprint(i), Kind: auditrecord.KindUse, Node: "n1", Agent: some.Draw(t, "agent"), User: some.Draw(t, "user"),
				Token: some.Draw(t, "token"),
				Item:  pad, Trace: some.Draw(t, "trace"),
			}
			if rapid.IntRange(0, 9).Draw(t, "admin") == 0 {
				r = Record{
					Time: at, ID: fmt.Sprint(i), Kind: auditrecord.KindAdmin, Node: "n1", Subject: "token/" + some.Draw(t, "subject"),
					Arguments: []byte(`{"a":1,"agent":"B"}`),
				}
			}
			if err := l.Append(t.Context(), r); err != nil {
				t.Fatal(err)
			}
			all = append(all, r)
		}
		for range 5 {
			search()
		}
	})
}

func TestMissingOrStaleAuditSearchIndexIsRebuilt(t *testing.T) {
	dir := t.TempDir()
	l := open(t, dir)
	for i := range 50 {
		l.mustAppend(t, Record{ID: fmt.Sprint(i), Agent: "A", Item: strings.Repeat("x", 50<<10)})
	}
	l.markSegmentFull()
	l.mustAppend(t, Record{ID: "last"})
	if err := l.Compress(); err != nil {
		t.Fatal(err)
	}
	indexes, _ := filepath.Glob(filepath.Join(dir, "*"+indexSuffix))
	if len(indexes) != 1 {
		t.Fatalf("index files = %q, want 1", indexes)
	}
	good, err := os.ReadFile(indexes[0])
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string][]byte{
		"empty": {}, "cut off": good[:len(good)/2],
		"of another version": append([]byte{good[0]}, strings.Replace(string(good[1:]), "version\x02", "version\x07", 1)...),
	} {
		if err := os.WriteFile(indexes[0], content, 0o600); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(ids(t, l, Filter{Agent: "A", Limit: 2})); got != "[48 49]" {
			t.Errorf("%s: found %s, want [48 49]", name, got)
		}
		if now, err := os.ReadFile(indexes[0]); err != nil || string(now) != string(good) {
			t.Errorf("%s: the rebuilt index has %d bytes, want the original %d (err %v)", name, len(now), len(good), err)
		}
	}
}

func TestAuditSearchFindsAllRecordsWhileTheirFileIsBeingCompressed(t *testing.T) {
	l := open(t, t.TempDir())
	// 100 records of 60 KiB span several index blocks, so the search still has blocks to read after the file has been compressed.
	const records = 100
	for range records {
		l.mustAppend(t, Record{Kind: auditrecord.KindUse, Reason: strings.Repeat("x", 60<<10)})
	}
	l.markSegmentFull()
	l.mustAppend(t, Record{Kind: auditrecord.KindUse})
	found := 0
	err := l.Search(t.Context(), Filter{Kind: string(auditrecord.KindUse)}, func(Record) bool {
		found++
		return found > 1 || l.Compress() == nil
	})
	if err != nil || found != records+1 {
		t.Errorf("found %d records (err %v), want %d", found, err, records+1)
	}
}
