package manifest

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestTableOfGrantTypesListsExactlyTheFieldsOfCredentialSpec(t *testing.T) {
	var names []string
	for field := range reflect.TypeFor[CredentialSpec]().Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if names = append(names, name); len(grantsWith(name)) == 0 {
			t.Errorf("no grant accepts credential.%s: add it to the table of grants", name)
		}
	}
	for _, g := range grants {
		for name := range strings.FieldsSeq(g.fields) {
			if !slices.Contains(names, name) {
				t.Errorf("grant %s lists %q, which is no field of CredentialSpec", g.grant, name)
			}
		}
	}
}
