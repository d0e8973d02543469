package adminconsole

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

func TestMergeKeepsBothEditsOrNamesTheirConflict(t *testing.T) {
	for _, c := range []struct{ name, base, ours, theirs, want, conflicts string }{
		{"other fields", `{"a":1,"b":1}`, `{"a":2,"b":1}`, `{"a":1}`, `{"a":2}`, ""},
		{"one new object", `{}`, `{"o":{"a":1}}`, `{"o":{"b":1}}`, `{"o":{"a":1,"b":1}}`, ""},
		{"the same edit", `{"a":1}`, `{"a":2}`, `{"a":2}`, `{"a":2}`, ""},
		{"another order of members", `[{"a":1,"b":1},2]`, `[{"b":1,"a":1},2,3]`, `[2]`, `[2,3]`, ""},
		{"one field", `{"o":{"a":1}}`, `{"o":{"a":2}}`, `{"o":{"a":3}}`, `{"o":{"a":2}}`, "o.a"},
		{"an edit of a removed rule", `[{"a":1,"t":1},2]`, `[{"a":1,"t":9},2]`, `[2,3]`, `[2,3,{"a":1,"t":9}]`, "0"},
		{
			"two edits of one rule, beside the removal of a similar one", `[{"g":1,"t":[1]},{"a":1,"t":[1]}]`,
			`[{"g":1,"t":[1]},{"a":1,"t":[1,2]}]`, `[{"a":1,"t":[1],"limit":5}]`, `[{"a":1,"t":[1,2],"limit":5}]`, "1",
		},
		{"one field of one rule", `[{"a":1,"t":1},2]`, `[{"a":1,"t":2},2]`, `[{"a":1,"t":3}]`, `[{"a":1,"t":2}]`, "0"},
		{"an empty list, which can mean all", `{"l":[1,2]}`, `{"l":[1]}`, `{"l":[2]}`, `{"l":[1]}`, "l"},
		{"an edit of a removed object", `{"o":{"a":1}}`, `{}`, `{"o":{"a":1,"b":1}}`, `{}`, "o"},
	} {
		var m merger
		got := m.merge("", jsontext.Value(c.base), jsontext.Value(c.ours), jsontext.Value(c.theirs))
		if !isSameJSON(got, jsontext.Value(c.want)) || strings.Join(m.conflicts, " ") != c.conflicts {
			t.Errorf("%s: got %s with conflicts %q, want %s with %q", c.name, got, m.conflicts, c.want, c.conflicts)
		}
	}
}

// The model: an item is in the result if whoever changed its presence wanted it there.
func TestMergedListUndoesNoAdditionOrRemovalWithoutAConflict(t *testing.T) {
	random, items := rand.New(rand.NewPCG(1, 2)), []string{"a", "b", "c", "d", "e"}
	for range 2000 {
		var lists [3][]string
		var want []string
		for _, item := range items {
			has := [3]bool{random.IntN(2) == 0, random.IntN(2) == 0, random.IntN(2) == 0}
			for i := range lists {
				if has[i] {
					lists[i] = append(lists[i], item)
				}
			}
			if base, ours, theirs := has[0], has[1], has[2]; (ours && theirs) || (!base && (ours || theirs)) {
				want = append(want, item)
			}
		}
		var m merger
		var got []string
		for _, item := range mcp.ArrayOrEmpty(m.merge("", mcp.Texts(lists[0]), mcp.Texts(lists[1]), mcp.Texts(lists[2]))) {
			got = append(got, unquote(item))
		}
		if m.conflicts != nil {
			want = lists[1]
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Fatalf("base, ours and theirs %q merge into %q, want %q (conflicts %q)", lists, got, want, m.conflicts)
		}
	}
}
