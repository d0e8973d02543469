package store

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
)

type person struct {
	id, team string
	tags     []string
}

var (
	people = NewTable(3, "people", func(p *person) string { return p.id })
	byTeam = NewIndex(people, func(p *person) string { return p.team })
	byTag  = StopAtNUL(NewMultiIndex(people, func(p *person) []string { return p.tags }))
)

// model is a plain map with the records that the table "people" is expected to contain, keyed by id.
type model map[string]*person

func (m model) where(wanted func(*person) bool) (found []*person) {
	for _, p := range m {
		if wanted(p) {
			found = append(found, p)
		}
	}
	slices.SortFunc(found, func(a, b *person) int { return cmp.Compare(a.id, b.id) })
	return found
}

// version pairs one version of the database with the records that it is expected to contain.
type version struct {
	db   *DB
	want model
}

func (v version) fork() version { return version{v.db.Fork(), maps.Clone(v.want)} }

// drawPerson returns a random record. There are 2,000 possible ids, so that the B-trees grow three levels deep. The record's tags are
// unsorted and may repeat.
func drawPerson(r *rand.Rand) *person {
	p := &person{id: fmt.Sprint(r.IntN(2000)), team: []string{"", "a", "ab", "b", "c"}[r.IntN(5)]}
	for range r.IntN(4) {
		p.tags = append(p.tags, fmt.Sprint(r.IntN(12)))
	}
	return p
}

func (v version) write(t *testing.T, r *rand.Rand) {
	p := drawPerson(r)
	if r.IntN(3) > 0 {
		Put(v.db, people, p)
		v.want[p.id] = p
		return
	}
	if got, want := Delete(v.db, people, p), v.want[p.id] != nil; got != want {
		t.Errorf("Delete of %s reports %v, want %v", p.id, got, want)
	}
	delete(v.want, p.id)
}

