package redaction

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// The reference implementation is a naive search, which tries each value at each position.
func TestSearchForCopiesOfRedactedValuesMatchesANaiveSearch(t *testing.T) {
	some := func(least, most int) *rapid.Generator[string] {
		return rapid.StringOfN(rapid.SampledFrom([]rune("aab1 ä")), least, most, -1)
	}
	rapid.Check(t, func(t *rapid.T) {
		k := known{}
		for _, value := range rapid.SliceOfN(some(rapid.IntRange(1, 7).Draw(t, "shortest"), 20), 1, 12).Draw(t, "values") {
			k[value] = claim{field: &field{rule: &rule{}}}
		}
		var text string
		for _, value := range slices.Sorted(maps.Keys(k)) {
			text += some(0, 20).Draw(t, "between") + value[rapid.IntRange(0, 1).Draw(t, "cut"):]
		}
		var got []string
		newAutomaton(k).find(text, func(from, to int, by *rule) {
			if by != k[text[from:to]].field.rule {
				t.Fatalf("%q was attributed to another value's rule", text[from:to])
			}
			got = append(got, text[:from]+"|"+text[from:to])
		})
		var want []string
		for at := 0; at < len(text); {
			longest := ""
			for value := range k {
				stands := len(value) >= minEmbeddedBytes || (!insideRun(text, at) && !insideRun(text, at+len(value)))
				if stands && len(value) > len(longest) && strings.HasPrefix(text[at:], value) {
					longest = value
				}
			}
			if longest != "" {
				want = append(want, text[:at]+"|"+longest)
			}
			at += max(1, len(longest))
		}
		if !slices.Equal(got, want) {
			t.Fatalf("found %q, want %q", got, want)
		}
	})
}
