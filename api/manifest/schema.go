package manifest

import (
	_ "embed"
	"errors"
	"slices"
	"sync"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

// JSONSchema describes all kinds of documents for editors. `make docs` generates it from this package's types and their comments.
//
//go:embed sallyport.schema.json
var JSONSchema string

// schema is the part of JSONSchema that describes one value.
type schema struct {
	Type        jsontext.Value     `json:"type"` // a name, or a list of names
	Description string             `json:"description"`
	Default     string             `json:"default"`
	Enum        []string           `json:"enum"`
	Const       jsontext.Value     `json:"const"`
	Properties  map[string]*schema `json:"properties"`
	Required    []string           `json:"required"`
	Entries     *schema            `json:"additionalProperties"`
	Items       *schema            `json:"items"`
	AnyOf       []*schema          `json:"anyOf"`
}

// editableSchemas returns the schema of each kind's documents, reduced to the fields that an edit can change.
var editableSchemas = sync.OnceValue(func() map[Kind]*schema {
	var root struct {
		AllOf []struct {
			Then *schema `json:"then"`
		} `json:"allOf"`
	}
	skipFalse := jsonv2.UnmarshalFromFunc(func(in *jsontext.Decoder, _ *schema) error {
		if in.PeekKind() == 'f' { // the additionalProperties of a struct
			return in.SkipValue()
		}
		return errors.ErrUnsupported
	})
	if err := jsonv2.Unmarshal([]byte(JSONSchema), &root, jsonv2.WithUnmarshalers(skipFalse)); err != nil {
		panic(err) // unreachable: the schema is part of the program
	}
	all := map[Kind]*schema{}
	for _, branch := range root.AllOf {
		fields := branch.Then.Properties
		metadata := fields["metadata"].Properties
		all[Kind(textOf(fields["kind"].Const))] = &schema{Properties: map[string]*schema{
			"spec":     fields["spec"],
			"metadata": {Properties: map[string]*schema{"description": metadata["description"], "labels": metadata["labels"]}},
		}}
	}
	return all
})

func (s *schema) isMap() bool { return s.Properties == nil && s.Entries != nil }

// property returns the schema of a member in any of the value's forms, or nil.
func (s *schema) property(name string) *schema {
	for _, form := range s.AnyOf {
		if member := form.Properties[name]; member != nil {
			return member
		}
	}
	return s.Properties[name]
}

func (s *schema) fieldType() FieldType {
	switch name := FieldType(textOf(s.Type)); {
	case s.property("set") != nil:
		return TypeSecret
	case slices.Contains([]FieldType{TypeInteger, TypeBoolean, TypeObject}, name):
		return name
	}
	return TypeText
}

// textOf returns the content of a JSON string, or the JSON of any other value.
func textOf(v jsontext.Value) string {
	if text, err := jsontext.AppendUnquote(nil, v); err == nil {
		return string(text)
	}
	return string(v)
}
