package cli

import (
	"strings"
	"testing"
)

const exampleDiff = "diff a b\n--- a\n+++ b\n@@ -1,3 +1,3 @@\n same\n---- old\n+\tnew\x1b[2J\ndiff c d\n--- c\n+++ d\n"

func TestStatusWordsAreColoured(t *testing.T) {
	states := func(t *table) {
		t.row("NAME", "STATE")
		t.row("active", "active")
		t.row("b", "revoked\x1b[2J")
		t.row("c", "revoked")
		t.row("d", "of its own")
	}
	for name, c := range map[string]struct {
		human func(*table)
		want  string
	}{
		"states": {states, "NAME    STATE\nactive  G<active>\nb       revoked\\x1b[2J\nc       R<revoked>\nd       of its own\n"},
		"a diff": {
			func(t *table) { t.diff(exampleDiff) },
			"diff a b\n--- a\n+++ b\n@@ -1,3 +1,3 @@\n same\nR<---- old>\nG<+\tnew\\x1b[2J>\ndiff c d\n--- c\n+++ d\n",
		},
	} {
		got := shown(t, screen{colour: true}, c.human)
		want := strings.NewReplacer("G<", "\x1b[32m", "R<", "\x1b[31m", ">\n", "\x1b[0m\n").Replace(c.want)
		if got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
}

func TestDiffIsPlainTextWhenColourIsOff(t *testing.T) {
	got := shown(t, screen{width: 10}, func(t *table) { t.diff(exampleDiff) })
	if want := shown(t, screen{}, func(t *table) { t.text(exampleDiff) }); got != want {
		t.Errorf("output = %q, want %q", got, want)
	}
}
