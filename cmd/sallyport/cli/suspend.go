package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

func (a *app) suspend() *cobra.Command {
	request := wire.RevocationRequest{Kind: "user", Suspend: true}
	c := adminCommand(&cobra.Command{
		Use:   "suspend user USER",
		Short: "Block a user until further notice, and keep their connected accounts",
		Long: `End a user's tokens, sessions and open streams, and refuse their sign-ins until "sallyport admit user". The identity
provider cannot lift a suspension. Name the user by id (IDP#SUB), email address or login.

The user's connected accounts are kept for seven days. They work again if the user is admitted and signs in by then,
and are destroyed otherwise. To destroy them now, also run "sallyport revoke user".`,
		Args: cobra.MatchAll(args(2, 2, "the word user and a user"+userForms), func(_ *cobra.Command, given []string) error {
			if given[0] != request.Kind {
				return usagef("unknown kind %q: only a user can be suspended, so use `sallyport revoke` for other kinds", given[0])
			}
			return nil
		}),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		request.ID = args[1]
		return a.submitRevocation(ctx, c, node, request)
	})
	revocationFlags(c, &request.Reason, &request.Wait)
	exactUserFlag(c, &request.Exact)
	return c
}
