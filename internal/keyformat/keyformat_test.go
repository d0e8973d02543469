package keyformat

import (
	"slices"
	"strings"
	"testing"
)

func TestEachFormatIsFoundFromItsLeastLength(t *testing.T) {
	find := func(text string) (keys []string) {
		Find(text, func(from, to int) { keys = append(keys, text[from:to]) })
		return keys
	}
	for _, format := range keyFormats() {
		for prefix := range strings.FieldsSeq(format.prefixes) {
			key := prefix + strings.Repeat("7A3F09C1", format.shortest)[:format.shortest]
			for _, around := range []string{"§", "Use §.", "-§\n", "X=§ Y", "/a?q=b%3D§&c", "\x1b[1;32m§\x1b[0m", "鍵§です"} {
				text := strings.ReplaceAll(around, "§", key)
				if got := find(text); !slices.Equal(got, []string{key}) || !Contains(text) {
					t.Errorf("in %q, found %q, want the key of %s", text, got, format.issuer)
				}
			}
			if short := key[:len(key)-1]; find(short) != nil || Contains(short) {
				t.Errorf("%q is taken for a key of %s, but is too short", short, format.issuer)
			}
		}
	}
}
