package copier

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/testing/seedtest"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// An edge writes records while its links to three voters fail and heal, and is then destroyed. Every record that it has reported while one
// link was up must end up on every voter, including one that joins after the edge's removal.
func TestRecordThatReachedOneVoterReachesAll(t *testing.T) {
	for seed := range seedtest.Seeds(t, 5) {
		synctest.Test(t, func(t *testing.T) {
			w, random := newWorld(t), rand.New(rand.NewPCG(seed, 0))
			voters := []*testNode{w.join("a", raftfsm.RoleVoter), w.join("b", raftfsm.RoleVoter), w.join("c", raftfsm.RoleVoter)}
			edge := w.join("e", raftfsm.RoleEdge)
			var written, promised []string
			for i := range 12 {
				var linked []*testNode
				for _, voter := range voters {
					isCut := random.IntN(3) > 0
					w.cut(edge, voter, isCut)
					if !isCut {
						linked = append(linked, voter)
					}
				}
				written = append(written, fmt.Sprint(i))
				edge.record(fmt.Sprint(i))
				w.pass(silenceTimeout + time.Second) // a request that was sent during a cut has to time out
				for _, voter := range linked {
					promised = written
					if got := voter.copied(edge); !slices.Equal(got, promised) {
						t.Fatalf("seed %d: voter %s has %v, want %v", seed, voter.Node, got, promised)
					}
				}
			}
			edge.destroy()
			w.must(&raftfsm.RemoveNode{ID: edge.Node})
			voters = append(voters, w.join("d", raftfsm.RoleVoter))
			w.pass(10 * time.Second)
			for _, voter := range voters {
				if got := voter.copied(edge); !slices.Equal(got, promised) {
					t.Errorf("seed %d: after the removal, voter %s has %v, want %v", seed, voter.Node, got, promised)
				}
			}
		})
	}
}

func TestNothingIsAskedAboutIdleOrRemovedNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a, b := w.join("a", raftfsm.RoleVoter), w.join("b", raftfsm.RoleVoter)
		idle, lost := w.join("idle", raftfsm.RoleEdge), w.join("lost", raftfsm.RoleEdge)
		idle.record("1")
		lost.destroy()
		lost.record("in no copy")
		w.must(&raftfsm.RemoveNode{ID: lost.Node})
		w.pass(time.Minute)
		requests := func() int64 { return a.requests.Load() + b.requests.Load() + idle.requests.Load() }
		before := requests()
		w.pass(10 * time.Minute)
		if got := requests() - before; got != 0 || len(a.copied(idle)) != 1 {
			t.Errorf("got %d more requests and the copy %v, want none and one record", got, a.copied(idle))
		}
	})
}

func TestBacklogIsPacedAndNewRecordsOvertakeIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a := w.join("a", raftfsm.RoleVoter)
		w.must(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, NoAuditCopies: true}})
		edge := w.join("e", raftfsm.RoleEdge)
		const old = 20 * backlogRate // of 50 KiB each, which takes about a second
		edge.write(slices.Repeat([]audit.Record{{ID: "old", Reason: strings.Repeat("x", 50<<10)}}, old)...)
		w.pass(25 * time.Hour) // the next record begins a segment
		edge.record("first")
		w.pass(time.Minute)
		if len(a.copied(edge)) > 0 {
			t.Fatal("records were copied although copies are turned off")
		}

		w.must(&raftfsm.DeleteSettings{Name: raftfsm.SettingsName})
		for len(a.copied(edge)) < 2 {
			w.pass(100 * time.Millisecond)
		}
		edge.record("second")
		w.pass(2 * backlogPause)
		got := a.copied(edge)
		gap := a.Gap(AbsenceOfRemoved(edge.Node), time.Time{}, time.Time{})
		if !slices.Contains(got, "second") || len(got) >= old || !strings.Contains(fmt.Sprint(gap), "lacks those before") {
			t.Errorf("the copy has %d records, the last is %q, and the gap is %q, want the newest before all old ones",
				len(got), got[len(got)-1], gap)
		}
		w.pass(5 * time.Second)
		if len(a.copied(edge)) != old+2 {
			t.Errorf("the copy has %d records, want %d", len(a.copied(edge)), old+2)
		}
	})
}

func TestLagAndLackOfRoomAreReportedUntilTheyEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a, edge := w.join("a", raftfsm.RoleVoter), w.join("e", raftfsm.RoleEdge)
		want := func(state health.State, text string) {
			t.Helper()
			edge.record("1")
			w.pass(time.Minute)
			if got := a.Conditions(); len(got) != 1 || got[0].State != state || !strings.Contains(got[0].Message, text) {
				t.Errorf("got the conditions %+v, want one in the state %s with %q", got, state, text)
			}
		}
		want(health.OK, "")
		w.cut(a, edge, true)
		want(health.Warning, "does not respond")
		w.cut(a, edge, false)
		a.free.Store(0)
		want(health.Failing, "no room")
		if err := edge.HandOver(t.Context(), true); !strings.Contains(fmt.Sprint(err), "no room") {
			t.Errorf("HandOver = %v, want an error about the room", err)
		}
		a.free.Store(1 << 30)
		want(health.OK, "")
	})
}

