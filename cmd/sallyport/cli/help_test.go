package cli

import (
	"bytes"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestHelpFitsTheTerminal(t *testing.T) {
	root := (&app{}).root()
	for _, c := range append([]*cobra.Command{root}, commands(root)...) {
		var out bytes.Buffer
		c.SetOut(&out)
		if err := c.Help(); err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(out.String()) {
			if line = strings.TrimSuffix(line, "\n"); len(line) > defaultHelpWidth || strings.TrimRight(line, " ") != line {
				t.Errorf("%s: %q has %d columns, or ends with a space", c.CommandPath(), line, len(line))
			}
		}
	}
}

func TestHelpListsEveryCommandOnceUnderItsGroupHeading(t *testing.T) {
	root := (&app{}).root()
	var out bytes.Buffer
	root.SetOut(&out)
	if err := root.Help(); err != nil {
		t.Fatal(err)
	}
	for _, c := range root.Commands() {
		_, section, _ := strings.Cut(out.String(), "\nCommands to "+c.GroupID+":")
		section, _, _ = strings.Cut(section, "\n\n")
		if line := "\n  " + c.Name() + " "; !c.Hidden && (!strings.Contains(section, line) || strings.Count(out.String(), line) != 1) {
			t.Errorf("the help does not list %s once, under a task: add the command with addTask", c.Name())
		}
	}
}

func TestHelpBeginsWithHowToStart(t *testing.T) {
	root := (&app{}).root()
	var out bytes.Buffer
	root.SetOut(&out)
	if err := root.Help(); err != nil {
		t.Fatal(err)
	}
	beginning := strings.Join(strings.Split(out.String(), "\n")[:8], "\n")
	for _, want := range []string{"sallyport demo", "sallyport node start --bootstrap"} {
		if !strings.Contains(beginning, want) {
			t.Errorf("the first lines of the help lack %q:\n%s", want, beginning)
		}
	}
}

func TestHelpTextIsWrappedAtTheGivenWidth(t *testing.T) {
	for name, c := range map[string]struct{ text, want string }{
		"a paragraph":    {"one two three four\nfive\n\nsix", "one two\nthree four\nfive\n\nsix"},
		"indented":       {"one:\n  a: 1\n  b: 2\ntwo", "one:\n  a: 1\n  b: 2\ntwo"},
		"a comment":      {"  a  # b c d", "  a  # b c\n     # d"},
		"a long word":    {"https://gateway.example a b", "https://gateway.example a b"},
		"just as wide":   {"one two 89", "one two 89"},
		"nothing at all": {"", ""},
	} {
		if got := wrapText(c.text, 10); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
