package audit

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

func FuzzContentFitsIntoALine(f *testing.F) {
	for _, text := range []string{"{\n\"a\": 1}", `"`, "\x00", "\xff", "é", "\t", `{"a":1,"a":2}`, "\"\xff\""} {
		f.Add([]byte(text), false)
		f.Add([]byte(text), true)
	}
	f.Fuzz(func(t *testing.T, value []byte, isLong bool) {
		if len(value) == 0 {
			return
		}
		if isLong {
			value = bytes.Repeat(value, auditrecord.MaxContent/len(value)+1)
		}
		got := auditrecord.Content(value)
		if len(got) > auditrecord.MaxContent || !jsontext.Value(got).IsValid() || bytes.Contains(got, []byte("\n")) ||
			(isLong && !auditrecord.IsCut(got)) {
			t.Errorf("Content(%.40q) = %.40q with %d bytes, want one line of JSON within the limit", value, got, len(got))
		}
	})
}

func TestContentCannotHideAFailureFromSearches(t *testing.T) {
	misleading := auditrecord.Content([]byte(`{"status":"ok","decision":"allowed","micros":1,"id":"other"}`))
	for _, r := range []Record{{Arguments: misleading}, {Result: misleading}, {Result: auditrecord.Content([]byte(`{"decision":"x"}`))}} {
		l := open(t, t.TempDir())
		l.mustAppend(t, Record{
			ID: "1", Kind: auditrecord.KindOutcome, Method: "tools/call", Status: "tool_error", Micros: 5e6, Arguments: r.Arguments,
			Result: r.Result,
		})
		for range blockBytes / auditrecord.MaxContent { // only a finished block has an index
			l.Note(Record{Kind: auditrecord.KindOutcome, Reason: strings.Repeat("x", auditrecord.MaxContent)})
		}
		for _, f := range []Filter{{Only: OnlyFailures}, {SlowerThan: time.Second}, {ID: "1"}} {
			if got := ids(t, l, f); fmt.Sprint(got) != "[1]" {
				t.Errorf("with the content %s%s, the search %+v found %v, want the failure", r.Arguments, r.Result, f, got)
			}
		}
	}
}

func TestContentLeavesHalfOfTheDiskToOrdinaryRecords(t *testing.T) {
	for _, pause := range []time.Duration{0, 20 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			l := open(t, t.TempDir())
			disk := int64(4 << 20)
			usable := func() (uint64, error) {
				growth, err := l.Growth()
				return uint64(max(0, disk-growth.Bytes)), err
			}
			l.Low = func() bool { free, _ := usable(); return free == 0 }
			budget := NewContentBudget(l, usable)
			result := auditrecord.Content(bytes.Repeat([]byte("x"), 200_000))
			var written int64
			for range 500 {
				r := Record{Kind: auditrecord.KindUse}
				if budget.Admit(len(result)) {
					r.Result = result
					written += int64(len(result))
				}
				l.mustAppend(t, r)
				time.Sleep(pause)
			}
			if written < disk/5 || written > disk/2 || len(budget.Conditions()) != 1 {
				t.Errorf("content took %d of %d bytes with the conditions %v, want up to half and a warning", written, disk, budget.Conditions())
			}
			disk *= 2
			time.Sleep(omissionWarning)
			if !budget.Admit(len(result)) || budget.Conditions() != nil {
				t.Errorf("on a larger disk the conditions are %v, want content to be admitted again", budget.Conditions())
			}
		})
	}
}

func TestContentIsLeftOutIfTheFreeSpaceIsUnknown(t *testing.T) {
	budget := NewContentBudget(open(t, t.TempDir()), func() (uint64, error) { return 1 << 40, errors.New("no answer") })
	if budget.Admit(1) || !strings.Contains(fmt.Sprint(budget.Conditions()), "no answer") {
		t.Errorf("the conditions are %v, want a refusal with its cause", budget.Conditions())
	}
}

func TestPagesStopAtTheContentLimitAndSkipNoCall(t *testing.T) {
	l := open(t, t.TempDir())
	const calls = 50 // more than one block
	content := auditrecord.Content(bytes.Repeat([]byte("x"), auditrecord.MaxContent))
	for i := range calls {
		l.Note(Record{ID: fmt.Sprint(i), Kind: auditrecord.KindUse, Decision: auditrecord.Allowed, Arguments: content})
		l.Note(Record{ID: fmt.Sprint(i), Kind: auditrecord.KindOutcome, Status: "ok", Result: content})
	}
	for _, merge := range []bool{false, true} {
		f := Filter{Limit: 1000, ContentLimit: 14 * len(content), Merge: merge}
		total := 0
		for {
			var page []Record
			size := 0
			err := l.Search(t.Context(), f, func(r Record) bool {
				page = append(page, r)
				size += r.ContentBytes()
				return true
			})
			if err != nil || size > f.ContentLimit {
				t.Fatalf("with merge %t, a page has %d bytes of content (err %v), want at most %d", merge, size, err, f.ContentLimit)
			}
			total += size
			if !f.IsFull(page) {
				break
			}
			f.Before = CursorOf(page[0])
		}
		if want := 2 * calls * len(content); total != want {
			t.Errorf("with merge %t, the pages have %d bytes of content, want %d", merge, total, want)
		}
	}
}
