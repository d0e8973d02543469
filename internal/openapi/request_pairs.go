package openapi

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// The errors in this file continue a sentence about an argument.
var (
	// The API would see nothing, and apply its default, where a rule has seen a value.
	errEmpty  = errors.New("is or contains null, an empty list or an empty object, which the request cannot express: leave that out")
	errNested = errors.New("must contain only strings, numbers and booleans")
)

// buildPairs returns the query, or the body of a form with fixed fields.
func (p *plan) buildPairs(at place, values []jsontext.Value) ([]byte, error) {
	size := 0
	for i := range p.arguments {
		if a := &p.arguments[i]; a.place == at && values[i] != nil {
			size += len("&=") + len(a.key) + len(values[i])
		}
	}
	if size == 0 {
		return nil, nil
	}
	w := newPairs(p, size)
	w.out = make([]byte, 0, size)
	for i := range p.arguments {
		if a := &p.arguments[i]; a.place == at && values[i] != nil {
			if err := w.add(a.key, a.encoding, values[i]); err != nil {
				return nil, a.refuse(err)
			}
		}
	}
	return w.out, nil
}

// pairs writes the name=value pairs of a query or a form.
type pairs struct {
	plan *plan
	out  []byte
	// limit bounds out. Each pair repeats the names of the objects around its value, so a small call could otherwise fill the memory.
	limit int
}

func newPairs(p *plan, inputBytes int) pairs {
	const escapedBytes, allowance = 3, 256 << 10
	return pairs{plan: p, limit: escapedBytes*inputBytes + allowance}
}

// addField adds a field of a form whose name the caller has chosen.
func (w *pairs) addField(name string, value jsontext.Value) error {
	if err := checkMemberName(name); err != nil {
		return err
	}
	if err := w.checkNotReserved(name); err != nil {
		return err
	}
	// Many servers read the query and the form as one, and prefer the form to the parameter that a rule has judged.
	isParameter := func(a argument) bool {
		return (a.place == inPath || a.place == inQuery) && fieldKey(a.key) == fieldKey(name)
	}
	if slices.ContainsFunc(w.plan.arguments, isParameter) {
		return reservedName(name)
	}
	return w.add(name, w.plan.body.encodingOf(name), value)
}

// fieldKey is equal for the names that a server may take for one field. PHP drops leading spaces, and turns dots and spaces into _.
func fieldKey(name string) string {
	return strings.ReplaceAll(strings.ReplaceAll(fold(strings.TrimLeft(name, " ")), ".", "_"), " ", "_")
}

func (w *pairs) add(name string, e encoding, value jsontext.Value) error {
	kind := value.Kind()
	switch {
	case e.style == styleJSON:
		return w.addPair(name, string(value))
	case e.style == styleDeepObject, kind != '[' && kind != '{', kind == '{' && e.isExploded:
		return w.addNested(name, value, 0)
	case e.isExploded:
		return w.addRepeated(name, value)
	}
	text, err := e.join(value)
	if err != nil {
		return err
	}
	w.addName(name)
	w.out = appendEscapedList(w.out, text)
	return nil
}

// addRepeated adds a pair for each element of a list. A list with lists or objects needs indexes, to keep their members together.
func (w *pairs) addRepeated(name string, list jsontext.Value) error {
	elements := mcp.ArrayOrEmpty(list)
	if len(elements) == 0 || slices.ContainsFunc(elements, func(v jsontext.Value) bool { return !typeOf(v).has(typeScalar) }) {
		return w.addNested(name, list, 0)
	}
	for _, element := range elements {
		if err := w.addPair(name, scalarText(element)); err != nil {
			return err
		}
	}
	return nil
}

// addNested adds a scalar as name=value, and the parts of other values as name[member] and name[index].
func (w *pairs) addNested(name string, value jsontext.Value, depth int) error {
	const maxNesting = 8
	if depth > maxNesting {
		return fmt.Errorf("is nested more than %d levels deep", maxNesting)
	}
	var parts mcp.Object
	switch value.Kind() {
	case 'n':
		return errEmpty
	case '{':
		parts = mcp.ObjectOrEmpty(value)
	case '[':
		for i, element := range mcp.ArrayOrEmpty(value) {
			parts = append(parts, mcp.Member{Name: strconv.Itoa(i), Value: element})
		}
	default:
		return w.addPair(name, scalarText(value))
	}
	if len(parts) == 0 {
		return errEmpty
	}
	for _, part := range parts {
		if err := checkMemberName(part.Name); err != nil {
			return err
		}
		inner := name + "[" + part.Name + "]"
		if err := w.checkNotReserved(inner); err != nil {
			return err
		}
		if err := w.addNested(inner, part.Value, depth+1); err != nil {
			return err
		}
	}
	return nil
}

// checkMemberName refuses a name that the API would read as more or fewer levels of nesting.
func checkMemberName(name string) error {
	if name == "" || strings.ContainsAny(name, "[]") || hasControl(name) {
		return errors.New("has a member whose name is empty, or contains a square bracket or a control character")
	}
	return nil
}

// checkNotReserved refuses a name that a caller has composed, if it belongs to another argument or to none that callers may set.
func (w *pairs) checkNotReserved(name string) error {
	folded := fold(name)
	if slices.Contains(w.plan.omitted, folded) || slices.Contains(w.plan.bracketed, folded) || w.plan.supplied.hasPair(name) {
		return reservedName(name)
	}
	return nil
}

func reservedName(name string) error {
	return fmt.Errorf("must not set %.64q: leave that member out", name)
}

func (w *pairs) addPair(name, text string) error {
	w.addName(name)
	w.out = appendEscaped(w.out, text)
	if len(w.out) > w.limit {
		return errors.New("has too many elements for a query or a form: send fewer in each call")
	}
	return nil
}

func (w *pairs) addName(name string) {
	if len(w.out) > 0 {
		w.out = append(w.out, '&')
	}
	w.out = appendEscaped(w.out, name)
	w.out = append(w.out, '=')
}
