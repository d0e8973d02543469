package cli

import (
	"strings"
	"testing"
)

func TestFirstLineSkipsLeadingWhitespaceAndTruncatesLongText(t *testing.T) {
	for text, want := range map[string]string{
		"":                       "",
		"\n one \ntwo":           "one ",
		strings.Repeat("ä", 101): strings.Repeat("ä", 100) + "...",
	} {
		if got := firstLine(text); got != want {
			t.Errorf("firstLine(%q) = %q, want %q", text, got, want)
		}
	}
}
