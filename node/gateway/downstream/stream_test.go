package downstream

import (
	"strings"
	"testing"
)

func FuzzEventID(f *testing.F) {
	for _, seed := range []string{"~", "tools1.abc", "~one", "tools1.abc~one~two", strings.Repeat("~x", 100)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, id string) {
		handlerID, elicitations := splitEventID(id)
		if len(elicitations) > maxElicitations {
			t.Errorf("%q has %d elicitations, want at most %d", id, len(elicitations), maxElicitations)
		}
		if got := joinEventID(handlerID, elicitations); id != "" && got != id {
			t.Errorf("the parts of %q are joined to %q", id, got)
		}
	})
}
