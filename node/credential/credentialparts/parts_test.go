package credentialparts

import (
	"reflect"
	"slices"
	"testing"
)

func TestSecretsHasTheValuesOfEveryField(t *testing.T) {
	v := Values{
		Main: "Bearer main", Headers: map[string]string{"X-Key": "header"}, Query: "key=a%2Bb+c&bare&&bad=%zz",
		Path: map[string]string{"key": "path"},
	}
	fields := reflect.ValueOf(v)
	for i := range fields.NumField() {
		if fields.Field(i).IsZero() {
			t.Errorf("the field %s has no value here: add it to this test, and to Secrets", fields.Type().Field(i).Name)
		}
	}
	want := []string{"%zz", "Bearer main", "a+b c", "bare", "header", "path"}
	if got := slices.Sorted(v.Secrets()); !slices.Equal(got, want) {
		t.Errorf("got the secrets %q, want %q", got, want)
	}
}

func TestMaskedURLQueryValuesAreReplacedWithTheStoredOnes(t *testing.T) {
	for _, c := range []struct {
		shown, values, want string
		ok                  bool
	}{
		{"key=[hidden]", "key=k", "key=k", true},
		{"key=%5Bhidden%5D&mode=fast", "mode=slow&key=k%20k", "key=k%20k&mode=fast", true},
		{"key=[hidden]&key=[hidden]", "key=1&key=2", "key=1&key=2", true},
		{"[hidden]&mode=[hidden]", "mode=slow&a2V5cw==", "a2V5cw==&mode=slow", true},
		{"key=new", "", "key=new", true},
		{"", "key=k", "", true},
		{"key=[hidden]&key=[hidden]", "key=1", "", false},
		{"token=[hidden]", "key=k", "", false},
		{"[hidden]", "", "", false},
	} {
		if got, ok := FillIn(c.shown, c.values); got != c.want || ok != c.ok {
			t.Errorf("%q with the values of %q is %q, %v, want %q", c.shown, c.values, got, ok, c.want)
		}
	}
}
