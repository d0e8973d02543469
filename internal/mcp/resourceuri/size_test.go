package resourceuri

import (
	"strings"
	"testing"
)

func TestOversizedURIIsRefusedWithoutNormalizing(t *testing.T) {
	sent := "file:///" + strings.Repeat("a/", 10*maxParts)
	if Parse(sent).IsAllowed(func(string) Verdict { return Allowed }) {
		t.Error("an oversized URI is allowed, although its normal form is not known")
	}
	if n := testing.AllocsPerRun(1, func() { Parse(sent) }); n > 10 {
		t.Errorf("parsing allocates %.0f times, want at most 10", n)
	}
}
