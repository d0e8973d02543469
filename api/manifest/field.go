package manifest

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// FieldType is the type of a field, or of its items if it is a list.
type FieldType string

// The types of fields.
const (
	TypeText    FieldType = "text"
	TypeInteger FieldType = "integer"
	TypeBoolean FieldType = "boolean"
	TypeObject  FieldType = "object"
	TypeSecret  FieldType = "secret"
)

// AnyKey stands for the key of a map in the paths that Kind.Fields returns.
const AnyKey = "NAME"

// Field is a part of a resource that an Assignment can change.
type Field struct {
	// Path is relative to spec, such as limits.perMinute, unless it begins with "metadata.".
	Path        string    `json:"path"`
	Type        FieldType `json:"type"`
	IsList      bool      `json:"list,omitempty"`
	Choices     []string  `json:"choices,omitempty"`
	Default     string    `json:"default,omitempty"`
	Description string    `json:"description,omitempty"`

	steps  []step // from the root of the document
	schema *schema
}

// step selects a member of an object, or an item of a list by its number or name.
type step struct {
	parent *schema
	name   string
}

// Fields lists the kind's fields. It descends into objects and maps, but not into lists.
func (k Kind) Fields() (fields []Field) {
	root := editableSchemas()[k].Properties
	for _, path := range slices.Concat(root["spec"].leaves("spec"), root["metadata"].leaves("metadata")) {
		field, _ := k.findField(path)
		fields = append(fields, field)
	}
	return fields
}

func (s *schema) leaves(path string) (paths []string) {
	switch {
	case s.isMap():
		return s.Entries.leaves(path + "." + AnyKey)
	case s.Properties == nil:
		return []string{path}
	}
	for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
		paths = append(paths, s.Properties[name].leaves(path+"."+name)...)
	}
	return paths
}

// Field returns the field at a path, which may begin with "spec.". The error suggests what a mistyped path may mean.
func (k Kind) Field(path string) (Field, error) {
	field, ok := k.findField(path)
	if ok {
		return field, nil
	}
	kind := k.Noun()
	if similar := k.similarFields(field.Path); len(similar) > 0 {
		return Field{}, fmt.Errorf("%s has no field %q: you may mean %s", kind, path, oneOf(similar))
	}
	return Field{}, fmt.Errorf("%s has no field %q: `sallyport set %[1]s` lists the fields", kind, path)
}

func (k Kind) findField(path string) (f Field, ok bool) {
	f = Field{Path: strings.TrimPrefix(path, "spec."), schema: editableSchemas()[k]}
	names := strings.Split(f.Path, ".")
	if !strings.HasPrefix(f.Path, "metadata.") {
		names = slices.Insert(names, 0, "spec")
	}
	for len(names) > 0 {
		child, used := f.schema.child(names)
		if child == nil || names[0] == "" {
			return f, false
		}
		f.steps = append(f.steps, step{f.schema, strings.Join(names[:used], ".")})
		f.schema, names = child, names[used:]
		if child.Description != "" {
			f.Description = child.Description
		}
	}
	item := f.schema
	if item.Items != nil {
		f.IsList, item = true, item.Items
	}
	f.Type, f.Choices, f.Default = item.fieldType(), item.Enum, item.Default
	return f, true
}

// child returns the schema of the value that the first names of a path select, and the number of those names. The key of a map can
// contain dots, as labels and tools do, so it takes all names but that of a field of its entry.
func (s *schema) child(names []string) (child *schema, used int) {
	switch {
	case s.Items != nil && s.Items.Properties != nil:
		return s.Items, 1
	case !s.isMap():
		return s.property(names[0]), 1
	case s.Entries.Properties != nil:
		return s.Entries, max(1, len(names)-1)
	}
	return s.Entries, len(names)
}

// SelectsAllIn reports whether the field is a list that means "all" in r, because it is empty.
func (f Field) SelectsAllIn(r Resource) bool {
	k := r.Head().Kind
	var selections [][]string // each selects everything if all of its lists are empty
	switch k {
	case KindRedaction, KindCheck:
		selections = [][]string{{"upstreams"}, {"tools"}, {"agents", "groups"}}
	case KindUpstream:
		selections = [][]string{{"regions"}, {"openapi.operations"}, {"credential.assertion.groups"}}
	case KindCluster:
		selections = [][]string{{"podRegions"}}
	}
	hasItems := func(path string) bool {
		list, _ := k.findField(path)
		return len(list.ValuesIn(r)) > 0
	}
	return slices.ContainsFunc(selections, func(paths []string) bool {
		return slices.Contains(paths, f.Path) && !slices.ContainsFunc(paths, hasItems)
	})
}

// ValuesIn returns the field's value in r as text: one for each item of a list, and none if the field is absent.
func (f Field) ValuesIn(r Resource) (texts []string) {
	var v jsontext.Value
	v, _ = json.Marshal(r) // a resource that was decoded can be encoded
	for _, s := range f.steps {
		if s.parent.Items == nil {
			v = mcp.ObjectOrEmpty(v).Get(s.name)
			continue
		}
		items := mcp.ArrayOrEmpty(v)
		i, ok := s.findItem(items)
		if !ok {
			return nil
		}
		v = items[i]
	}
	if v != nil && !f.IsList {
		return []string{textOf(v)}
	}
	for _, item := range mcp.ArrayOrEmpty(v) {
		texts = append(texts, textOf(item))
	}
	return texts
}
