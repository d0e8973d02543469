package manifest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/yamltext"
)

// Edit returns a copy of r in which only the assigned fields differ. r is a resource as a node returns it, so its secrets stay {set: true}.
// Without HasSecrets, an assignment can give a secret only by valueFrom. Edit neither resolves nor validates the result.
func Edit(r Resource, assignments ...Assignment) (*Document, error) {
	text, err := json.Marshal(Declared(r))
	if err != nil {
		return nil, err
	}
	for _, a := range assignments {
		steps := a.Field.steps
		if isItem := steps[len(steps)-1].parent.Items != nil; isItem && a.isRemoval() && len(assignments) > 1 {
			return nil, fmt.Errorf("removing %s renumbers the other items: make that change alone", a.Field.Path)
		}
		if text, err = a.applyBelow(text, steps); err != nil {
			return nil, err
		}
	}
	edited, err := Decode(text)
	if err != nil {
		return nil, err
	}
	document := &Document{Resource: edited, text: yamltext.FromJSON(text)}
	if slices.ContainsFunc(assignments, func(a Assignment) bool { return a.HasSecrets }) {
		return document, nil
	}
	return document, inlineSecrets(edited).orNil()
}

func inlineSecrets(r Resource) (p Problems) {
	fields := r.secrets()
	for _, pointer := range slices.Sorted(maps.Keys(fields)) {
		if secret, ok := fields[pointer].(*Secret); ok && !secret.Value().Empty() {
			p.add(pointer, "is a secret, which other programs and the shell's history can read in an argument: "+
				"write %s.valueFrom.env=VARIABLE, or for a server's key use --key HEADER", Problem{Pointer: pointer}.Field())
		}
	}
	return p
}

// applyBelow returns v with the assignment applied to the value that steps lead to. An absent value is nil.
func (a Assignment) applyBelow(v jsontext.Value, steps []step) (jsontext.Value, error) {
	switch {
	case len(steps) == 0:
		return a.applyTo(v)
	case steps[0].parent.Items != nil:
		return a.applyInList(v, steps)
	}
	object, name, parent := mcp.ObjectOrEmpty(v), steps[0].name, steps[0].parent
	member, err := a.applyBelow(object.Get(name), steps[1:])
	if err != nil || bytes.Equal(member, object.Get(name)) {
		return v, err
	}
	hasForms := len(parent.AnyOf) > 0
	if hasForms {
		object = nil // the forms exclude each other, as valueFrom and set do
	}
	object = object.Set(name, member)
	// An object that cannot be empty goes with its last field. Others stay, because their presence can be a setting, as an assertion's is.
	if len(object) == 0 && (hasForms || len(parent.Required) > 0) {
		return nil, nil
	}
	return object.JSON(), nil
}

// findItem returns the index of the item that a step selects by number or name.
func (s step) findItem(items []jsontext.Value) (index int, ok bool) {
	i, err := strconv.Atoi(s.name)
	if err != nil {
		i = slices.IndexFunc(items, func(item jsontext.Value) bool {
			name, _ := mcp.ObjectOrEmpty(item).Text("name")
			return strings.EqualFold(name, s.name)
		})
	}
	return i, 0 <= i && i < len(items)
}

func (a Assignment) applyInList(list jsontext.Value, steps []step) (_ jsontext.Value, err error) {
	items := mcp.ArrayOrEmpty(list)
	i, ok := steps[0].findItem(items)
	if !ok {
		return nil, fmt.Errorf("%s: the list has no item %q: give an item's name or its number from 0, or add one with +=",
			a.Field.Path, steps[0].name)
	}
	items[i], err = a.applyBelow(items[i], steps[1:])
	if items[i] == nil {
		items = slices.Delete(items, i, i+1)
	}
	return mcp.Array(items), err
}

// applyTo returns the new value of the assigned field.
func (a Assignment) applyTo(old jsontext.Value) (jsontext.Value, error) {
	if a.isRemoval() {
		return nil, nil
	}
	if !a.Field.IsList {
		return a.Field.encode(a.Values[0])
	}
	var items []jsontext.Value
	if a.Operator != Replace {
		items = mcp.ArrayOrEmpty(old)
	}
	for _, text := range a.Values {
		item, err := a.Field.encode(text)
		if err != nil {
			return nil, err
		}
		isSame := func(other jsontext.Value) bool { return bytes.Equal(canonical(other), canonical(item)) }
		switch isListed := slices.ContainsFunc(items, isSame); {
		case a.Operator == Remove && !isListed: // a typo must not look as if somebody's role had been taken away
			return nil, fmt.Errorf("%s lacks an item that is to be removed: the list is %s", a.Field.Path, mcp.Array(mcp.ArrayOrEmpty(old)))
		case a.Operator == Remove:
			items = slices.DeleteFunc(items, isSame)
		case !isListed:
			items = append(items, item)
		}
	}
	return mcp.Array(items), nil
}

func canonical(v jsontext.Value) jsontext.Value {
	v = v.Clone()
	_ = v.Canonicalize() // v is valid JSON
	return v
}
