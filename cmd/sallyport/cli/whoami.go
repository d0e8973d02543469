package cli

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/profile"
)

func (a *app) whoami() *cobra.Command {
	var found connection
	c := &cobra.Command{
		Use:   "whoami",
		Short: "Show the caller behind a gateway token and the servers it may use",
		Long: `Show the caller behind a gateway token and the servers it may use.

With a CI job's token for the admin API, or in GitHub Actions without a token, show the job's admin role and its claims.`,
		Args: noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			access, err := found.callerAccess(c)
			if client.HasAdminAudience(access.Token) || (errors.Is(err, errNoToken) && canRequestActionsToken()) {
				return a.showWorkloadAdmin(c, &found)
			}
			if err != nil {
				return err
			}
			caller, err := callerOf(c.Context(), access)
			if client.IsNotFound(err) {
				return fmt.Errorf("%s runs an older version that does not support whoami: upgrade the node", access.Origin)
			}
			if err != nil {
				return err
			}
			return a.print(c, caller, func(t *table) {
				t.row("agent", caller.Agent)
				t.row("user", caller.User)
				if caller.Workload != "" {
					t.row("workload", caller.Workload)
					t.row("claims", strings.Join(manifest.Claims(caller.Claims).List(), ", "))
				}
				t.row("groups", strings.Join(caller.Groups, ", "))
				t.row("expires", formatTime(caller.Expires))
				t.row("servers", strings.Join(caller.Upstreams, ", "))
				for _, account := range caller.Accounts {
					t.row("account", describeAccount(account))
				}
			})
		},
	}
	found.flags(c)
	return c
}

func (a *app) showWorkloadAdmin(c *cobra.Command, found *connection) error {
	ctx, cancel := context.WithTimeout(c.Context(), requestTimeout)
	defer cancel()
	node, done, err := found.adminClient(ctx)
	if err != nil {
		return err
	}
	defer done()
	self, err := node.Self(ctx)
	if err != nil {
		return err
	}
	return a.print(c, self, func(t *table) {
		t.row("workload", self.Workload)
		t.row("admin role", string(self.Role))
		for _, claim := range manifest.Claims(self.Claims).List() {
			t.row("claim", claim)
		}
	})
}

func describeAccount(a client.Account) string {
	switch {
	case a.Connected:
		return a.Upstream + " is connected"
	case a.URL == "":
		return a.Upstream + " is not connected"
	}
	return a.Upstream + " is not connected: open " + a.URL
}

// callerOf asks the node which agent and user the token in access belongs to.
func callerOf(ctx context.Context, access profile.Access) (client.Caller, error) {
	ctx, network, done := openNetwork(ctx, access)
	defer done()
	return client.New(access.Origin, access.Token, client.RetryUnsent(network)).WhoAmI(ctx, endpointPath(access.Address))
}

// endpointPath returns the path of address if it is an MCP endpoint, and otherwise "".
func endpointPath(address string) string {
	u, err := url.Parse(address)
	if err != nil || (u.Path != "/mcp" && !strings.HasPrefix(u.Path, "/mcp/")) {
		return ""
	}
	return strings.TrimSuffix(u.EscapedPath(), "/")
}
