package cli

import (
	"cmp"
	"context"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/profile"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/signin"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/transport"
)

func (a *app) login() *cobra.Command {
	var device bool
	var team string
	c := &cobra.Command{
		Use:   "login [URL]",
		Short: "Sign in as an administrator with a browser, and store the token in the profile",
		Long: `Sign in as an administrator with a browser, and store the token in the profile. The token lasts 8 hours.

To confirm in the browser, you must have signed in at the identity provider in the last 10 minutes.`,
		Args: args(0, 1, "the URL of the gateway's admin API"),
		RunE: func(c *cobra.Command, given []string) error {
			token, err := logIn(c, cmp.Or(given...), team, device)
			if err != nil {
				return err
			}
			return a.print(c, token, func(t *table) {
				t.line(fmt.Sprintf("signed in as %s with the role %s until %s", token.User, roleOf(&token), formatTime(token.Expires)))
			})
		},
	}
	c.Flags().BoolVar(&device, "device", false, "show a code to enter in a browser on any machine")
	c.Flags().StringVar(&team, "team", "", "sign in for this team (default: your first team, unless you have an admin role)")
	return c
}

func logIn(c *cobra.Command, address, team string, device bool) (none wire.AdminToken, err error) {
	p, err := profile.Load()
	if err != nil {
		return none, err
	}
	access, err := p.Locate(address)
	if err != nil {
		return none, err
	}
	network := transport.NewClient(transport.ClientConfig{RootCAs: access.RootCAs})
	defer network.Close()
	ctx, cancel := context.WithTimeoutCause(c.Context(), signInTimeout,
		fmt.Errorf("the sign-in was not confirmed within %s: run the command again", signInTimeout))
	defer cancel()
	node := client.New(access.Origin, crypto.Secret{}, client.RetryUnsent(network))
	issued, err := signin.Admin(ctx, node, team, device, func(page, code string) {
		switch {
		case device:
			note(c, "open %s and enter the code %s", page, code)
		case signin.OpenBrowser(page):
			note(c, "sign in with the browser that opens, or at %s", page)
			note(c, "if the last page does not load, as over SSH, run the command again with --device")
		default:
			note(c, "use --device if this machine has no browser, or open %s", page)
		}
	})
	if client.IsNotFound(err) {
		return none, fmt.Errorf("%s has no sign-in for administrators: give the address of --admin-listen, or upgrade the node", access.Origin)
	}
	if err != nil {
		return none, fmt.Errorf("sign in at %s: %w", access.Origin, err)
	}
	access.Address, access.Token = access.Origin, crypto.SecretString(issued.Text)
	warnOfOverrides(c, "SALLYPORT_TOKEN")
	return issued.AdminToken, saveToken(c, &p, access, "", os.Getenv("SALLYPORT_CACERT"))
}

func (a *app) logout() *cobra.Command {
	var found connection
	c := &cobra.Command{Use: "logout", Short: "Revoke the admin token stored by login", Args: noArgs}
	return commandWithConnection(&found, c, withTimeout(func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		failure := node.Logout(ctx)
		if failure != nil && !isRefused(failure) {
			return failure // keep the token, which may still be valid, for another try
		}
		wasStored, err := forgetAdminToken(&found)
		if err != nil {
			return err
		}
		if failure != nil && !wasStored {
			return failure
		}
		note(c, "signed out")
		return nil
	}))
}

// forgetAdminToken removes the connection's token from the profile, and reports whether the profile had it.
func forgetAdminToken(found *connection) (wasStored bool, err error) {
	access, err := found.resolveOptional(crypto.AdminToken)
	if err != nil {
		return false, err
	}
	p, err := profile.Load()
	if err != nil {
		return false, err
	}
	return p.ForgetAdminToken(access.Origin, access.Token)
}
