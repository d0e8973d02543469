package scim

import (
	"errors"
	"fmt"
	"maps"
	"strings"
)

const (
	userSchema       = "urn:ietf:params:scim:schemas:core:2.0:User"
	groupSchema      = "urn:ietf:params:scim:schemas:core:2.0:Group"
	enterpriseSchema = "urn:ietf:params:scim:schemas:extension:enterprise:2.0:User"
)

// path identifies an attribute or sub-attribute (RFC 7644 figure 7). The zero path is the resource itself.
type path struct {
	schema string // the URN of an extension; empty for the core schema
	name   string
	values expression // selects values of a multi-valued attribute; nil selects all
	sub    string
}

// delimiters are the characters that end an attribute name in a filter.
const delimiters = ` ()[]",`

// attribute parses "name" or "name.sub", optionally prefixed by a schema URN and a colon.
func attribute(word string) (path, error) {
	schema, rest := splitURN(word)
	p := path{schema: schema}
	if strings.EqualFold(schema, userSchema) || strings.EqualFold(schema, groupSchema) {
		p.schema = ""
	}
	if rest == "" && schema != "" {
		return path{name: p.schema}, nil // the path names a whole schema extension or the resource, not an attribute
	}
	var dotted bool
	p.name, p.sub, dotted = strings.Cut(rest, ".")
	hasEmptyPart := p.name == "" || (dotted && p.sub == "")
	if hasEmptyPart || strings.ContainsAny(p.name+p.sub, delimiters+":") || strings.Contains(p.sub, ".") {
		return path{}, fmt.Errorf("%q is not the name of an attribute", word)
	}
	return p, nil
}

// splitURN splits a schema URN from the attribute that follows it. URNs contain dots and colons too, so it takes the URN to end one segment
// after the version, as in urn:ietf:params:scim:schemas:core:2.0:User.
func splitURN(word string) (schema, rest string) {
	if len(word) < 4 || !strings.EqualFold(word[:4], "urn:") {
		return "", word
	}
	words := strings.Split(word, ":")
	for i, w := range words[:len(words)-1] {
		if major, minor, ok := strings.Cut(w, "."); ok && digits(major) && digits(minor) {
			return strings.Join(words[:i+2], ":"), strings.Join(words[i+2:], ":")
		}
	}
	if last := strings.LastIndexByte(word, ':'); last < len(word)-1 {
		return word[:last], word[last+1:]
	}
	return "", word
}

func digits(s string) bool { return s != "" && strings.Trim(s, "0123456789") == "" }

// in returns the values that the path selects in a resource.
func (p path) in(resource object) []any {
	if p.schema != "" {
		resource, _ = get(resource, p.schema).(object)
	}
	var found []any
	for _, v := range valuesOf(get(resource, p.name)) {
		if p.values != nil && !p.values.match(complexOf(v)) {
			continue
		}
		if p.sub == "" {
			found = append(found, v)
		} else if o, ok := v.(object); ok {
			found = append(found, valuesOf(get(o, p.sub))...)
		}
	}
	return found
}

// complexOf returns v as an object. A simple value becomes the sub-attribute "value" (RFC 7643 section 2.4).
func complexOf(v any) object {
	if o, ok := v.(object); ok {
		return o
	}
	return object{"value": v}
}

// errNoTarget means that a path's filter matches no value and does not describe one that could be created.
var errNoTarget = errors.New("no value matches the filter in the path")

// change replaces each value that the path selects with f(value). f receives nil for an absent value, and returns nil to remove one. If a
// filter matches nothing, change first creates a matching value, because Entra replaces values that were never set. Nested objects are
// copied before they are modified, because they can be shared.
func (p path) change(resource object, f func(old any) any) error {
	if p.schema != "" {
		extension := copyOf(get(resource, p.schema))
		schema := p.schema
		p.schema = ""
		err := p.change(extension, f)
		set(resource, schema, extension)
		return err
	}
	old := get(resource, p.name)
	if _, several := old.([]any); p.values == nil && (p.sub == "" || !several) {
		set(resource, p.name, p.changeOne(old, f))
		return nil
	}
	var next []any
	found := false
	for _, v := range valuesOf(old) {
		if p.values == nil || p.values.match(complexOf(v)) {
			v, found = p.changeOne(v, f), true
		}
		next = append(next, v)
	}
	if !found && assigned(f(nil)) != nil {
		described := object{}
		if p.values == nil || !p.values.describe(described) {
			return errNoTarget
		}
		next = append(next, p.changeOne(described, f))
	}
	set(resource, p.name, next)
	return nil
}

// changeOne applies f to v, or to its sub-attribute if the path has one.
func (p path) changeOne(v any, f func(old any) any) any {
	if p.sub == "" {
		return f(v)
	}
	o := copyOf(complexOf(v))
	set(o, p.sub, f(get(o, p.sub)))
	return o
}

func copyOf(v any) object {
	if o, ok := v.(object); ok && o != nil {
		return maps.Clone(o)
	}
	return object{}
}