func TestHandOverNeedsNoHeadAndALeavingVoterPassesOnItsCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a, edge := w.join("a", raftfsm.RoleVoter), w.join("e", raftfsm.RoleEdge)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		w.pass(time.Second)
		edge.write(audit.Record{ID: "last"})
		if err := edge.HandOver(ctx, false); err != nil || len(a.copied(edge)) != 1 {
			t.Fatalf("after HandOver (err %v), the copy has %v, want the last record", err, a.copied(edge))
		}
		edge.destroy() // the next voter waits for the edge before it turns to the first
		b := w.join("b", raftfsm.RoleVoter)
		synctest.Wait()
		if err := a.HandOver(ctx, true); err != nil || len(b.copied(edge)) != 1 {
			t.Errorf("after the voter's HandOver (err %v), the other voter has %v, want the edge's record", err, b.copied(edge))
		}
	})
}

func TestCopyingGoesOnAfterTheWholeCopyOfAnIdleNodeHasExpired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a, edge := w.join("a", raftfsm.RoleVoter), w.join("e", raftfsm.RoleEdge)
		edge.record("old")
		w.pass(27 * time.Hour)
		w.check(a.Copies.Expire(time.Now()))
		edge.record("new")
		w.pass(5 * time.Second)
		if got := fmt.Sprint(a.copied(edge)); got != "[new]" {
			t.Errorf("the copy has %s, want [new]", got)
		}
	})
}

func TestContentOfADeletedUpstreamStaysInItsRegionWhenTheNameIsUsedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a := w.join("a", raftfsm.RoleVoter)
		a.write(audit.Record{ID: "before", Upstream: "hr", Arguments: []byte(`{}`)})
		w.pass(time.Second)
		w.must(&raftfsm.PutUpstream{Time: time.Now().UnixMilli(), Upstream: raftfsm.Upstream{Name: "hr", URL: "https://hr.example"}})
		a.write(audit.Record{ID: "after", Upstream: "hr", Arguments: []byte(`{}`)})
		a.record("last")
		far := w.joinIn("us", "far", raftfsm.RoleVoter)
		w.pass(5 * time.Second)
		if got := fmt.Sprint(far.omitted(a)); got != "[before]" {
			t.Errorf("the records without content are %s, want [before]", got)
		}
	})
}

func TestVoterInTheNodesRegionWaitsForTheContent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		near, far := w.join("near", raftfsm.RoleVoter), w.joinIn("us", "far", raftfsm.RoleVoter)
		edge := w.join("e", raftfsm.RoleEdge)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		recordDuringCut := func(id string) {
			w.cut(near, edge, true)
			edge.write(audit.Record{ID: id, Upstream: "confined", Arguments: []byte(`{}`)})
			edge.record("head")
			w.pass(10 * time.Second)
		}
		recordDuringCut("1")
		if err := edge.HandOver(ctx, true); err == nil {
			t.Error("HandOver succeeded although only the distant voter has the log")
		}
		w.cut(near, edge, false)
		w.pass(time.Minute)
		if len(near.copied(edge)) != 2 || len(near.omitted(edge)) > 0 {
			t.Errorf("the copy has %v, and %v without content, want two whole records", near.copied(edge), near.omitted(edge))
		}

		recordDuringCut("2")
		if err := far.HandOver(ctx, true); err != nil || len(near.copied(edge)) != 4 {
			t.Errorf("after the distant voter's HandOver (err %v), the copy has %v, want four records", err, near.copied(edge))
		}
	})
}

func TestRecentStopShowsThatASilentNodesCopyIsComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a, edge := w.join("a", raftfsm.RoleVoter), w.join("e", raftfsm.RoleEdge)
		w.pass(time.Second)
		w.check(edge.Own.Append(t.Context(), audit.Record{Kind: auditrecord.KindNode, Change: audit.ChangeStop}))
		w.check(edge.HandOver(t.Context(), false))
		for _, isRecent := range []bool{true, false} {
			gap := a.Gap(Absence{Node: edge.Node, Why: errSilent}, time.Time{}, time.Time{})
			patience := a.Patience(edge.Node, time.Minute)
			if (gap == nil) != isRecent || (patience == stoppedPatience) != isRecent {
				t.Errorf("got the gap %v and the patience %s, want the stop to count: %t", gap, patience, isRecent)
			}
			w.pass(stopNoticeDelay)
		}
	})
}

func TestLeavingNodeLearnsWhichRecordsTheVotersHaveDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a, edge := w.join("a", raftfsm.RoleVoter), w.join("e", raftfsm.RoleEdge)
		edge.record("old")
		w.pass(27 * time.Hour)
		edge.record("new")
		w.check(edge.HandOver(t.Context(), true))
		w.check(edge.FindUncopied())
		w.check(a.Copies.Expire(time.Now()))
		w.check(edge.HandOver(t.Context(), true))
		if got := fmt.Sprint(edge.FindUncopied()); !strings.Contains(got, "from before 2000-01-02T03:00:00Z") {
			t.Errorf("FindUncopied = %s, want the time of the copy's first record", got)
		}
	})
}