// check compares the result of every kind of read with the records that were expected when the read began. It calls the function meanwhile
// in the middle of iterations, so that a test can write during a read.
func (v version) check(t *testing.T, r *rand.Rand, meanwhile func()) {
	same := func(read string, records iter.Seq[*person], want []*person) {
		var got []*person
		for p := range records {
			got = append(got, p)
			if r.IntN(20) == 0 {
				meanwhile()
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s yields %d records that differ from the model's %d", read, len(got), len(want))
		}
	}
	inTeamOrder := func(from string) []*person {
		list := v.want.where(func(p *person) bool { return p.team != "" && p.team >= from })
		slices.SortStableFunc(list, func(a, b *person) int { return cmp.Compare(a.team, b.team) })
		return list
	}
	probe, number := drawPerson(r), fmt.Sprint(r.IntN(13))
	if got, ok := Get(v.db, people, probe.id); got != v.want[probe.id] || ok != (got != nil) || Len(v.db, people) != len(v.want) {
		t.Errorf("Get finds %v, %v among %d records, want %v among %d", got, ok, Len(v.db, people), v.want[probe.id], len(v.want))
	}
	team := v.want.where(func(p *person) bool { return p.team != "" && p.team == probe.team })
	if got, _ := First(v.db, byTeam, probe.team); got != cmp.Or(team...) {
		t.Errorf("First of team %q is %v, want %v", probe.team, got, cmp.Or(team...))
	}
	same("Lookup by team", Lookup(v.db, byTeam, probe.team), team)
	same("Lookup by tag", Lookup(v.db, byTag, number), v.want.where(func(p *person) bool { return slices.Contains(p.tags, number) }))
	same("All", All(v.db, people), v.want.where(func(*person) bool { return true }))
	same("From", From(v.db, people, probe.id), v.want.where(func(p *person) bool { return p.id >= probe.id }))
	same("WithPrefix", WithPrefix(v.db, people, number), v.want.where(func(p *person) bool { return strings.HasPrefix(p.id, number) }))
	same("Ascend", Ascend(v.db, byTeam, probe.team), inTeamOrder(probe.team))
	backwards := inTeamOrder("")
	slices.Reverse(backwards)
	same("Descend", Descend(v.db, byTeam), backwards)
}

// Goroutines read, watch and fork earlier versions of the store while the test keeps writing, so that the race detector can find memory
// that is shared unsafely.
func TestEveryVersionOfTheStoreMatchesAReferenceMap(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	latest := version{newCommitted(), model{}}
	versions := []version{latest}
	var others sync.WaitGroup
	defer others.Wait()
	for step := range uint64(60) {
		for _, old := range []version{latest, versions[r.IntN(len(versions))]} {
			others.Go(func() {
				r := rand.New(rand.NewPCG(step, 0))
				WatchKey(old.db, byTeam, "a")
				draft := old.fork()
				draft.write(t, r)
				draft.db.Freeze()
				draft.check(t, r, func() {})
				old.check(t, r, func() {})
			})
		}
		next := latest.fork()
		for range r.IntN(100) {
			next.write(t, r)
		}
		next.check(t, r, func() { next.write(t, r) })
		if isAborted := r.IntN(5) == 0; !isAborted {
			next.db.Commit(latest.db)
			latest = next
			versions = append(versions, next)
		}
	}
	if height := latest.db.tables[people.Schema.Number].records.(recordBTree).Height(); height < 3 {
		t.Errorf("the tree has %d levels, want at least 3 so that inner nodes are split", height)
	}
	// Delete all records in ten batches, to exercise the merging of the B-tree's inner nodes.
	for digit := range 10 {
		old, next := latest, latest.fork()
		for p := range WithPrefix(next.db, people, fmt.Sprint(digit)) {
			Delete(next.db, people, p)
			delete(next.want, p.id)
		}
		next.db.Commit(old.db)
		old.check(t, r, func() {})
		next.check(t, r, func() {})
		latest = next
	}
}

func newCommitted(records ...*person) *DB {
	db := New(people.Schema)
	for _, p := range records {
		Put(db, people, p)
	}
	db.Commit(nil)
	return db
}

func TestNULTerminatesAKeyOnlyInIndexesThatOptIn(t *testing.T) {
	var records []*person
	for _, key := range []string{"a", "a\x00b", "ab"} {
		records = append(records, &person{id: key, team: key, tags: []string{key}})
	}
	for index, want := range map[Index[person]][]*person{byTeam: records[:1], byTag: records[:2]} {
		if got := slices.Collect(Lookup(newCommitted(records...), index, "a")); !slices.Equal(got, want) {
			t.Errorf("Lookup finds %v, want %v", got, want)
		}
	}
}

func TestStoreCountsItsOwnReadsAndThoseOfItsForks(t *testing.T) {
	db := newCommitted(&person{id: "1", team: "a"}, &person{id: "2", team: "a"}, &person{id: "3"})
	take := db.CountReads()
	Get(db, people, "1")
	_ = slices.Collect(Lookup(db, byTeam, "a"))
	_ = slices.Collect(All(db.Fork(), people))
	if first, second := take()["people"], take()["people"]; first != 6 || second != 0 {
		t.Errorf("counted %d reads and then %d, want 6 and 0", first, second)
	}
}

func TestStorePanicsOnInvalidWritesForksAndCommits(t *testing.T) {
	for name, misuse := range map[string]func(*DB){
		"writing a frozen version":   func(db *DB) { Put(db, people, &person{}) },
		"forking a writable version": func(db *DB) { db.Fork().Fork() },
		"committing two forks of one version": func(db *DB) {
			db.Fork().Commit(db)
			db.Fork().Commit(db)
		},
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if message, _ := recover().(string); !strings.HasPrefix(message, "store: ") {
					t.Errorf("got the panic %q, want one of the store", message)
				}
			}()
			misuse(newCommitted())
		})
	}
}
