package textfile

import "testing"

func TestInvisibleCharactersAreEscapedForDisplay(t *testing.T) {
	for text, want := range map[string]string{
		"Zoë 日本\tא\r\n":        "Zoë 日本\tא\r\n",
		"pay \u202e001":        "pay [U+202E]001",
		"a\u200bb\u2066":       "a[U+200B]b[U+2066]",
		"\U000e0041\ufe0f":     "[U+E0041][U+FE0F]",
		"a\u00a0b\u2028\u3164": "a[U+00A0]b[U+2028][U+3164]",
		"\x1b[2J\u2800\u0085":  "[U+001B][2J[U+2800][U+0085]",
	} {
		if got := Visible(text); got != want {
			t.Errorf("Visible(%+q) = %+q, want %+q", text, got, want)
		}
	}
}
