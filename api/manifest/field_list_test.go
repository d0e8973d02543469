package manifest

import (
	"slices"
	"strings"
	"testing"
)

// A form splits the lists of plain names at commas, which would break an item that contains one.
func TestEveryListIsClassified(t *testing.T) {
	plainNames := strings.Fields(`agents allowedOrigins attributes claims classes everyoneAt labels methods networks omit operations owns
		passHeaders pinnedTools podRegions prompts protectedLabels regions roles scopes tools upstreams`)
	for _, name := range KindNames() {
		kind := Kind(name)
		var visit func(path string)
		visit = func(path string) {
			f, _ := kind.findField(path)
			if f.IsList && f.Type == TypeObject {
				for _, leaf := range f.schema.Items.leaves(path + ".0") {
					visit(leaf)
				}
				return
			}
			names := strings.Split(strings.TrimSuffix(path, "."+AnyKey), ".")
			if isPlain := slices.Contains(plainNames, names[len(names)-1]); f.IsList && isPlain == f.ItemsMayHaveCommas() {
				t.Errorf("the list %s of %s must be in exactly one of listsWithCommas and this test's plainNames", path, kind)
			}
		}
		for _, f := range kind.Fields() {
			visit(f.Path)
		}
	}
}

func TestAssignmentTakesCommasAndLinesAlike(t *testing.T) {
	for value, want := range map[string][]string{
		"get, list":            {"get", "list"},
		"get\nlist\n":          {"get", "list"},
		"get,\r\n\r\n list, a": {"get", "list", "a"},
		"get,,list":            {"get", "", "list"}, // an unset variable must be refused, not skipped
		`["a,b", "c\nd"]`:      {"a,b", "c\nd"},
		`["c\nd"]`:             {"c\nd"},
	} {
		a, err := ParseAssignment(KindRedaction, "tools="+value)
		if err != nil || !slices.Equal(a.Values, want) {
			t.Errorf("tools=%q has the items %q (err %v), want %q", value, a.Values, err, want)
		}
		if again, err := ParseAssignment(KindRedaction, a.String()); err != nil || !slices.Equal(again.Values, want) {
			t.Errorf("%q has the items %q (err %v), want %q", a.String(), again.Values, err, want)
		}
	}
}
