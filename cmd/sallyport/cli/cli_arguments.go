package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// unknownCommand returns the error for a word that is no command of a group, with the commands that may have been meant.
func unknownCommand(group *cobra.Command, word string) error {
	typed := strings.Join(append(commandPath(group), word), " ")
	if similar := group.SuggestionsFor(word); len(similar) > 0 {
		return usagef("there is no command %q: try %s", typed, strings.Join(similar, " or "))
	}
	if group.HasParent() {
		return usagef("there is no command %q: use one of %s", typed, strings.Join(names(group), ", "))
	}
	return usagef("there is no command %q", typed)
}

// reportCommandsFirst makes a group blame a mistyped command, and not the flags that the intended command has.
func reportCommandsFirst(group *cobra.Command) {
	group.SuggestionsMinimumDistance = 2
	group.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		if c == group && c.Flags().NArg() > 0 { // subcommands inherit this function
			return unknownCommand(c, c.Flags().Arg(0))
		}
		return usagef("%s", err)
	})
}

// acceptReferences lets the commands that take KIND NAME also take KIND/NAME, which is how the program prints resources.
func acceptReferences(root *cobra.Command) {
	for _, c := range root.Commands() {
		switch c.Name() {
		case "get", "describe", "create", "set", "delete", "history", "revoke", "suspend", "admit":
			c.Args = withSplitReference(c.Args)
			c.PreRunE = withSplitReference(c.PreRunE)
			c.RunE = withSplitReference(c.RunE)
		}
	}
}

func withSplitReference(step func(*cobra.Command, []string) error) func(*cobra.Command, []string) error {
	if step == nil {
		return nil
	}
	return func(c *cobra.Command, given []string) error {
		if len(given) > 0 {
			if kind, name, _ := strings.Cut(given[0], "/"); name != "" {
				given = slices.Concat([]string{kind, name}, given[1:])
			}
		}
		return step(c, given)
	}
}
