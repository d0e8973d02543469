// Package store holds tables of records in copy-on-write B-trees, with indexes and watches.
//
// A DB is one version of all tables. A transaction is a fork of a version, and is aborted by dropping it. Records are shared between
// versions, so a record must not be modified once it is stored.
//
// The handles Table and Index carry the type of their records, but the trees behind them do not, and the operations are functions rather
// than methods. Otherwise the compiler would generate the code of a B-tree and of every method for each type of record.
package store

import (
	"slices"
	"sync"
	"sync/atomic"
)

// DB is one version of all tables. It is writable, by one goroutine, until Freeze or Commit. From then on it is safe for concurrent use.
type DB struct {
	history *history
	tables  []*tableData // by Schema.Number
	writes  *writes      // nil once the version is frozen
}

// writes is the bookkeeping of a writable version.
type writes struct {
	parent  *DB    // nil for the first version
	isOwn   []bool // marks the tables that no other version can see
	changes []change
}

// change is the write of one record. old is nil if the record was created, and next is nil if it was deleted.
type change struct {
	table     *Schema
	old, next any
}

// history is shared by all versions that descend from one call of New.
type history struct {
	reads atomic.Pointer[readCounts]
	keys  *keySignals

	mu     sync.Mutex // guards latest, and orders new watches against commits
	latest *DB        // nil before the first Commit and after another history has replaced this one
}

// New returns a writable version with empty tables.
func New(schemas ...*Schema) *DB {
	size := 0
	for _, s := range schemas {
		size = max(size, int(s.Number)+1)
	}
	db := &DB{history: &history{keys: newKeySignals()}, tables: make([]*tableData, size), writes: &writes{isOwn: make([]bool, size)}}
	for _, s := range schemas {
		db.tables[s.Number] = newTableData(s)
	}
	return db
}

// Fork returns a writable copy of a frozen version. Its cost does not depend on the number of records.
func (db *DB) Fork() *DB {
	if db.writes != nil {
		panic("store: a version must be frozen before it is forked")
	}
	return &DB{history: db.history, tables: slices.Clone(db.tables), writes: &writes{parent: db, isOwn: make([]bool, len(db.tables))}}
}

// Only returns a part of a frozen version, in which only one table may be read. It keeps no other table from being garbage collected.
func (db *DB) Only(s *Schema) *DB {
	tables := make([]*tableData, len(db.tables))
	tables[s.Number] = db.tables[s.Number]
	return &DB{history: db.history, tables: tables}
}

// Freeze makes a version read-only without committing it, so no watch fires.
func (db *DB) Freeze() { db.writes = nil }

// Commit freezes db, makes it the successor of latest, and fires the watches of the records that db has changed.
//
// Usually db is a fork of latest. If db comes from New instead, it replaces the whole state: every watch on latest or an earlier version
// fires, even one that is created afterwards. Only then may latest be nil.
func (db *DB) Commit(latest *DB) {
	h := db.history
	h.mu.Lock()
	defer h.mu.Unlock()
	if db.writes.parent != h.latest {
		panic("store: only a fork of the latest version can be committed")
	}
	if latest != nil {
		for number, old := range latest.tables {
			if next := db.tables[number]; next != old {
				old.fireDifferences(next)
			}
		}
		if latest.history != h {
			latest.history.end()
		}
	}
	h.keys.fireChanges(db.writes.changes)
	db.Freeze()
	h.latest = db
}

func (h *history) end() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.keys.fireAll()
	h.latest = nil
}

// Put inserts a record, or replaces the one with the same id.
func Put[T any](db *DB, t Table[T], record *T) { db.Put(t.Schema, record) }

// Delete removes the record that has the same id as the given one, and reports whether there was one.
func Delete[T any](db *DB, t Table[T], record *T) bool { return db.delete(t.Schema, record) }

// Put is the function Put for code that handles all tables. record must point to a value of the type s.Type.
func (db *DB) Put(s *Schema, record any) {
	old := db.writable(s).put(record)
	db.writes.note(change{s, old, record})
}

func (db *DB) delete(s *Schema, record any) bool {
	id := s.id(record)
	if _, ok := db.tables[s.Number].records.Get(id); !ok {
		return false
	}
	old := db.writable(s).delete(id)
	db.writes.note(change{s, old, nil})
	return true
}

// writable returns a table that neither another version nor a running loop can see.
func (db *DB) writable(s *Schema) *tableData {
	if db.writes == nil {
		panic("store: a frozen version cannot be written")
	}
	if t := db.tables[s.Number]; !db.writes.isOwn[s.Number] || t.loops > 0 {
		db.tables[s.Number] = t.copy()
		db.writes.isOwn[s.Number] = true
	}
	return db.tables[s.Number]
}

func (w *writes) note(c change) {
	if w.parent != nil { // the first version has no watches, and may be loaded with millions of records
		w.changes = append(w.changes, c)
	}
}
