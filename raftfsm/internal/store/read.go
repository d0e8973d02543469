package store

import (
	"iter"
	"strings"
)

// A loop over any of the sequences in this file sees the table as it was when the loop began, even if its body writes to the table.

// Get finds a record by its id.
func Get[T any](db *DB, t Table[T], id string) (*T, bool) {
	record, ok := db.Get(t.Schema, id).(*T)
	return record, ok
}

// Len returns the number of records in a table, in constant time.
func Len[T any](db *DB, t Table[T]) int { return db.Len(t.Schema) }

// All lists a table's records by id.
func All[T any](db *DB, t Table[T]) iter.Seq[*T] { return typed[T](db.All(t.Schema)) }

// From lists the records whose id is not below the given one.
func From[T any](db *DB, t Table[T], id string) iter.Seq[*T] {
	return typed[T](db.scanTable(t.Schema, id, ""))
}

// WithPrefix lists the records whose id begins with prefix.
func WithPrefix[T any](db *DB, t Table[T], prefix string) iter.Seq[*T] {
	return typed[T](db.scanTable(t.Schema, prefix, prefix))
}

// Lookup lists the records that have a key in an index.
func Lookup[T any](db *DB, x Index[T], key string) iter.Seq[*T] {
	return typed[T](db.lookup(x.schema, key))
}

// First finds the first record of Lookup.
func First[T any](db *DB, x Index[T], key string) (*T, bool) {
	record, ok := db.first(x.schema, key).(*T)
	return record, ok
}

// Ascend lists the records in the order of an index, beginning at a key.
func Ascend[T any](db *DB, x Index[T], key string) iter.Seq[*T] {
	return typed[T](db.ascend(x.schema, key))
}

// Descend lists the records in the reverse order of an index.
func Descend[T any](db *DB, x Index[T]) iter.Seq[*T] { return typed[T](db.descend(x.schema)) }

func typed[T any](records iter.Seq[any]) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		records(func(record any) bool { return yield(record.(*T)) })
	}
}

// Get is the function Get for code that handles all tables. It returns nil if there is no such record.
func (db *DB) Get(s *Schema, id string) any { return db.read(db.tables[s.Number], id) }

// Len is the function Len for code that handles all tables.
func (db *DB) Len(s *Schema) int { return db.tables[s.Number].records.Len() }

// All is the function All for code that handles all tables.
func (db *DB) All(s *Schema) iter.Seq[any] { return db.scanTable(s, "", "") }

func (db *DB) read(t *tableData, id string) any {
	db.countRead(t.schema)
	record, _ := t.records.Get(id)
	return record
}

// loop calls body with a table that does not change until body returns.
func (db *DB) loop(s *Schema, body func(*tableData)) {
	t := db.tables[s.Number]
	if db.writes != nil && db.writes.isOwn[s.Number] {
		t.loops++
		defer func() { t.loops-- }()
	}
	body(t)
}

func (db *DB) scanTable(s *Schema, from, prefix string) iter.Seq[any] {
	return func(yield func(any) bool) {
		db.loop(s, func(t *tableData) {
			t.records.Ascend(from, func(id string, record any) bool {
				if !strings.HasPrefix(id, prefix) {
					return false
				}
				db.countRead(s)
				return yield(record)
			})
		})
	}
}

func (x *indexSchema) matches(e entry, key string) bool {
	rest, ok := strings.CutPrefix(e.key, key)
	return ok && (rest == "" || (x.stopsAtNUL && rest[0] == 0))
}

func (db *DB) first(x *indexSchema, key string) any {
	t := db.tables[x.table.Number]
	if e, ok := t.indexes[x.position].entries.seek(key); ok && x.matches(e, key) {
		return db.read(t, e.id)
	}
	return nil
}

func (db *DB) lookup(x *indexSchema, key string) iter.Seq[any] {
	return func(yield func(any) bool) {
		db.loop(x.table, func(t *tableData) {
			t.indexes[x.position].entries.Ascend(entry{key: key}, func(e entry) bool { return x.matches(e, key) && yield(db.read(t, e.id)) })
		})
	}
}

func (db *DB) ascend(x *indexSchema, key string) iter.Seq[any] {
	return func(yield func(any) bool) {
		db.loop(x.table, func(t *tableData) {
			t.indexes[x.position].entries.Ascend(entry{key: key}, func(e entry) bool { return yield(db.read(t, e.id)) })
		})
	}
}

func (db *DB) descend(x *indexSchema) iter.Seq[any] {
	return func(yield func(any) bool) {
		db.loop(x.table, func(t *tableData) {
			t.indexes[x.position].entries.Reverse(func(e entry) bool { return yield(db.read(t, e.id)) })
		})
	}
}
