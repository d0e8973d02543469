package raftfsm

import (
	"testing"
	"time"
)

const someDay Day = 20_000

func reserve(node string, id uint64, calls, limit uint32) *ReserveCalls {
	return &ReserveCalls{Key: CapKey{CapAgent, "FinanceAgent"}, Day: someDay, Wanted: Reservation{node, id, calls, limit}}
}

func (c *ReserveCalls) returning(calls uint32, of uint64) *ReserveCalls {
	c.Unused, c.UnusedOf = calls, of
	return c
}

func (c *ReserveCalls) on(day Day) *ReserveCalls {
	c.Day = day
	return c
}

func TestNodesCannotReserveMoreCallsThanTheDailyCapAllows(t *testing.T) {
	r := newReplica(t)
	for _, step := range []struct {
		name              string
		command           *ReserveCalls
		granted, reserved uint32
		hasEffect         bool
	}{
		{"a first block", reserve("a", 1, 10, 25), 10, 10, true},
		{"another node's block", reserve("b", 1, 10, 25), 10, 20, true},
		{"a request whose reply was lost", reserve("a", 1, 10, 25), 10, 20, false},
		{"the remainder", reserve("a", 2, 10, 25), 5, 25, true},
		{"a spent cap", reserve("a", 3, 10, 25), 0, 25, false},
		{"a return under the same cap", reserve("a", 4, 10, 25).returning(5, 2), 0, 25, false},
		{"a return of an earlier block", reserve("a", 5, 1, 12).returning(5, 1), 0, 25, false},
		{"a return of more than the block", reserve("a", 6, 1, 12).returning(99, 2), 0, 20, true},
		{"a return that makes room", reserve("b", 2, 1, 12).returning(9, 1), 1, 12, true},
		{"a raised cap", reserve("a", 7, 10, 100), 10, 22, true},
		{"the next day", reserve("a", 8, 10, 100).on(someDay + 1), 10, 10, true},
		{"a leader whose clock is behind", reserve("a", 9, 10, 100), 10, 32, true},
	} {
		c := step.command
		hasEffect := c.HasEffect(r.Read())
		r.must(c)
		count, granted := r.Read().DailyCount(c.Key, c.Day), uint32(0)
		if latest := count.LatestOf(c.Wanted.Node); latest.ID == c.Wanted.ID {
			granted = latest.Calls
		}
		if granted != step.granted || count.Reserved != step.reserved || hasEffect != step.hasEffect {
			t.Fatalf("%s: granted %d, reserved %d, effect %v; want %d, %d, %v",
				step.name, granted, count.Reserved, hasEffect, step.granted, step.reserved, step.hasEffect)
		}
	}
}

func TestDailyCallCountsOutliveTheirAgentUntilTheyArePurged(t *testing.T) {
	r := populated(t)
	r.must(reserve("a", 1, 10, 25).on(someDay-1), reserve("a", 2, 7, 25), &DeleteAgent{Name: "FinanceAgent", RevocationID: "gone"})
	r.must(&Purge{ExpiredBefore: someDay.End().Add(-time.Hour).UnixMilli()})
	if old, kept := count(r.Read().DailyCounts(CapAgent, someDay-1)), count(r.Read().DailyCounts(CapAgent, someDay)); old != 0 || kept != 1 {
		t.Errorf("%d counts of the earlier day and %d of the later remain, want 0 and 1", old, kept)
	}
}

func TestRestoreKeepsTheLargerDailyCallCount(t *testing.T) {
	current, archive := populated(t), populated(t)
	current.must(reserve("a", 1, 10, 99), reserve("a", 2, 30, 99).on(someDay+1), reserve("a", 3, 5, 99).on(someDay+2))
	archive.must(reserve("a", 1, 20, 99), reserve("a", 2, 20, 99).on(someDay+1), reserve("a", 3, 6, 99).on(someDay+3))
	merged, err := Merge(current.State, archive.State, MergeOptions{Reseal: sameValue})
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []uint32{20, 30, 5, 6} {
		if got := merged.Read().DailyCount(CapKey{CapAgent, "FinanceAgent"}, someDay+Day(i)).Reserved; got != want {
			t.Errorf("day %d has %d calls reserved, want %d", i, got, want)
		}
	}
}
