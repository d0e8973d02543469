package raftfsm

import (
	"fmt"
	"testing"
)

func TestRestoreKeepsTheLatestAuditLogHashOfEachClusterSeparately(t *testing.T) {
	report := func(r *replica, time int64) []byte {
		r.must(&PutAuditHead{Head: AuditHead{Node: founding().Node.ID, Chain: make([]byte, 32), Time: time}})
		return snapshotOf(t, r.State)
	}
	cluster := func(id string, level uint16, time int64) *replica {
		r, first := newReplica(t), founding()
		first.Cluster.ID, first.Node.Level = id, level
		r.must(first)
		if level >= Level12 {
			r.must(&RaiseLevel{Level: level})
		}
		report(r, time)
		return r
	}
	lost := cluster("lost", Level, 1)
	older, newer := report(lost, 2), report(lost, 3)
	rebuilt := report(restore(t, cluster("rebuilt", Level, 4), newer, true), 5)
	for name, c := range map[string]struct {
		into     *replica
		archives [][]byte
		want     string
	}{
		"same cluster":       {lost, [][]byte{older}, "[:3]"},
		"older backup last":  {cluster("new", Level, 9), [][]byte{newer, older}, "[:9 lost:3]"},
		"newer backup last":  {cluster("new", Level, 9), [][]byte{older, newer}, "[:9 lost:3]"},
		"second loss":        {cluster("new", Level, 9), [][]byte{rebuilt}, "[:9 lost:3 rebuilt:5]"},
		"back to the origin": {lost, [][]byte{rebuilt}, "[:3 rebuilt:5]"},
		"below the level":    {cluster("new", OldestLevel, 9), [][]byte{report(cluster("old", OldestLevel, 1), 2)}, "[:9]"},
	} {
		for _, archive := range c.archives {
			c.into = restore(t, c.into, archive, true)
		}
		var got []string
		for h := range c.into.Read().AuditHeads() {
			got = append(got, fmt.Sprint(h.FormerCluster, ":", h.Time))
		}
		if fmt.Sprint(got) != c.want {
			t.Errorf("%s: the heads have the clusters and times %v, want %s", name, got, c.want)
		}
	}
}

func TestAuditHashHistoryKeepsOneEntryPerDayAndOnePerChainBreak(t *testing.T) {
	const hour = 60 * 60 * 1000
	now := AuditHead{Chain: []byte{0}, Time: 1000 * hour}
	tell := func(after int64, broken bool, start int64) int {
		next := AuditHead{Chain: []byte{now.Chain[0] + 1}, Time: now.Time + after, StartTime: max(start, now.StartTime)}
		next.Past = pastHeads(&now, &next, broken)
		now = next
		return len(now.Past)
	}
	for i, c := range []struct {
		after  int64
		broken bool
		start  int64
		want   int
	}{
		{hour, false, 0, 1},
		{hour, false, 0, 1},
		{hour, true, 0, 2},
		{23 * hour, false, 0, 2},
		{hour, false, 0, 3},
		{hour, false, 1010 * hour, 1},
	} {
		if got := tell(c.after, c.broken, c.start); got != c.want {
			t.Errorf("%d: %d heads, want %d: %+v", i, got, c.want, now.Past)
		}
	}
}

func TestNewlyReportedAuditLogHashesDoNotEraseEarlierOnes(t *testing.T) {
	const day, begin = 24 * hourMillis, 1000 * 24 * hourMillis
	head := &AuditHead{Time: begin}
	report := func(after int64, broken bool) {
		head = &AuditHead{Time: head.Time + after, StartTime: head.Time + after, Past: keptHeads(head, head.Time+after, broken)}
	}
	for range 10 * 24 * 2 {
		report(hourMillis/2, false)
	}
	if want := 1 + 3 + 7*24; len(head.Past) != want || head.Past[1].Time != begin+day-hourMillis/2 {
		t.Fatalf("%d heads remain after ten days, want %d: the first, then one a day, then one an hour", len(head.Past), want)
	}
	before := head.Past
	for range 2 * maxPastHeads {
		report(1, true)
	}
	if len(head.Past) != len(before)+maxBrokenHeads || head.Past[1].Time != before[1].Time {
		t.Errorf("%d heads remain after many breaks, want the %d earlier ones and %d breaks", len(head.Past), len(before), maxBrokenHeads)
	}
	idleSince := head.Time
	report(30*day, false)
	if last := head.Past[len(head.Past)-1]; last.Time != idleSince {
		t.Errorf("the newest kept head is from %d, want the last one before the node fell idle, from %d", last.Time, idleSince)
	}
}
