package audit

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

func TestRepeatedDenialsAreRateLimitedAndCounted(t *testing.T) {
	d, now := NewDenials(), time.Unix(1_800_000_000, 0)
	recorded, told := 0, 0
	more := func(reason string) int {
		_, text, _ := strings.Cut(reason, "; ")
		n, _ := strconv.Atoi(strings.SplitN(text, " ", 2)[0])
		return n
	}
	a := DeniedCaller{Kind: auditrecord.KindUse, Agent: "A"}
	// Deny one agent 100 times a second for 100 simulated seconds, which far exceeds the rate at which denials are recorded.
	for range 10_000 {
		now = now.Add(10 * time.Millisecond)
		if reason, ok := d.Count(a, &Record{Time: now, Agent: "A", Reason: "no"}); ok {
			recorded++
			told += more(reason)
		}
	}
	if recorded < denialBurst || recorded > denialBurst+101 {
		t.Errorf("%d of 10,000 denials in 100 s are recorded, want the burst plus about one a second", recorded)
	}
	if _, ok := d.Count(DeniedCaller{Kind: auditrecord.KindUse, Agent: "B"}, &Record{Time: now, Agent: "B", Reason: "no"}); !ok {
		t.Error("another agent's denial is not recorded")
	}
	if untold := d.Sweep(now); len(untold) != 0 {
		t.Errorf("Sweep = %v right after the denials, want nothing yet", untold)
	}
	for _, r := range d.Sweep(now.Add(denialIdleTime)) {
		if r.Agent != "A" || r.Decision != auditrecord.Denied || r.Kind != auditrecord.KindUse {
			t.Errorf("summary record = %+v, want a denied use by agent A", r)
		}
		told += more("; " + r.Reason)
	}
	if recorded+told != 10_000 || len(d.m) != 0 {
		t.Errorf("the records count %d denials, want 10,000; %d agents are still tracked", recorded+told, len(d.m))
	}
}

func TestAuditRecordsAccountForEveryDenialSoonAfterABurst(t *testing.T) {
	d, now := NewDenials(), time.Unix(1_800_000_000, 0)
	var counted uint64
	for range 1000 {
		// A denial's reason can include text from the caller. Here that text imitates the note about 99 suppressed denials,
		// which must not be counted.
		r := Record{Time: now, Agent: "A", Upstream: "crm", Item: "get", Reason: "no tool x; " + auditrecord.DescribeSkipped(99)}
		if reason, ok := d.Count(DeniedCaller{Kind: auditrecord.KindUse, Agent: "A"}, &r); ok {
			counted += auditrecord.CountDenials([]byte(reason))
		}
	}
	for _, r := range d.Sweep(now.Add(summaryDelay)) {
		if counted += auditrecord.CountDenials([]byte(r.Reason)); r.Upstream != "crm" || r.Item != "get" {
			t.Errorf("the summary names %s/%s, want crm/get", r.Upstream, r.Item)
		}
	}
	if counted != 1000 {
		t.Errorf("the records count %d denials, want 1000", counted)
	}
}

func TestOneUsersRepeatedDenialsDoNotSuppressAnotherUsersRecords(t *testing.T) {
	d, now := NewDenials(), time.Unix(1_800_000_000, 0)
	recorded, counted := map[string]int{}, map[string]uint64{}
	deny := func(user, item string) {
		r := Record{Time: now, Agent: "interactive", User: user, Item: item, Reason: "no"}
		if reason, ok := d.Count(DeniedCaller{Kind: auditrecord.KindUse, Agent: r.Agent}, &r); ok {
			recorded[user]++
			counted[user] += auditrecord.CountDenials([]byte(reason))
		}
	}
	const loops = 50
	// For ten simulated seconds, 50 users are each denied 100 times a second, and one quiet user once a second.
	for i := range 1000 {
		now = now.Add(10 * time.Millisecond)
		for n := range loops {
			deny("corp#loop"+strconv.Itoa(n), strconv.Itoa(i))
		}
		if i%100 == 99 {
			deny("corp#quiet", "payroll")
		}
	}
	if recorded["corp#quiet"] != 10 {
		t.Errorf("%d of the quiet user's 10 denials are recorded", recorded["corp#quiet"])
	}
	total := 0
	for _, n := range recorded {
		total += n
	}
	if most := denialBurst + 10 + loops*(denialBurst/userShare+1) + 10; total > most {
		t.Errorf("%d users in a loop caused %d records, want at most %d", loops, total, most)
	}
	for _, r := range d.Sweep(now.Add(denialIdleTime)) {
		counted[r.User] += auditrecord.CountDenials([]byte(r.Reason))
		if !r.IsDenialSummary() {
			t.Errorf("IsDenialSummary is false for the summary %q", r.Reason)
		}
	}
	if counted["corp#loop7"] != 1000 || len(d.m) != 0 {
		t.Errorf("the records count %d denials of one user, want 1000; %d allowances are still tracked", counted["corp#loop7"], len(d.m))
	}
}
