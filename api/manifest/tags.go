package manifest

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// checkTags enforces the limits in v's struct tags, which the OpenAPI description and the manual also publish: maxItems, maxProperties,
// maxLength (in bytes), maximum and enum. The optional "advice" tag is appended to the error as the remedy.
func checkTags(at string, v reflect.Value, p *Problems) {
	switch v.Kind() {
	case reflect.Pointer:
		checkTags(at, v.Elem(), p)
	case reflect.Slice:
		for i := range v.Len() {
			checkTags(fmt.Sprint(at, "/", i), v.Index(i), p)
		}
	case reflect.Map:
		keys := v.MapKeys()
		slices.SortFunc(keys, func(a, b reflect.Value) int { return strings.Compare(a.String(), b.String()) })
		for _, key := range keys {
			checkTags(at+"/"+key.String(), v.MapIndex(key), p)
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			if name == "" {
				continue
			}
			if problem := violation(field.Tag, value); problem != "" {
				p.add(at+"/"+name, "%s", problem)
			}
			checkTags(at+"/"+name, value, p)
		}
	}
}

// violation describes the limit in tag that v exceeds, or returns "" if there is none.
func violation(tag reflect.StructTag, v reflect.Value) string {
	switch v.Kind() {
	case reflect.Slice:
		return exceeds(tag, "maxItems", v.Len(), "has %d items")
	case reflect.Map:
		return exceeds(tag, "maxProperties", v.Len(), "has %d entries")
	case reflect.Uint32:
		return exceeds(tag, "maximum", int(v.Uint()), "is %d")
	case reflect.String:
		if values := Enum(v.Type(), tag); values != nil && v.Len() > 0 && !slices.Contains(values, v.String()) {
			return fmt.Sprintf("%q does not exist: use %s", v.String(), oneOf(values))
		}
		return exceeds(tag, "maxLength", v.Len(), "has %d bytes")
	}
	return ""
}

// AnyKind in the tag "enum" stands for all kinds.
const AnyKind = "KIND"

// Enum returns the values that a field may have, or nil if it may have any. The grants and the kinds come from their tables.
func Enum(t reflect.Type, tag reflect.StructTag) []string {
	if t == reflect.TypeFor[raftfsm.Grant]() {
		return grantsWith("grant")
	}
	if values, ok := tag.Lookup("enum"); ok && values == AnyKind {
		return KindNames()
	} else if ok {
		return strings.Split(values, ",")
	}
	return nil
}

func exceeds(tag reflect.StructTag, key string, n int, format string) string {
	limit, err := strconv.Atoi(tag.Get(key))
	if err != nil || n <= limit {
		return ""
	}
	problem := fmt.Sprintf(format+", more than %d", n, limit)
	if advice := tag.Get("advice"); advice != "" {
		problem += ": " + advice
	}
	return problem
}

// oneOf lists alternatives as "a, b or c".
func oneOf[S ~string](values []S) string {
	list := string(values[0])
	for i, value := range values[1:] {
		separator := ", "
		if i == len(values)-2 {
			separator = " or "
		}
		list += separator + string(value)
	}
	return list
}
