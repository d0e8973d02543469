package raftfsm

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// raised returns the state of a cluster with two nodes that has been upgraded to compatibility level 12.
func raised(t testing.TB) *replica {
	r := clustered(t)
	r.must(&RaiseLevel{Time: 20, Level: Level12})
	return r
}

func TestClusterCompatibilityLevelNeverExceedsWhatAnyNodeSupports(t *testing.T) {
	r := clustered(t)
	setLevel := func(level uint16) {
		edge, _ := r.Read().Node("node-e")
		next := *edge
		next.Level = level
		r.must(&PutNode{Time: 15, Node: next})
	}
	setLevel(OldestLevel)
	r.refuses(ErrConflict, &RaiseLevel{Time: 20, Level: Level12})
	if v := r.Read(); v.UsesLevel(Level12) || v.Period() != (Period{}) {
		t.Fatal("the level is in use, or the history is hashed, although a member is old")
	}
	setLevel(Level)
	r.must(&RaiseLevel{Time: 30, Level: Level12}, &RaiseLevel{Time: 40, Level: Level12})
	late := member("node-e", RoleEdge, "eu")
	late.Level = OldestLevel
	r.refuses(ErrConflict, &PutNode{Time: 50, Node: late})
	late = member("node-v", RoleVoter, "eu")
	late.Level = OldestLevel
	r.refuses(ErrInvalid, admit("voter", late))
	if v := r.Read(); !v.UsesLevel(Level12) || v.LevelTime() != 30 {
		t.Errorf("the level is in use: %v, since %d; want true, since 30", v.UsesLevel(Level12), v.LevelTime())
	}
}

// Each state stores a summary of the Raft log that produced it. The test creates diverging logs, by letting new leaders continue from
// random earlier snapshots, and checks the summaries against plain lists of the applied entries.
func TestStoredSummaryOfTheRaftLogAgreesWithTheAppliedEntries_Long(t *testing.T) {
	type version struct {
		entries  []int
		view     View
		snapshot []byte
	}
	rapid.Check(t, func(rt *rapid.T) {
		r := raised(t)
		versions := []version{{nil, r.Read(), snapshotOf(t, r.State)}}
		for entry := range 12 {
			from := versions[len(versions)-1]
			// This command is refused, but it is a Raft log entry, and must therefore count in the log's history.
			var c Command = &DeleteAgent{Name: "missing"}
			if rapid.Bool().Draw(rt, "new leader") {
				from = versions[rapid.IntRange(0, entry).Draw(rt, "from")]
				r, c = restored(t, from.snapshot), &Barrier{Node: fmt.Sprint(entry)}
			}
			r.try(c, RequestID{})
			if p, known := r.PointAt(from.view.Index()); !known || p != from.view.Period().Last {
				rt.Fatalf("the point before the last entry is %v (known: %v), want %v", p, known, from.view.Period().Last)
			}
			versions = append(versions, version{append(slices.Clone(from.entries), entry), r.Read(), snapshotOf(t, r.State)})
		}
		for i, a := range versions {
			for j, b := range versions {
				if i != j && a.view.Period().Last == b.view.Period().Last {
					rt.Fatalf("the histories %v and %v have the same point", a.entries, b.entries)
				}
				shared := min(len(a.entries), len(b.entries))
				forked, excludes := !slices.Equal(a.entries[:shared], b.entries[:shared]), a.view.Excludes(b.view.Period())
				if (excludes && !forked) || (forked && !excludes && len(b.entries) <= len(a.entries)) {
					rt.Fatalf("%v excludes %v: %v, want %v", a.entries, b.entries, excludes, forked)
				}
			}
		}
	})
}

func TestReplicaTooOldToCompareIsNotReportedAsDiverged(t *testing.T) {
	r := raised(t)
	first := r.Read().Period()
	for range maxEndedPeriods + 1 {
		r.must(&Barrier{Node: "node-a"})
	}
	for range maxRecentPoints - maxEndedPeriods {
		r.try(&DeleteAgent{Name: "missing"}, RequestID{})
	}
	if ended := len(r.Read().history().Ended); ended != maxEndedPeriods || r.Read().Excludes(first) {
		t.Errorf("%d periods are listed, and the first is excluded: %v; want %d and false", ended, r.Read().Excludes(first), maxEndedPeriods)
	}
	for index, want := range map[uint64]bool{first.Last.Index: false, r.next - maxRecentPoints + 1: true, r.next: true, r.next + 1: false} {
		if _, known := r.PointAt(index); known != want {
			t.Errorf("at index %d, the point at %d is known: %v, want %v", r.next, index, known, want)
		}
	}
}

func TestNodeStartedFromPreUpgradeStateDetectsThatItLacksLaterWrites(t *testing.T) {
	current, old := raised(t).Read().Period(), clustered(t)
	for _, c := range []Command{&Barrier{Node: "node-a"}, &RaiseLevel{Time: 30, Level: Level12}} {
		old.must(c)
		if !old.Read().Excludes(current) || old.Read().Excludes(Period{}) {
			t.Errorf("after %T, the old state does not exclude exactly the hashed history", c)
		}
	}
}

func TestRaftLogsThatDivergedBeforeAnUpgradeGetDifferentHistoryHashes(t *testing.T) {
	current, _ := clustered(t).Read().Cluster()
	afterRestore := *current
	afterRestore.Incarnation++
	points := map[Point]Command{}
	for _, c := range []Command{
		&Barrier{Node: "node-a"},
		&PutCluster{Cluster: afterRestore},
		&Revoke{Revocation: Revocation{ID: "r", Kind: RevokeAgent, Subject: "a"}},
	} {
		r := clustered(t)
		r.must(&PutAgent{Agent: Agent{Name: "a"}}, c, &RaiseLevel{Time: 20, Level: Level12})
		point := r.Read().Period().Last
		if other, isSame := points[point]; isSame {
			t.Errorf("the histories with %T and %T begin with the same hash", c, other)
		}
		points[point] = c
	}
}

func TestRestoreDetectsADivergedBackupEvenAfterTwoClusterRecoveries(t *testing.T) {
	before, lost, current := raised(t), raised(t), raised(t)
	lost.must(&PutAgent{Agent: Agent{Name: "a"}})
	for range 2 {
		current.must(&Barrier{Node: "node-a", Recovered: current.Applied()})
	}
	for archive, want := range map[*replica]bool{before: true, lost: false} {
		if m, err := newMerge(current.Read(), archive.Read(), MergeOptions{}); err != nil || m.knowsArchive != want {
			t.Errorf("the cluster continues the archive of index %d: %v, want %v (err %v)", archive.Applied(), !want, want, err)
		}
	}
}
