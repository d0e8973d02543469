package manifest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/yamltext"
)

// Operator says what an Assignment does with its values.
type Operator string

// The operators. Add and Remove are for lists.
const (
	Replace Operator = "="
	Add     Operator = "+="
	Remove  Operator = "-="
)

// Assignment is a change of one field.
type Assignment struct {
	Field    Field
	Operator Operator
	// Values has one value, or the items of a list. Objects are written in YAML or JSON. Replacing a field with no values removes it.
	Values []string
	// HasSecrets permits secrets in Values. It is for forms, whose values are in no command line.
	HasSecrets bool
}

// ParseAssignment parses FIELD=VALUE, FIELD+=ITEMS or FIELD-=ITEMS. Errors never quote a value, which might be a secret.
func ParseAssignment(k Kind, text string) (a Assignment, err error) {
	path, value, ok := strings.Cut(text, "=")
	if !ok || !utf8.ValidString(text) {
		return a, errors.New("an argument is not an assignment: write FIELD=VALUE, FIELD+=ITEM or FIELD-=ITEM")
	}
	a.Operator = Replace
	if rest, ok := strings.CutSuffix(path, "+"); ok {
		path, a.Operator = rest, Add
	} else if rest, ok := strings.CutSuffix(path, "-"); ok {
		path, a.Operator = rest, Remove
	}
	a.Field, err = k.Field(path)
	if err != nil {
		return a, err
	}
	switch {
	case value == "": // an empty shell variable must not remove a field
		return a, fmt.Errorf("%s has no value: give one, or remove the field with --unset %[1]s", path)
	case !a.Field.IsList && a.Operator != Replace:
		return a, fmt.Errorf("%s is not a list: write %[1]s=VALUE", path)
	case a.Field.IsList && strings.HasPrefix(value, "["):
		list, err := a.Field.parseYAML(value, '[')
		if err != nil {
			return a, err
		}
		for _, item := range mcp.ArrayOrEmpty(list) {
			a.Values = append(a.Values, textOf(item))
		}
	case a.Field.IsList && a.Field.Type != TypeObject:
		a.Values = SplitList(value)
	default:
		a.Values = []string{value}
	}
	return a, nil
}

// String returns the assignment as an argument of `sallyport set`.
func (a Assignment) String() string {
	needsQuotes := func(item string) bool {
		return strings.ContainsAny(item, ",[{\r\n") || item != strings.TrimSpace(item) || item == ""
	}
	value := strings.Join(a.Values, ",")
	switch {
	case a.isRemoval():
		return "--unset=" + a.Field.Path
	case a.Field.IsList && slices.ContainsFunc(a.Values, needsQuotes):
		value = string(mcp.Texts(a.Values))
	}
	return a.Field.Path + string(a.Operator) + value
}

func (a Assignment) isRemoval() bool { return a.Operator == Replace && len(a.Values) == 0 }

// encode converts one of an assignment's values to JSON. Decoding the document reports a value of the wrong type.
func (f Field) encode(text string) (jsontext.Value, error) {
	switch literal := jsontext.Value(text); {
	case f.Path == "recordUntil":
		text = resolveDuration(text)
	case f.Type == TypeObject:
		return f.parseYAML(text, '{')
	case f.Type == TypeInteger && literal.IsValid() && literal.Kind() == '0':
		return literal, nil
	case len(f.schema.AnyOf) > 0:
		// Another form of the field, such as {valueFrom: ...}, must be told from a text that is JSON, as a JWK set is.
		form, _ := f.parseYAML(text, '{')
		if members := mcp.ObjectOrEmpty(form); len(members) > 0 && f.schema.property(members[0].Name) != nil {
			return form, nil
		}
	}
	return mcp.Quote(text), nil
}

func (f Field) parseYAML(text string, want jsontext.Kind) (jsontext.Value, error) {
	if documents, err := yamltext.Parse([]byte(text)); err == nil && len(documents) == 1 && documents[0].JSON().Kind() == want {
		return documents[0].AsWritten()
	}
	if want == '[' {
		return nil, fmt.Errorf(`%s needs a list: write a,b or '["a", "b"]'`, f.Path)
	}
	if f.IsList {
		return nil, fmt.Errorf("the items of %s have several fields: write '{FIELD: VALUE, ...}'", f.Path)
	}
	return nil, fmt.Errorf("%s has several fields: name one, such as %s", f.Path, f.schema.leaves(f.Path)[0])
}
