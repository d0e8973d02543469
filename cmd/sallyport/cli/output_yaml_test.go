package cli

import (
	"bytes"
	"encoding/json"
	"reflect"
	"testing"
	"unicode"

	"github.com/goccy/go-yaml"
	"pgregory.net/rapid"
)

func TestJSONAndYAMLOutputRoundTripsAndEscapesControlCharacters(t *testing.T) {
	read := map[string]func([]byte, any) error{
		"json": json.Unmarshal,
		"yaml": func(text []byte, v any) error { return yaml.Unmarshal(text, v) },
	}
	rapid.Check(t, func(t *rapid.T) {
		var value any = rapid.MapOfN(text(), anything(3), 1, 4).Draw(t, "result")
		for format, unmarshal := range read {
			var out bytes.Buffer
			if err := (&app{format: format}).printData(&out, value); err != nil {
				t.Fatalf("print as %s: %v", format, err)
			}
			for _, r := range out.String() {
				if !unicode.IsGraphic(r) && r != '\n' && r != '\t' {
					t.Fatalf("the %s output contains %U unescaped:\n%s", format, r, out.String())
				}
			}
			var again any
			if err := unmarshal(out.Bytes(), &again); err != nil || !reflect.DeepEqual(again, value) {
				t.Fatalf("the %s output reads back as %#v (err %v), want %#v:\n%s", format, again, err, value, out.String())
			}
		}
	})
}

// The function anything returns a generator of random JSON values that are nested at most depth levels deep.
func anything(depth int) *rapid.Generator[any] {
	if depth == 0 {
		return rapid.OneOf(text().AsAny(), rapid.Bool().AsAny(), rapid.Just[any](nil))
	}
	inner := anything(depth - 1)
	return rapid.OneOf(inner, rapid.SliceOfN(inner, 0, 4).AsAny(), rapid.MapOfN(text(), inner, 0, 4).AsAny())
}

// text generates strings with many characters that are special in YAML or in terminals.
func text() *rapid.Generator[string] {
	return rapid.OneOf(
		rapid.String(),
		rapid.StringOf(rapid.SampledFrom([]rune("ab1: -#\n\t'\"\\{[|>&*!%@`,?~.é😀"+
			"\r\x00\x1b\x7f\u0085\u009b\u00a0\u061c\u200e\u2028\u202e\u2066\ufeff\U000e0001"))),
		rapid.SampledFrom([]string{
			"null", "~", "Yes", "off", "y", "1", "0x1f", "1e3", "1_0", "12:30", ".inf", "2026-01-02", "30s", "1m30s", "---",
			"...", "<<", "=", "https://a:1/b",
		}),
	)
}
