package audit

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

func TestSearchFiltersByCallsFailuresAndApprovals(t *testing.T) {
	l := open(t, t.TempDir())
	at := time.Date(2026, 11, 1, 0, 0, 0, 0, time.UTC)
	for _, r := range []Record{
		{ID: "slow", Kind: auditrecord.KindUse, Decision: auditrecord.Allowed},
		// A call that is retried with a renewed credential has a second record with the same ID.
		{ID: "slow", Kind: auditrecord.KindUse, Decision: auditrecord.Allowed},
		{ID: "list", Kind: auditrecord.KindUse, Decision: auditrecord.Allowed, Method: "tools/list", Token: "health-check"},
		{ID: "list", Kind: auditrecord.KindOutcome, Status: "error", Method: "tools/list", Token: "health-check"},
		{ID: "denied", Kind: auditrecord.KindUse, Decision: auditrecord.Denied},
		{ID: "asked", Kind: auditrecord.KindUse, Decision: auditrecord.Asked, Approval: "ap"},
		{ID: "yes", Kind: auditrecord.KindApproval, Approval: "ap"},
		{ID: "approved", Kind: auditrecord.KindUse, Decision: auditrecord.Allowed, Approval: "ap"},
		{ID: "approved", Kind: auditrecord.KindOutcome, Status: "ok"},
		{ID: "open", Kind: auditrecord.KindUse, Decision: auditrecord.Allowed},
		{ID: "slow", Kind: auditrecord.KindOutcome, Status: "tool_error"},
	} {
		if at = at.Add(time.Second); r.Method == "" {
			r.Method = "tools/call"
		}
		r.Time = at
		if r.Token != "health-check" {
			r.Agent = "A"
		}
		l.mustAppend(t, r)
	}
	search := func(stage string) {
		for _, c := range []struct {
			f    Filter
			want string
		}{
			{Filter{}, "slow:tool_error list:error denied: asked: yes: approved:ok open:"},
			{Filter{Until: at.Add(-9 * time.Second)}, "slow:tool_error"},
			{Filter{Limit: 2}, "approved:ok open:"},
			{Filter{Only: OnlyCalls, Agent: "A"}, "slow:tool_error denied: approved:ok open:"},
			{Filter{Only: OnlyFailures, Agent: "A"}, "slow:tool_error"},
			{Filter{Approval: "ap"}, "asked: yes: approved:ok"},
		} {
			c.f.Merge = true
			if c.f.Limit == 0 {
				c.f.Limit = 20
			}
			var found []Record
			err := l.Search(t.Context(), c.f, func(r Record) bool { found = append(found, r); return true })
			var rows []string
			for _, r := range auditrecord.MergeCalls(found) {
				rows = append(rows, r.ID+":"+r.Status)
			}
			if got := strings.Join(rows, " "); err != nil || got != c.want {
				t.Errorf("%s, %+v: got %q (error %v), want %q", stage, c.f, got, err, c.want)
			}
		}
	}
	search("open file")
	l.now = func() time.Time { return time.Now().Add(2 * segmentAge) }
	if err := l.Compress(); err != nil {
		t.Fatal(err)
	}
	search("indexed file")
}

func TestSearchForFailedCallsSkipsIndexBlocksWithoutFailures(t *testing.T) {
	for _, c := range []struct {
		status       string
		older, reads bool
	}{{"ok", false, false}, {"error", false, true}, {"ok", true, true}} {
		var x indexer
		x.add(fmt.Appendf(nil, `{"time":"2026-11-01T00:00:00Z","id":"1","kind":"outcome","status":%q}`, c.status))
		x.end(0)
		x.Blocks[0].MarksFailures = x.Blocks[0].MarksFailures && !c.older
		if f := (Filter{Only: OnlyFailures}); f.mayHave(x.Blocks[0]) != c.reads {
			t.Errorf("status %s, older index %t: the block is read: %t, want %t", c.status, c.older, !c.reads, c.reads)
		}
	}
}
