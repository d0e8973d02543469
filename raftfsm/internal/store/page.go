package store

import "sort"

// Page returns up to limit of the records that have exactly this key, without the first skip, and the number of all such records. It reads
// only the records that it returns. skip and limit must not be negative.
func Page[T any](db *DB, x Index[T], key string, skip, limit int) (page []*T, total int) {
	t := db.tables[x.schema.table.Number]
	entries := t.indexes[x.schema.position].entries
	at := func(position int) entry {
		e, _ := entries.GetAt(position)
		return e
	}
	first := sort.Search(entries.Len(), func(i int) bool { return at(i).key >= key })
	total = sort.Search(entries.Len(), func(i int) bool { return at(i).key > key }) - first
	for i := range min(limit, total-skip) {
		page = append(page, db.read(t, at(first+skip+i).id).(*T))
	}
	return page, total
}
