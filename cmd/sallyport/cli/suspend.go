package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

func (a *app) suspend() *cobra.Command {
	request := wire.RevocationRequest{Suspend: true}
	c := adminCommand(&cobra.Command{
		Use:   "suspend agent|user NAME",
		Short: "Pause an agent, or block a user, until further notice",
		Long: `For an agent, refuse its calls on every node and end those that are running, until "sallyport admit agent". Its tokens stay
valid and can be refreshed, so nobody is signed out. The agent "interactive" stands for people's own apps that no agent lists.
No edit, rollback, restore or deletion lifts the suspension. If a token may have leaked, use "sallyport revoke" instead.

For a user, end their tokens, sessions and open streams, and refuse their sign-ins until "sallyport admit user". The identity
provider cannot lift a suspension. Name the user by id (IDP#SUB), email address or login.

The user's connected accounts are kept for seven days. They work again if the user is admitted and signs in by then,
and are destroyed otherwise. To destroy them now, also run "sallyport revoke user".`,
		Args: cobra.MatchAll(args(2, 2, "the word agent and a name, or the word user and a user"+userForms), checkSuspendedKind),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		request.Kind = args[0]
		request.ID = args[1]
		return a.submitRevocation(ctx, c, node, request)
	})
	revocationFlags(c, &request.Reason, &request.Wait)
	exactUserFlag(c, &request.Exact)
	return c
}

func checkSuspendedKind(_ *cobra.Command, given []string) error {
	if given[0] != "agent" && given[0] != "user" {
		return usagef("unknown kind %q: only an agent or a user can be suspended, so use `sallyport revoke` for other kinds", given[0])
	}
	return nil
}
