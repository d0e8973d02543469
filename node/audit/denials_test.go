package audit

import (
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestRepeatedDenialsAreRateLimitedAndCounted(t *testing.T) {
	d, now := NewDenials(), time.Unix(1_800_000_000, 0)
	recorded, told := 0, 0
	more := func(reason string) int {
		_, text, _ := strings.Cut(reason, "; ")
		n, _ := strconv.Atoi(strings.SplitN(text, " ", 2)[0])
		return n
	}
	a := DeniedCaller{Kind: KindUse, Agent: "A"}
	for range 10_000 { // a hundred a second
		now = now.Add(10 * time.Millisecond)
		if reason, ok := d.Count(a, &Record{Time: now, Agent: "A", Reason: "no"}); ok {
			recorded++
			told += more(reason)
		}
	}
	if recorded < denialBurst || recorded > denialBurst+101 {
		t.Errorf("%d of 10,000 denials in 100 s are recorded, want the burst plus about one a second", recorded)
	}
	if _, ok := d.Count(DeniedCaller{Kind: KindUse, Agent: "B"}, &Record{Time: now, Agent: "B", Reason: "no"}); !ok {
		t.Error("another agent's denial is not recorded")
	}
	if untold := d.Sweep(now); len(untold) != 0 {
		t.Errorf("Sweep = %v right after the denials, want nothing yet", untold)
	}
	for _, r := range d.Sweep(now.Add(denialIdleTime)) {
		if r.Agent != "A" || r.Decision != Denied || r.Kind != KindUse {
			t.Errorf("summary record = %+v, want a denied use by agent A", r)
		}
		told += more("; " + r.Reason)
	}
	if recorded+told != 10_000 || len(d.m) != 0 {
		t.Errorf("the records count %d denials, want 10,000; %d agents are still tracked", recorded+told, len(d.m))
	}
}

func TestRecordsCountEveryDenialSoonAfterABurst(t *testing.T) {
	d, now := NewDenials(), time.Unix(1_800_000_000, 0)
	var counted uint64
	for range 1000 {
		r := Record{Time: now, Agent: "A", Upstream: "crm", Item: "get", Reason: "no tool x; " + notRecorded(99)} // text from the caller
		if reason, ok := d.Count(DeniedCaller{Kind: KindUse, Agent: "A"}, &r); ok {
			counted += CountDenials([]byte(reason))
		}
	}
	for _, r := range d.Sweep(now.Add(summaryDelay)) {
		if counted += CountDenials([]byte(r.Reason)); r.Upstream != "crm" || r.Item != "get" {
			t.Errorf("the summary names %s/%s, want crm/get", r.Upstream, r.Item)
		}
	}
	if counted != 1000 {
		t.Errorf("the records count %d denials, want 1000", counted)
	}
}
