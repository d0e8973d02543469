package downstream

import (
	"reflect"
	"strings"
	"testing"
)

func FuzzEventID(f *testing.F) {
	for _, seed := range []string{"~", "tools1.abc", "~gap.X", "tools1.abc~~one~two", strings.Repeat("~x", 100)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		id := parseEventID(text)
		if len(id.elicitations) > maxElicitations {
			t.Errorf("%q has %d elicitations, want at most %d", text, len(id.elicitations), maxElicitations)
		}
		if again := parseEventID(id.String()); !reflect.DeepEqual(again, id) {
			t.Errorf("%q is read as %#v, and after writing it as %#v", text, id, again)
		}
	})
}
