package credentialparts

import "testing"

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
