// Package wiretest checks that structs which nodes exchange as JSON keep the member names that released versions use.
package wiretest

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

// CheckJSON fails the test unless T has all the released member names, and every exported field of T has a json tag, so that renaming a
// field cannot change the format. The fields of an embedded struct count as fields of T.
func CheckJSON[T any](t *testing.T, released ...string) {
	t.Helper()
	typ := reflect.TypeFor[T]()
	var names []string
	for _, field := range reflect.VisibleFields(typ) {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		switch {
		case field.Anonymous && name != "":
			t.Errorf("%v embeds %s under the name %q, want its fields inlined", typ, field.Name, name)
		case field.IsExported() && !field.Anonymous && name == "":
			t.Errorf("%v.%s has no name in a json tag", typ, field.Name)
		}
		names = append(names, name)
	}
	for _, want := range released {
		if !slices.Contains(names, want) {
			t.Errorf("%v has the JSON members %q, want %q among them", typ, names, want)
		}
	}
}
