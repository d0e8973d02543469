package adminconsole

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// fill replaces the values of a and its fields with those of a submitted form.
func (a *argument) fill(form url.Values) {
	a.Values = nil
	for _, v := range form[a.Name] {
		if a.IsList {
			a.Values = append(a.Values, strings.FieldsFunc(v, func(c rune) bool { return c == '\r' || c == '\n' })...)
		} else if v != "" {
			a.Values = []string{v}
		}
	}
	for _, field := range a.Fields {
		field.fill(form)
	}
}

// encode returns the entered value as JSON, or nil if it is left out. Invalid values are left out too.
func (a *argument) encode() (v jsontext.Value, problems manifest.Problems) {
	if a.Type == "object" {
		var object mcp.Object
		for _, field := range a.Fields {
			value, more := field.encode()
			object, problems = object.Set(field.property, value), append(problems, more...)
		}
		if !a.Required && !a.hasValues() {
			return nil, nil
		}
		return object.JSON(), problems
	}
	var items []jsontext.Value
	for _, text := range a.Values {
		item, ok := a.encodeItem(text)
		if !ok {
			return nil, a.refuse(fmt.Sprintf("must be a valid %s, but is %q", a.Type, truncate(text, 60)))
		}
		items = append(items, item)
	}
	switch {
	case a.IsList && (a.Required || len(items) > 0):
		return mcp.Array(items), nil
	case len(items) > 0:
		return items[0], nil
	case a.Required:
		return nil, a.refuse("is required")
	}
	return nil, nil
}

func (a *argument) refuse(message string) manifest.Problems {
	return manifest.Problems{{Pointer: pointerTo(a.Name), Message: message}}
}

// placeProblems gives the fields below a the request's problems that are about them.
func (a *argument) placeProblems(q *request) {
	for _, field := range slices.Backward(a.Fields) {
		field.placeProblems(q)
		field.Problems = q.claimProblems(field.Name, field.Label, field.Name)
	}
}

func (a *argument) hasValues() bool {
	return len(a.Values) > 0 || slices.ContainsFunc(a.Fields, (*argument).hasValues)
}

// encodeItem keeps the digits of a number as they were typed, because a float64 would round a long id.
func (a *argument) encodeItem(text string) (v jsontext.Value, ok bool) {
	switch v = jsontext.Value(strings.TrimSpace(text)); a.Type {
	case "string":
		return mcp.Quote(text), true
	case "choice":
		return v, slices.ContainsFunc(a.Choices, func(c choice) bool { return c.JSON == text })
	case "integer", "number":
		return v, v.IsValid() && v.Kind() == '0' && (a.Type == "number" || !strings.ContainsAny(text, ".eE"))
	}
	return v, v.IsValid()
}

// Has reports whether a choice is selected.
func (a *argument) Has(c choice) bool { return slices.Contains(a.Values, c.JSON) }
