package importer

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/goccy/go-yaml"
)

// Replacement returns the configuration that replaces the imported servers: one entry, in the client's own format, that reaches all of them
// through the node at the given address. flags are passed to `sallyport connect`.
func (r Result) Replacement(node string, flags ...string) (string, error) {
	root := &object{}
	for _, g := range r.replaced {
		entry := g.program(programName, slices.Concat([]string{"connect"}, flags, []string{strings.TrimRight(node, "/") + "/mcp"}))
		if r.syntax == tomlSyntax {
			return toTOML(append(g.keyPath, programName), entry)
		}
		root.place(g, entry)
	}
	text, err := encode(root)
	if err != nil {
		return "", err
	}
	if r.syntax == yamlSyntax {
		text, err = yaml.JSONToYAML(text)
		return string(text), err
	}
	var indented bytes.Buffer
	err = json.Indent(&indented, text, "", "  ")
	return indented.String(), err
}

// place adds entry to the new configuration o, under the same keys at which the original file had the server list g.
func (o *object) place(g group, entry *object) {
	inside := o
	for i, name := range g.keyPath {
		if g.list && i == len(g.keyPath)-1 {
			inside.add(name, []*object{(&object{}).add("name", programName).with(entry)})
			return
		}
		inside = inside.child(name)
	}
	inside.add(programName, entry)
}

// toTOML writes an entry as a TOML table. JSON strings and arrays are also valid TOML.
func toTOML(path []string, entry *object) (string, error) {
	text := "[" + strings.Join(path, ".") + "]\n"
	for i, name := range entry.names {
		value, err := encode(entry.values[i])
		if err != nil {
			return "", err
		}
		text += fmt.Sprintf("%s = %s\n", name, bytes.TrimSpace(value))
	}
	return text, nil
}

// object is a JSON object that preserves the order of its members.
type object struct {
	names  []string
	values []any
}

func (o *object) add(name string, value any) *object {
	o.names = append(o.names, name)
	o.values = append(o.values, value)
	return o
}

// child returns the nested object with this name, creating it if necessary.
func (o *object) child(name string) *object {
	for i, each := range o.names {
		if found, ok := o.values[i].(*object); ok && each == name {
			return found
		}
	}
	made := &object{}
	o.add(name, made)
	return made
}

// with adds the members of another object.
func (o *object) with(other *object) *object {
	o.names, o.values = append(o.names, other.names...), append(o.values, other.values...)
	return o
}

// MarshalJSON writes the members in the order in which they were added.
func (o *object) MarshalJSON() ([]byte, error) {
	var text bytes.Buffer
	text.WriteByte('{')
	for i, name := range o.names {
		if i > 0 {
			text.WriteByte(',')
		}
		key, err := encode(name)
		if err != nil {
			return nil, err
		}
		value, err := encode(o.values[i])
		if err != nil {
			return nil, err
		}
		text.Write(key)
		text.WriteByte(':')
		text.Write(value)
	}
	text.WriteByte('}')
	return text.Bytes(), nil
}

// encode is json.Marshal without the escapes for HTML, which would change names and addresses.
func encode(value any) ([]byte, error) {
	var text bytes.Buffer
	out := json.NewEncoder(&text)
	out.SetEscapeHTML(false)
	if err := out.Encode(value); err != nil {
		return nil, err
	}
	return text.Bytes(), nil
}
