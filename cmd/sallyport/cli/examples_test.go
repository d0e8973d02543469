package cli

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// commands returns all subcommands of c, recursively.
func commands(c *cobra.Command) []*cobra.Command {
	var list []*cobra.Command
	for _, sub := range c.Commands() {
		list = append(append(list, sub), commands(sub)...)
	}
	return list
}

// isGroup reports whether a command only groups subcommands. A command that also runs by itself, such as `sallyport host`, has
// arguments in its usage line.
func isGroup(c *cobra.Command) bool { return c.HasSubCommands() && c.Use == c.Name() }

func TestEveryCommandHasExamples(t *testing.T) {
	unused := examples()
	for _, c := range commands((&app{}).root()) {
		path := strings.Join(commandPath(c), " ")
		delete(unused, path)
		lines := commandLines(c.Example)
		if isGroup(c) {
			if len(lines) > 0 {
				t.Errorf("%s only groups commands, but has examples", path)
			}
			continue
		}
		if len(lines) == 0 || len(lines) > 4 {
			t.Errorf("%s has %d examples, not one to four", path, len(lines))
		}
		for _, line := range lines {
			if err := checkCommandLine(path, line); err != nil {
				t.Errorf("%s: the example %s is invalid: %v", path, line, err)
			}
		}
	}
	for path := range unused {
		t.Errorf("there are examples for %q, but no such command", path)
	}
}

// checkCommandLine checks that a line of shell invokes the subcommand named by path, such as "node start", with valid flags and arguments.
func checkCommandLine(path, line string) error {
	c, rest, err := (&app{}).root().Find(shellWords(line))
	if err != nil {
		return err
	}
	if got := strings.Join(commandPath(c), " "); got != path {
		return usagef("this is %q", got)
	}
	if c.Flags().Lookup("yes") != nil {
		// Without --yes, the command would fail here, because it has no terminal on which to ask for confirmation.
		rest = append(rest, "--yes")
	}
	if err := c.ParseFlags(rest); err != nil {
		return err
	}
	if err := c.ValidateArgs(c.Flags().Args()); err != nil || c.PreRunE == nil {
		return err
	}
	return c.PreRunE(c, c.Flags().Args())
}

// commandLines returns the lines of a shell script that run sallyport.
func commandLines(script string) []string {
	var lines []string
	for line := range strings.Lines(strings.ReplaceAll(script, "\\\n", "")) {
		if line = strings.TrimSpace(line); !strings.HasPrefix(line, "#") && strings.Contains(line, "sallyport ") {
			lines = append(lines, line)
		}
	}
	return lines
}

// shellWords returns the arguments that a shell would pass to sallyport for a line.
func shellWords(line string) []string {
	_, line, _ = strings.Cut(line, "sallyport ")
	var words []string
	var quote rune
	// began is true while the loop is inside a word, so that the next character extends that word instead of starting a new one.
	began := false
	for _, r := range line {
		switch {
		case r == quote:
			quote = 0
		case quote == 0 && strings.ContainsRune(`'"`, r):
			quote = r
		case quote == 0 && strings.ContainsRune("|<>)", r):
			return words
		case quote == 0 && r == ' ':
			began = false
			continue
		default:
			if !began {
				words = append(words, "")
			}
			words[len(words)-1] += string(r)
			began = true
		}
	}
	return words
}
