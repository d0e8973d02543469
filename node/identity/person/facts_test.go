package person

import (
	"reflect"
	"testing"
)

// Policy decisions and tool lists are cached by a user's facts, such as groups and email address. If the cache key omitted a field, a
// change to that field would leave stale results in use.
func TestPolicyCacheKeyCoversEveryFieldThatDescribesAUser(t *testing.T) {
	newFacts := func() *Facts { return &Facts{Unknown: new(Unknown), Doubts: new(Doubts)} }
	values := map[reflect.Kind]reflect.Value{
		reflect.String: reflect.ValueOf("x"), reflect.Bool: reflect.ValueOf(true),
		reflect.Slice: reflect.ValueOf([]string{"x"}), reflect.Map: reflect.ValueOf(map[string]string{"x": "y"}),
	}
	plain, changed := newFacts(), newFacts()
	for _, part := range []reflect.Value{reflect.ValueOf(changed), reflect.ValueOf(changed.Unknown), reflect.ValueOf(changed.Doubts)} {
		for field, value := range part.Elem().Fields() {
			if value.Kind() == reflect.Pointer {
				continue
			}
			value.Set(values[value.Kind()])
			if string(changed.AppendCacheKey(nil)) == string(plain.AppendCacheKey(nil)) {
				t.Errorf("the cache key ignores %s.%s", part.Type(), field.Name)
			}
			if got, want := changed.HasSameReading(plain), part.Type() == reflect.TypeFor[*Doubts](); got != want {
				t.Errorf("with another %s.%s, HasSameReading = %t, want %t", part.Type(), field.Name, got, want)
			}
			value.SetZero()
		}
	}
	if got, want := changed.AppendCacheKey(nil), plain.AppendCacheKey(nil); string(got) != string(want) {
		t.Errorf("equal facts have the keys %s and %s", got, want)
	}
}
