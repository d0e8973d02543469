package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/sallyport-gateway/sallyport/api/client"
)

// adminFunc is the body of a command that calls the admin API.
type adminFunc func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error

// adminCommand sets up c to run do with an admin API client, under the request timeout.
func adminCommand(c *cobra.Command, do adminFunc) *cobra.Command {
	return commandWithConnection(&connection{}, c, withTimeout(do))
}

// nodeCommand sets up c to run do with an admin API client that reaches one specific node, not just any node of the cluster.
func nodeCommand(c *cobra.Command, do adminFunc) *cobra.Command {
	return commandWithConnection(&connection{exactNode: true}, c, withTimeout(do))
}

func withTimeout(do adminFunc) adminFunc {
	return func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		return do(ctx, c, node, args)
	}
}

// streamingCommand sets up c to run do with an admin API client and without a timeout.
func streamingCommand(c *cobra.Command, do adminFunc) *cobra.Command {
	return commandWithConnection(&connection{}, c, do)
}

func commandWithConnection(found *connection, c *cobra.Command, do adminFunc) *cobra.Command {
	found.flags(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		node, done, err := found.adminClient(c.Context())
		if err != nil {
			return err
		}
		defer done()
		return do(c.Context(), c, node.ByHand(), args) // the commands that send files opt out
	}
	return c
}

// terminal returns the command's stdin if it is a terminal.
func terminal(c *cobra.Command) (*os.File, bool) {
	in, ok := c.InOrStdin().(*os.File)
	return in, ok && term.IsTerminal(int(in.Fd()))
}

// confirm asks for confirmation at the terminal, and returns an error unless the user types "yes".
func confirm(c *cobra.Command, what string) error {
	in, _ := terminal(c)
	fmt.Fprintf(c.ErrOrStderr(), "Type yes to %s: ", what)
	answer := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(in).ReadString('\n') // a read error counts as "no"
		answer <- strings.TrimSpace(line)
	}()
	select {
	case said := <-answer:
		if said != "yes" {
			return errors.New("not confirmed; nothing was changed")
		}
		return nil
	case <-c.Context().Done():
		return c.Context().Err()
	}
}

// confirmPreview is confirm for a command that has shown its effects, and may have no terminal.
func confirmPreview(c *cobra.Command, what string) error {
	if _, canAsk := terminal(c); !canAsk {
		return usagef("this was a preview, and nothing was changed: give --yes to %s", what)
	}
	return confirm(c, what)
}
