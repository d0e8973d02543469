package manifest

import (
	"bytes"
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
)

// checkSizes reports the lists and maps in a JSON document that exceed the limits in the struct tags of t. It runs before the document is
// unmarshalled and only counts tokens, so an oversized list is never allocated or validated. It also reports a 0 in a field with the
// minimum 1, which unmarshalling could not tell from an absent field. Unmarshalling reports all other errors.
func checkSizes(document jsontext.Value, t reflect.Type) Problems {
	s := sizeCheck{in: jsontext.NewDecoder(bytes.NewBuffer(document), jsontext.AllowDuplicateNames(true))}
	s.value(t, "")
	return s.problems
}

const zeroCap = "is 0: remove the field for no limit, or stop calls with a forbid policy or `sallyport revoke`"

type sizeCheck struct {
	in       *jsontext.Decoder
	problems Problems
}

// value consumes the next value, which belongs to a field with type t and the given tag. It returns false on a syntax error.
func (s *sizeCheck) value(t reflect.Type, tag reflect.StructTag) bool {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch kind := s.in.PeekKind(); {
	case kind == '[' && t.Kind() == reflect.Slice:
		return s.collection(t, tag, "maxItems", "has %d items")
	case kind == '{' && t.Kind() == reflect.Map:
		return s.collection(t, tag, "maxProperties", "has %d entries")
	case kind == '{' && t.Kind() == reflect.Struct:
		return s.fields(t)
	case (kind == '0' || kind == '"') && tag.Get("minimum") == "1":
		number, err := s.in.ReadToken()
		if err == nil && number.String() == "0" {
			s.problems.add(string(s.in.StackPointer()), "%s", zeroCap)
		}
		return err == nil
	}
	return s.in.SkipValue() == nil
}

func (s *sizeCheck) collection(t reflect.Type, tag reflect.StructTag, key, format string) bool {
	limit, _ := strconv.Atoi(tag.Get(key))
	ok := s.skipToken()
	n := 0
	inner := elementTag(tag)
	for ; ok && s.in.PeekKind() != ']' && s.in.PeekKind() != '}'; n++ {
		switch {
		case t.Kind() == reflect.Map && !s.skipToken(): // skip the map entry's key
			return false
		case n < limit:
			ok = s.value(t.Elem(), inner)
		default:
			ok = s.in.SkipValue() == nil
		}
	}
	if !ok || !s.skipToken() {
		return false
	}
	if problem := exceeds(tag, key, n, format); problem != "" {
		s.problems.add(string(s.in.StackPointer()), "%s", problem)
	}
	return true
}

func (s *sizeCheck) fields(t reflect.Type) bool {
	ok := s.skipToken()
	for ok && s.in.PeekKind() != '}' {
		name, err := s.in.ReadToken()
		if err != nil {
			return false
		}
		field, known := fieldNamed(t, name.String())
		if known {
			ok = s.value(field.Type, field.Tag)
		} else {
			ok = s.in.SkipValue() == nil
		}
	}
	return ok && s.skipToken()
}

func (s *sizeCheck) skipToken() bool {
	_, err := s.in.ReadToken()
	return err == nil
}

// fieldNamed finds the field of a struct, or of a struct embedded in it, by its JSON name.
func fieldNamed(t reflect.Type, name string) (reflect.StructField, bool) {
	for field := range t.Fields() {
		if field.Anonymous {
			if inner, ok := fieldNamed(field.Type, name); ok {
				return inner, true
			}
		} else if tagged, _, _ := strings.Cut(field.Tag.Get("json"), ","); tagged == name {
			return field, true
		}
	}
	return reflect.StructField{}, false
}

// elementTag returns the tag for the values of a map of lists. The map's own tag holds their limit as maxItemsEach.
func elementTag(tag reflect.StructTag) reflect.StructTag {
	if limit, ok := tag.Lookup("maxItemsEach"); ok {
		return reflect.StructTag(fmt.Sprintf("maxItems:%q", limit))
	}
	return ""
}
