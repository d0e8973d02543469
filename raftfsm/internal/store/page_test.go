package store

import (
	"math"
	"slices"
	"strconv"
	"testing"

	"pgregory.net/rapid"
)

func TestPageReturnsTheRequestedRangeOfTheLookupResults(t *testing.T) {
	type row struct{ id, key string }
	table := NewTable(1, "rows", func(r *row) string { return r.id })
	index := NewIndex(table, func(r *row) string { return r.key })
	keys, numbers := rapid.SampledFrom([]string{"", "a", "ab", "b"}), rapid.OneOf(rapid.IntRange(0, 100), rapid.Just(math.MaxInt))
	rapid.Check(t, func(t *rapid.T) {
		db := New(table.Schema)
		for i := range rapid.IntRange(0, 400).Draw(t, "writes") {
			Put(db, table, &row{strconv.Itoa(i % 300), keys.Draw(t, "key")})
		}
		key, skip, limit := keys.Draw(t, "wanted key"), numbers.Draw(t, "skip"), numbers.Draw(t, "limit")
		all := slices.Collect(Lookup(db, index, key))
		want := all[min(skip, len(all)):]
		want = want[:min(limit, len(want))]
		if got, total := Page(db, index, key, skip, limit); !slices.Equal(got, want) || total != len(all) {
			t.Fatalf("Page returned %v of %d records, want %v of %d", got, total, want, len(all))
		}
	})
}
