package importer

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/sallyport-gateway/sallyport/internal/yamltext"
)

// syntax is the file format of a configuration.
type syntax int

const (
	jsonSyntax syntax = iota // JSON, in which comments and trailing commas are allowed
	tomlSyntax
	yamlSyntax
)

// parse converts a JSON, TOML or YAML file to JSON and returns its top-level members.
func parse(content []byte, path string) (root []member, written syntax, err error) {
	switch ext := strings.ToLower(filepath.Ext(path)); {
	case ext == ".toml":
		content, err = fromTOML(content)
		written = tomlSyntax
	case ext == ".yaml" || ext == ".yml":
		content, err = fromYAML(content)
		written = yamlSyntax
	default:
		content, err = stripJSONComments(content)
	}
	if err != nil {
		return nil, 0, err
	}
	root, err = members(content)
	return root, written, locate(content, err)
}

func fromTOML(content []byte) ([]byte, error) {
	var values map[string]any
	err := toml.Unmarshal(content, &values)
	if wrong, ok := errors.AsType[*toml.DecodeError](err); ok {
		line, column := wrong.Position()
		return nil, fmt.Errorf("line %d, column %d: not valid TOML", line, column) // the parser's error quotes the file, which may hold secrets
	}
	if err != nil {
		return nil, errors.New("the file is not valid TOML")
	}
	return json.Marshal(values)
}

func fromYAML(content []byte) ([]byte, error) {
	documents, err := yamltext.Parse(content)
	switch {
	case err != nil:
		return nil, err
	case len(documents) == 0:
		return nil, errNotObject
	}
	return documents[0].AsWritten()
}

// member is a member of a JSON object.
type member struct {
	name  string
	value json.RawMessage
}

var errNotObject = errors.New("not a JSON object")

// members returns an object's members in file order, which a map would lose. For a duplicate name the last value counts, as it does in the
// clients.
func members(raw json.RawMessage) ([]member, error) {
	// Unmarshal first: it validates the whole text and reports offsets.
	var object map[string]json.RawMessage
	if err := json.Unmarshal(raw, &object); err != nil {
		if _, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			return nil, errNotObject
		}
		return nil, err
	}
	if object == nil {
		return nil, errNotObject
	}
	in := json.NewDecoder(bytes.NewReader(raw))
	if _, err := in.Token(); err != nil {
		return nil, err
	}
	var all []member
	seen := map[string]bool{}
	for in.More() {
		token, err := in.Token()
		if err != nil {
			return nil, err
		}
		var skip json.RawMessage
		if err := in.Decode(&skip); err != nil {
			return nil, err
		}
		name, _ := token.(string)
		if !seen[name] {
			seen[name] = true
			all = append(all, member{name, object[name]})
		}
	}
	return all, nil
}

func find(all []member, name string) (json.RawMessage, bool) {
	for _, m := range all {
		if m.name == name {
			return m.value, true
		}
	}
	return nil, false
}

// valueAt returns the value at a path of member names.
func valueAt(all []member, path []string) (json.RawMessage, bool) {
	value, ok := find(all, path[0])
	if !ok || len(path) == 1 {
		return value, ok
	}
	inside, err := members(value)
	if err != nil {
		return nil, false
	}
	return valueAt(inside, path[1:])
}
