package store

import (
	"reflect"
	"slices"
)

// Table is the handle of a table with records of type T, which are ordered by their ids.
type Table[T any] struct{ Schema *Schema }

// Schema describes a table, for code that handles tables of all types.
type Schema struct {
	Number byte // unique among the tables of a DB
	Name   string
	Type   reflect.Type

	id      func(record any) string
	indexes []*indexSchema
}

// NewTable describes a table whose records are identified by id.
func NewTable[T any](number byte, name string, id func(*T) string) Table[T] {
	return Table[T]{&Schema{Number: number, Name: name, Type: reflect.TypeFor[T](), id: func(record any) string { return id(record.(*T)) }}}
}

// Index is the handle of an index, which orders a table's records by a key and then by id. Several records may have the same key.
type Index[T any] struct{ schema *indexSchema }

type indexSchema struct {
	table      *Schema
	position   int // in table.indexes
	keys       func(record any) []string
	stopsAtNUL bool
}

// NewIndex adds an index to a table that no DB uses yet. The index omits records whose key is empty.
func NewIndex[T any](t Table[T], key func(*T) string) Index[T] {
	return Index[T]{t.Schema.addIndex(func(record any) []string {
		if k := key(record.(*T)); k != "" {
			return []string{k}
		}
		return nil
	})}
}

// NewMultiIndex is NewIndex for an index that lists a record under each of several keys.
func NewMultiIndex[T any](t Table[T], keys func(*T) []string) Index[T] {
	return Index[T]{t.Schema.addIndex(func(record any) []string { return keys(record.(*T)) })}
}

// StopAtNUL makes a lookup in a new index also match the keys that continue the wanted one with a NUL byte.
func StopAtNUL[T any](x Index[T]) Index[T] {
	x.schema.stopsAtNUL = true
	return x
}

func (s *Schema) addIndex(keys func(record any) []string) *indexSchema {
	index := &indexSchema{table: s, position: len(s.indexes), keys: keys}
	s.indexes = append(s.indexes, index)
	return index
}

// sortedKeys returns the distinct keys of a record, which may be nil. The result can be the record's own slice.
func (x *indexSchema) sortedKeys(record any) []string {
	if record == nil {
		return nil
	}
	keys := x.keys(record)
	for i := 1; i < len(keys); i++ {
		if keys[i-1] >= keys[i] {
			return slices.Compact(slices.Sorted(slices.Values(keys)))
		}
	}
	return keys
}
