package toolreport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// An upstream that keeps changing one tool must not prevent reports about its other tools.
func TestToolChangeReportsAreRateLimitedAndKeepTheEarliestAndLatestDefinition(t *testing.T) {
	r := &Reporter{added: make(chan struct{}, 1), waiting: map[string]*report{}, sending: map[string]*report{}}
	u := &raftfsm.Upstream{Name: "u"}
	see := func(name, digest string) { r.Seen(u, []raftfsm.Tool{{Name: name, Digest: []byte(digest)}}, nil, nil) }
	last := map[string]time.Time{}
	see("dummy", "1")
	if due, left := r.takeDue(last); len(due) != 1 || left {
		t.Fatalf("got the due reports %v (left: %v), want one and none left", due, left)
	}
	last["u"] = time.Now()
	see("dummy", "2")
	see("pay", "first")
	see("pay", "second")
	see("pay", "latest")
	if due, left := r.takeDue(last); len(due) != 0 || !left {
		t.Errorf("right after a report, got the due reports %v (left: %v), want none and one left", due, left)
	}
	last["u"] = time.Now().Add(-2 * minInterval)
	due, left := r.takeDue(last)
	if len(due) != 1 || !left || len(due[0].Tools) != 2 || string(due[0].Tools[1].Digest) != "first" {
		t.Errorf("after minInterval, got the due reports %v (left: %v), want one with both tools and pay's first digest", due, left)
	}
	if due, left = r.takeDue(last); len(due) != 1 || left || len(due[0].Tools) != 1 || string(due[0].Tools[0].Digest) != "latest" {
		t.Errorf("got the due reports %v (left: %v), want one with pay's latest digest", due, left)
	}
	if !r.IsPending("u", "pay") || r.IsPending("u", "other") {
		t.Error("want only the tool whose report is being sent to be pending")
	}
}

func TestUrgentReportOfChangedToolsWaitsOnlyBrieflyAfterThePreviousReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Reporter{waiting: map[string]*report{}, sending: map[string]*report{}}
		r.Seen(&raftfsm.Upstream{Name: "u"}, []raftfsm.Tool{{Name: "pay"}}, nil, nil)
		r.expedite("u")
		last := map[string]time.Time{"u": time.Now()}
		if due, _ := r.takeDue(last); len(due) != 0 {
			t.Errorf("right after a report, %d reports are due, want none", len(due))
		}
		time.Sleep(awaitedInterval)
		if due, _ := r.takeDue(last); len(due) != 1 {
			t.Errorf("after awaitedInterval, %d reports are due, want one", len(due))
		}
	})
}
