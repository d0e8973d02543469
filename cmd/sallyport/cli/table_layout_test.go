package cli

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"text/tabwriter"
)

// shown renders a table for the screen s and returns the text. The callback adds the table's rows.
func shown(t *testing.T, s screen, human func(*table)) string {
	t.Helper()
	var out bytes.Buffer
	table := newTable(&out, s)
	human(table)
	if err := table.end(); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestTablesFitTheScreen(t *testing.T) {
	people := func(t *table) {
		t.row("NAME", "USER", "STATE", "SAYS", "SEEN")
		t.row("a-name-that-stays", "corp#248289761001", "uncertain", "日本語のとても長い説明", "2026-12-23 08:22:22")
		t.row("b", "", "active", "é́ short", "never")
	}
	for name, c := range map[string]struct {
		width int
		human func(*table)
		want  string
	}{
		"wide enough": {98, people, `
NAME               USER               STATE      SAYS                    SEEN
a-name-that-stays  corp#248289761001  uncertain  日本語のとても長い説明  2026-12-23 08:22:22
b                  -                  active     é́ short                 never
`},
		"the widest give way": {80, people, `
NAME               USER               STATE      SAYS             SEEN
a-name-that-stays  corp#248289761001  uncertain  日本語のとても…  2026-12-23 08…
b                  -                  active     é́ short          never
`},
		"no room to read anything": {60, people, `
NAME               USER               STATE      SAYS      …
a-name-that-stays  corp#248289761001  uncertain  日本語…   …
b                  -                  active     é́ short   …
`},
		"ids without a heading": {42, func(t *table) {
			t.row("08:22:22", "node-5ye5geau", "somebody whose name is long", "allowed")
		}, `
08:22:22  node-5ye5geau  somebod…  allowed
`},
		"a name and its value": {12, func(t *table) {
			t.row("problem", "the disk is nearly full")
		}, `
problem  the disk is nearly full
`},
		"lines between": {20, func(t *table) {
			t.row("NAME", "LABELS")
			t.row("a", "team=finance,region=eu")
			t.line("a line that is wider than the screen")
			t.text("and\ta text that is, too\n")
			t.row("another", "one", "-")
		}, `
NAME  LABELS
a     team=finance,…
a line that is wider than the screen
and  a text that is, too
another  one  -
`},
	} {
		got := shown(t, screen{width: c.width}, c.human)
		if got != c.want[1:] {
			t.Errorf("%s:\n%s\nwant:\n%s", name, got, c.want[1:])
		}
	}
}

func TestPipedTablesAreNotShortened(t *testing.T) {
	rows := [][]string{{"NAME", "STATE", "SAYS"}, {"a", "active", strings.Repeat("long ", 100)}, {"日本語", "-", "x"}}
	var want bytes.Buffer
	aligned := tabwriter.NewWriter(&want, 0, 0, 2, ' ', 0)
	for _, cells := range rows {
		_, _ = io.WriteString(aligned, strings.Join(cells, "\t")+"\n")
	}
	_ = aligned.Flush()
	got := shown(t, screen{}, func(t *table) {
		for _, cells := range rows {
			t.row(cells...)
		}
	})
	if got != want.String() {
		t.Errorf("got:\n%s\nwant:\n%s", got, want.String())
	}
}
