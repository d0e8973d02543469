package store

import (
	"context"
	"reflect"
	"runtime"
	"slices"
)

// Signal fires once. A nil Signal never fires.
type Signal struct{ fired chan struct{} }

// NewSignal returns a Signal that has not fired.
func NewSignal() *Signal { return &Signal{make(chan struct{})} }

// Fire wakes all waiters. It must be called at most once.
func (s *Signal) Fire() { close(s.fired) }

func (s *Signal) channel() <-chan struct{} {
	if s == nil {
		return nil
	}
	return s.fired
}

// Fired reports whether the signal has fired, without blocking.
func (s *Signal) Fired() bool {
	select {
	case <-s.channel():
		return true
	default:
		return false
	}
}

// Wait returns nil once the signal has fired, or the context's error.
func (s *Signal) Wait(ctx context.Context) error {
	// keySignals holds s only weakly. If s were collected during the wait, nothing would ever close its channel.
	defer runtime.KeepAlive(s)
	select {
	case <-s.channel():
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// WaitAny returns when one of the signals has fired, or ctx has ended.
func WaitAny(ctx context.Context, signals []*Signal) {
	defer runtime.KeepAlive(signals) // as in Wait
	cases := []reflect.SelectCase{{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(ctx.Done())}}
	for _, s := range signals {
		cases = append(cases, reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(s.channel())})
	}
	reflect.Select(cases)
}

// WatchTable fires when a commit after db writes to the table. Versions that return the same Signal have the same records in it.
func WatchTable[T any](db *DB, t Table[T]) *Signal { return db.tables[t.Schema.Number].changed }

// WatchIndex fires when a commit after db gives a record a key in the index or takes one away, but not for other changes of a record.
// Versions that return the same Signal list the same ids under the same keys.
func WatchIndex[T any](db *DB, x Index[T]) *Signal {
	return db.tables[x.schema.table.Number].indexes[x.schema.position].changed
}

// WatchRecord fires when the record with this id differs from that in db, because it is created, replaced or deleted.
func WatchRecord[T any](db *DB, t Table[T], id string) *Signal {
	return db.watch(keyspace{table: t.Schema}, id)
}

// WatchKey is WatchRecord for the records that have exactly this key in an index, or get it.
func WatchKey[T any](db *DB, x Index[T], key string) *Signal {
	return db.watch(keyspace{x.schema.table, x.schema}, key)
}

func (db *DB) watch(space keyspace, key string) *Signal {
	h := db.history
	h.mu.Lock()
	latest := h.latest
	nextChange := h.keys.signal(space, key)
	h.mu.Unlock() // a key can have many records, and comparing them must not hold up a commit
	if latest != nil && db.hasSameRecords(latest, space, key) {
		return nextChange
	}
	missed := NewSignal()
	missed.Fire()
	return missed
}

func (db *DB) hasSameRecords(other *DB, space keyspace, key string) bool {
	switch {
	case db.tables[space.table.Number] == other.tables[space.table.Number]:
		return true
	case space.index == nil:
		return db.Get(space.table, key) == other.Get(space.table, key)
	}
	return slices.Equal(slices.Collect(db.lookup(space.index, key)), slices.Collect(other.lookup(space.index, key)))
}
