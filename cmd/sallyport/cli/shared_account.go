package cli

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// noteSharedAccount prints the link at which an administrator connects the shared account of an upstream that was just written, unless
// the account works.
func noteSharedAccount(ctx context.Context, c *cobra.Command, node *client.Client, name string) {
	stored, _, err := node.Get(ctx, manifest.KindUpstream, name)
	if err != nil {
		note(c, "note: cannot read whether the shared account of %s is connected: %s", name, err)
		return
	}
	account := stored.(*manifest.Upstream).Status.SharedAccount
	if account.Problem == "" {
		return
	}
	note(c, "%s. To connect it, sign in as an administrator at %s", account.Problem, account.ConnectURL)
	if strings.HasPrefix(account.ConnectURL, "/") {
		note(c, "note: that page needs the cluster's publicURL, and an identity provider that names you in its admins")
	}
}
