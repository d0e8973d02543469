package manifest

import (
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"testing"
)

// listField describes a list or map field of a resource. before and after are the JSON text around the field's value in a minimal document.
type listField struct {
	path, before, after string
	t                   reflect.Type
	limit               int
}

// listFields finds all lists and maps in a value of type t, so that new fields are tested without being named.
func listFields(t reflect.Type, tag reflect.StructTag, path, before, after string) (found []listField) {
	switch t.Kind() {
	case reflect.Pointer:
		return listFields(t.Elem(), tag, path, before, after)
	case reflect.Slice:
		limit, _ := strconv.Atoi(tag.Get("maxItems"))
		return append(listFields(t.Elem(), "", path+".0", before+"[", "]"+after), listField{path, before, after, t, limit})
	case reflect.Map:
		limit, _ := strconv.Atoi(tag.Get("maxProperties"))
		return append(listFields(t.Elem(), elementTag(tag), path+".k", before+`{"k":`, "}"+after), listField{path, before, after, t, limit})
	case reflect.Struct:
		for _, field := range reflect.VisibleFields(t) {
			if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "" {
				found = append(found, listFields(field.Type, field.Tag, path+"."+name, before+`{"`+name+`":`, "}"+after)...)
			}
		}
	}
	return found
}

func (f listField) document(k Kind, n int) []byte {
	elements := make([]string, n)
	for i := range elements {
		byKind := map[reflect.Kind]string{reflect.String: fmt.Sprintf(`"x%d"`, i), reflect.Slice: "[]", reflect.Struct: "{}"}
		elements[i] = byKind[f.t.Elem().Kind()]
		if f.t.Kind() == reflect.Map {
			elements[i] = fmt.Sprintf(`"x%d":%s`, i, elements[i])
		}
	}
	format := map[reflect.Kind]string{reflect.Slice: "[%s]", reflect.Map: "{%s}"}[f.t.Kind()]
	collection := fmt.Sprintf(format, strings.Join(elements, ","))
	return fmt.Appendf(nil, `{"apiVersion":%q,"kind":%q,%s%s%s`, APIVersion, k, f.before[1:], collection, f.after)
}

func allocationsToCheck(document []byte) float64 {
	return testing.AllocsPerRun(1, func() {
		if r, err := Decode(document); err == nil {
			r.Validate()
		}
	})
}

func TestEveryListFieldHasASizeLimitAndLinearValidationCost(t *testing.T) {
	for _, k := range Kinds() {
		r, _ := New(k)
		for _, f := range listFields(reflect.TypeOf(r), "", "", "", "") {
			t.Run(string(k)+f.path, func(t *testing.T) {
				if f.limit == 0 {
					t.Fatal("the field has no limit: give it the tag maxItems, maxProperties or maxItemsEach")
				}
				if _, err := Decode(f.document(k, f.limit)); err != nil {
					t.Errorf("%d elements are refused, although that is the limit: %v", f.limit, err)
				}
				want := fmt.Sprintf("%s: has %d ", f.path[1:], f.limit+1)
				if _, err := Decode(f.document(k, f.limit+1)); err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("decoding one element too many: got %v, want %q", err, want)
				}
				// Ten times as many list elements may take 12 times the allocations within the size limit. Beyond the limit they may take only twice as
				// many, because an oversized list must be refused early.
				for n, factor := range map[int]float64{f.limit / 10: 12, f.limit + 1: 2} {
					if one, ten := allocationsToCheck(f.document(k, n)), allocationsToCheck(f.document(k, 10*n)); ten > factor*one {
						t.Errorf("%d elements take %v allocations and %d take %v, want at most %v times as many", n, one, 10*n, ten, factor)
					}
				}
			})
		}
	}
}

func FuzzCheckSizes(f *testing.F) {
	f.Add([]byte(`{"spec":{"methods":{"a":["b"]},"networks":[[],{}]}}`))
	f.Fuzz(func(t *testing.T, document []byte) {
		if problems := checkSizes(document, reflect.TypeFor[Cluster]()); len(problems) > 0 && strings.Count(string(document), ",") < 16 {
			t.Errorf("%s is too short to exceed a limit, but got %v", document, problems)
		}
	})
}
