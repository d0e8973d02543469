package cli

import (
	"bytes"
	"testing"

	"github.com/spf13/cobra"
)

// Tables show untrusted text, such as names chosen by agents and upstreams. Such text must not be able to control the
// terminal or add fake rows.
func TestTablesEscapeControlCharacters(t *testing.T) {
	for name, c := range map[string]struct {
		human func(*table)
		want  string
	}{
		"cells":  {func(t *table) { t.row("a\x1b[2K\r\n", "", "b\tc", "é\u202e\u00a0") }, `a\x1b[2K\r\n  -  b\tc  é\u202e` + "\u00a0\n"},
		"a line": {func(t *table) { t.line("removed a\nremoved b") }, `removed a\nremoved b` + "\n"},
		"text":   {func(t *table) { t.text("one\r\ntwo\x1b[2J\r\n") }, "one\ntwo" + `\x1b[2J` + "\n"},
	} {
		var out bytes.Buffer
		command := &cobra.Command{}
		command.SetOut(&out)
		if err := (&app{format: "table"}).print(command, nil, c.human); err != nil {
			t.Fatal(err)
		}
		if out.String() != c.want {
			t.Errorf("%s: %q, want %q", name, out.String(), c.want)
		}
	}
}
