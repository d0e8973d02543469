package conceal

import (
	"regexp"
	"slices"
	"testing"
)

func FuzzShortcutForPlainTokensLosesNoPart(f *testing.F) {
	for _, value := range []string{"Bearer " + newToken(), "a+b/c==", "a=b", "a=", "==", "a:b", "a%2Fb", "'a'", "a\u0161b", "a;b,c&d\te"} {
		f.Add(value)
	}
	fields := regexp.MustCompile(`[^\s,;&]+`)
	f.Fuzz(func(t *testing.T, value string) {
		got := partsOf(value)
		for _, field := range fields.FindAllString(value, -1) {
			for _, want := range partsOfField(field) {
				if want != "" && !slices.Contains(got, want) {
					t.Errorf("the parts of %q are %q, want %q among them", value, got, want)
				}
			}
		}
	})
}
