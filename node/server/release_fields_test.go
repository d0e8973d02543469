package server

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// A node of an earlier release refuses fields that it does not know, so the command line must leave out a new field unless it is set. The
// tag omitempty is not enough for that, because jsonv2 still writes false and 0.
func TestUnsetNewFieldsAreNotSentToReleasedNodes(t *testing.T) {
	var released struct {
		Components struct {
			Schemas map[string]struct{ Properties map[string]json.RawMessage }
		}
	}
	if err := json.Unmarshal([]byte(release{version: "0.6.0"}.read(t, "openapi.json")), &released); err != nil {
		t.Fatal(err)
	}
	isChecked := map[reflect.Type]bool{}
	var check func(reflect.Type)
	check = func(typ reflect.Type) {
		if isContainer(typ) {
			check(typ.Elem())
		}
		if typ.Kind() != reflect.Struct || isChecked[typ] {
			return
		}
		isChecked[typ] = true
		known := released.Components.Schemas[typ.Name()].Properties
		for field := range typ.Fields() {
			name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
			canBeEmpty := isContainer(field.Type) || field.Type.Kind() == reflect.String
			isOmitted := strings.Contains(options, "omitzero") || (canBeEmpty && strings.Contains(options, "omitempty"))
			if known != nil && name != "" && name != "-" && known[name] == nil && !isOmitted {
				t.Errorf("%s.%s is new, and is sent even if it is not set: tag it with omitzero", typ.Name(), field.Name)
			}
			check(field.Type)
		}
	}
	for _, kind := range manifest.Kinds() {
		check(reflect.TypeOf(kind.Info().New()))
	}
	if spec := reflect.TypeFor[manifest.CredentialSpec](); !isChecked[spec] || released.Components.Schemas[spec.Name()].Properties == nil {
		t.Errorf("%s was not compared with a released schema, so this test may check nothing", spec.Name())
	}
}

func isContainer(typ reflect.Type) bool {
	return typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice || typ.Kind() == reflect.Map
}
