package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
)

// Help is wrapped to the terminal's width, up to a limit that keeps it readable.
const (
	defaultHelpWidth = 80
	maxHelpWidth     = 100
)

// addTask adds commands that the help lists together, under the task that they serve.
func addTask(root *cobra.Command, task string, commands ...*cobra.Command) *cobra.Group {
	group := &cobra.Group{ID: task, Title: "Commands to " + task + ":"}
	root.AddGroup(group)
	for _, c := range commands {
		c.GroupID = group.ID
	}
	root.AddCommand(commands...)
	return group
}

func printHelp(c *cobra.Command, _ []string) {
	out := c.OutOrStdout()
	width := min(cmp.Or(screenOf(out).width, defaultHelpWidth), maxHelpWidth)
	fmt.Fprintf(out, "%s\n\n", wrapText(cmp.Or(c.Long, c.Short), width))
	writeUsage(out, c, width)
}

// writeUsage writes cobra's usage layout, wrapped to width.
func writeUsage(out io.Writer, c *cobra.Command, width int) {
	fmt.Fprintln(out, "Usage:")
	if c.Runnable() {
		fmt.Fprintln(out, wrapLine("  "+c.UseLine(), width, len("    ")))
	}
	if c.HasAvailableSubCommands() {
		fmt.Fprintf(out, "  %s [command]\n", c.CommandPath())
	}
	if c.HasExample() {
		fmt.Fprintf(out, "\nExamples:\n%s\n", c.Example)
	}
	for _, group := range c.Groups() {
		writeCommands(out, c, *group, width)
	}
	writeCommands(out, c, cobra.Group{Title: "Available Commands:"}, width)
	if c.HasAvailableLocalFlags() {
		fmt.Fprintf(out, "\nFlags:\n%s", c.LocalFlags().FlagUsagesWrapped(width))
	}
	if c.HasAvailableInheritedFlags() {
		fmt.Fprintf(out, "\nGlobal Flags:\n%s", c.InheritedFlags().FlagUsagesWrapped(width))
	}
	if c.HasAvailableSubCommands() {
		more := fmt.Sprintf("Use \"%s [command] --help\" for more information about a command.", c.CommandPath())
		fmt.Fprintf(out, "\n%s\n", wrapLine(more, width, 0))
	}
}

// writeCommands lists the subcommands in a group, if there are any. The group without an id has those that belong to no other.
func writeCommands(out io.Writer, c *cobra.Command, group cobra.Group, width int) {
	var lines []string
	for _, sub := range c.Commands() {
		if sub.GroupID == group.ID && (sub.IsAvailableCommand() || sub.Name() == "help") {
			name := fmt.Sprintf("  %-*s ", sub.NamePadding(), sub.Name())
			lines = append(lines, wrapLine(name+sub.Short, width, len(name)))
		}
	}
	if len(lines) > 0 {
		fmt.Fprintf(out, "\n%s\n%s\n", group.Title, strings.Join(lines, "\n"))
	}
}

// wrapText rewraps paragraphs. Indented lines, such as sample files, are not joined, and their trailing comments wrap as comments.
func wrapText(text string, width int) string {
	var lines []string
	flows := false // whether the previous line is paragraph text that this line may be joined to
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, " \n")
		plain := line != "" && line[0] != ' '
		if flows && plain {
			lines[len(lines)-1] += " " + line
		} else {
			lines = append(lines, line)
		}
		flows = plain
	}
	for i, line := range lines {
		hang := 0
		if comment := strings.LastIndex(line, "  # "); comment > 0 && line[0] == ' ' {
			hang = comment + len("  ")
		}
		lines[i] = wrapLine(line, width, hang)
	}
	return strings.Join(lines, "\n")
}

// wrapLine breaks a line at spaces and indents the continuations to column hang. If a # comment starts there, they continue it.
func wrapLine(line string, width, hang int) string {
	lead := strings.Repeat(" ", hang)
	if strings.HasPrefix(line[min(hang, len(line)):], "# ") {
		lead += "# "
	}
	var out strings.Builder
	for len(line) > width {
		end := strings.LastIndex(line[:width+1], " ")
		if end <= len(lead) { // a single word exceeds the width
			break
		}
		out.WriteString(strings.TrimRight(line[:end], " ") + "\n")
		line = lead + line[end+1:]
	}
	return out.String() + line
}
