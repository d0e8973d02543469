package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

func (a *app) admit() *cobra.Command {
	return adminCommand(&cobra.Command{
		Use:   "admit agent|user|server|pod NAME | everything",
		Short: "Lift the block on an agent, a user, a server, a pod or everything",
		Long: `End a suspension or an emergency stop.

For a suspended agent, resume its calls with the same tokens. For a revoked agent, accept its OAuth clients (spec.clients) again:
its revoked tokens stay revoked. For a user, lift the suspension. For a server or everything, resume the calls that
"sallyport revoke" stopped. For a pod, let it join again after "sallyport node remove --compromised".`,
		Args: subjectArgs("agent", "user", "server", "pod"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		answer, err := node.Admit(ctx, wire.AdmissionRequest{Kind: apiWord(args[0]), ID: args[len(args)-1]})
		if err != nil {
			return err
		}
		return a.print(c, answer, func(t *table) {
			t.line("admitted " + answer.Describe())
			if effect := answer.Effect(); effect != "" {
				t.line(effect)
			}
		})
	})
}

// subjectArgs accepts either one of kinds followed by a name, or the single word "everything".
func subjectArgs(kinds ...string) cobra.PositionalArgs {
	list := strings.Join(kinds, ", ")
	return func(c *cobra.Command, given []string) error {
		if len(given) == 1 && given[0] == "everything" {
			return nil
		}
		if err := args(2, 2, "a kind ("+list+") and a name or id, or everything")(c, given); err != nil {
			return err
		}
		if !slices.Contains(kinds, commandWord(given[0])) {
			return usagef("unknown kind %q: give one of %s, or everything", given[0], list)
		}
		return nil
	}
}
