package store

import "slices"

// tableData is one version of a table.
type tableData struct {
	schema  *Schema
	records recordTree
	indexes []indexData
	changed *Signal
	// loops counts the running loops over the table, while it belongs to a writable version.
	loops int
}

// indexData is one version of an index.
type indexData struct {
	entries entryTree
	changed *Signal
	isOwn   bool // the entries were copied for this version of the table
}

func newTableData(s *Schema) *tableData {
	t := &tableData{schema: s, records: newRecordTree(), changed: NewSignal()}
	for range s.indexes {
		t.indexes = append(t.indexes, indexData{entries: newEntryTree(), changed: NewSignal()})
	}
	return t
}

// copy returns the next version of the table. It shares each index until an entry of that index changes.
func (t *tableData) copy() *tableData {
	next := &tableData{schema: t.schema, records: t.records.fork(), indexes: slices.Clone(t.indexes), changed: NewSignal()}
	for i := range next.indexes {
		next.indexes[i].isOwn = false
	}
	return next
}

func (x *indexData) writable() entryTree {
	if !x.isOwn {
		*x = indexData{entries: x.entries.fork(), changed: NewSignal(), isOwn: true}
	}
	return x.entries
}

func (t *tableData) put(record any) (old any) {
	id := t.schema.id(record)
	old, _ = t.records.Set(id, record)
	t.reindex(id, old, record)
	return old
}

func (t *tableData) delete(id string) (old any) {
	old, _ = t.records.Delete(id)
	t.reindex(id, old, nil)
	return old
}

// reindex writes the differences between the keys of two versions of a record. Either may be nil.
func (t *tableData) reindex(id string, old, next any) {
	for i, index := range t.schema.indexes {
		before, after := index.sortedKeys(old), index.sortedKeys(next)
		for len(before) > 0 || len(after) > 0 {
			switch {
			case len(before) > 0 && len(after) > 0 && before[0] == after[0]:
				before, after = before[1:], after[1:]
			case len(after) == 0 || (len(before) > 0 && before[0] < after[0]):
				t.indexes[i].writable().Delete(entry{before[0], id})
				before = before[1:]
			default:
				t.indexes[i].writable().Set(entry{after[0], id})
				after = after[1:]
			}
		}
	}
}

// fireDifferences fires the table's signal, and those of the indexes that next does not share.
func (t *tableData) fireDifferences(next *tableData) {
	t.changed.Fire()
	for i, index := range t.indexes {
		if index.changed != next.indexes[i].changed {
			index.changed.Fire()
		}
	}
}
