package store

import (
	"context"
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
	"weak"
)

func TestWatchesFireOnlyForWhatTheyWatch(t *testing.T) {
	type fired struct{ table, index, record, missingRecord, key bool }
	putting := func(p *person) func(*DB) {
		return func(db *DB) {
			next := db.Fork()
			Put(next, people, p)
			next.Commit(db)
		}
	}
	for name, c := range map[string]struct {
		change func(*DB)
		want   fired
	}{
		"an empty commit":           {func(db *DB) { db.Fork().Commit(db) }, fired{}},
		"a write to the record":     {putting(&person{id: "ann", team: "a"}), fired{table: true, record: true, key: true}},
		"the record leaves its key": {putting(&person{id: "ann"}), fired{table: true, index: true, record: true, key: true}},
		"a write to another record": {putting(&person{id: "bob", team: "b"}), fired{table: true}},
		"another gets the key":      {putting(&person{id: "bob", team: "a"}), fired{table: true, index: true, key: true}},
		"the missing one appears":   {putting(&person{id: "an"}), fired{table: true, missingRecord: true}},
		"its neighbour appears":     {putting(&person{id: "ana", team: "aa"}), fired{table: true, index: true}},
		"a new DB replaces all":     {func(db *DB) { New(people.Schema).Commit(db) }, fired{true, true, true, true, true}},
		"a deletion": {func(db *DB) {
			next := db.Fork()
			Delete(next, people, &person{id: "ann"})
			next.Commit(db)
		}, fired{table: true, index: true, record: true, key: true}},
		"a draft": {func(db *DB) {
			draft := db.Fork()
			Put(draft, people, &person{id: "ann"})
			draft.Freeze()
		}, fired{}},
	} {
		db := newCommitted(&person{id: "ann", team: "a"}, &person{id: "bob", team: "b"})
		watch := func() func() fired {
			table, index, key := WatchTable(db, people), WatchIndex(db, byTeam), WatchKey(db, byTeam, "a")
			record, missing := WatchRecord(db, people, "ann"), WatchRecord(db, people, "an")
			return func() fired { return fired{table.Fired(), index.Fired(), record.Fired(), missing.Fired(), key.Fired()} }
		}
		before := watch()
		c.change(db)
		if got := before(); got != c.want {
			t.Errorf("%s: fired %+v, want %+v", name, got, c.want)
		}
		if got := watch()(); got != c.want {
			t.Errorf("%s: watches that were made afterwards on the old version fired %+v, want %+v", name, got, c.want)
		}
	}
}

func TestWatchStillFiresAfterAGarbageCollection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := newCommitted()
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		woken := make(chan error)
		go func() { woken <- WatchRecord(db, people, "ann").Wait(ctx) }()
		synctest.Wait()
		runtime.GC()
		next := db.Fork()
		Put(next, people, &person{id: "ann"})
		next.Commit(db)
		if err := <-woken; err != nil {
			t.Errorf("Wait returned %v, want nil", err)
		}
	})
}

func TestAbandonedWatchesAndWatchedRecordsAreGarbageCollected(t *testing.T) {
	ann := &person{id: "ann"}
	db, record := newCommitted(ann), weak.Make(ann)
	keys, kept := db.history.keys, WatchRecord(db, people, "ann")
	for i := range 100 {
		WatchRecord(db, people, fmt.Sprint(i))
	}
	watched := func() int {
		keys.mu.Lock()
		defer keys.mu.Unlock()
		return len(keys.watched[keyspace{table: people.Schema}])
	}
	for deadline := time.Now().Add(time.Minute); watched() != 1 || record.Value() != nil; runtime.GC() {
		if time.Now().After(deadline) {
			t.Fatalf("%d keys are watched and the record is %v, want only the watch that is still held", watched(), record.Value())
		}
	}
	runtime.KeepAlive(kept)
}

func TestWaitAnyReturnsAtTheFirstSignalOrWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for fired := range 3 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			signals := []*Signal{NewSignal(), NewSignal(), nil}
			want := time.Minute
			if signals[fired] != nil {
				want = time.Second
				time.AfterFunc(want, signals[fired].Fire)
			}
			began := time.Now()
			WaitAny(ctx, signals)
			cancel()
			if got := time.Since(began); got != want {
				t.Errorf("signal %d: WaitAny returned after %s, want %s", fired, got, want)
			}
		}
	})
}
