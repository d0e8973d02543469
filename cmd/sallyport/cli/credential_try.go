package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

const trialPrice = "a provider that receives a spent token may raise a reuse alarm, and may end that user's other grants and sessions"

func (a *app) credentialTryOnce() *cobra.Command {
	var yes bool
	c := adminCommand(&cobra.Command{
		Use:   "try-once",
		Short: "After a restore or recovery, try each single-use refresh token once",
		Long: `After a restore or recovery, the gateway stops sending single-use refresh tokens that lost nodes may have spent. The
affected users must reconnect their accounts. With this command, an owner makes the gateway try each such token once, when its
access token expires. An account stays connected if its token was not spent.

Warning: ` + trialPrice + `.

The choice is audited, cannot be taken back, and lasts until the next restore or recovery. Without a terminal, the command needs --yes.`,
		Args: noArgs,
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		trials, err := node.TryRefreshTokens(ctx, true)
		if err != nil {
			return err
		}
		if !hasTriable(trials.Accounts) {
			return a.print(c, trials, func(t *table) { t.line("no refresh token is waiting for this choice") })
		}
		noteTriable(c, trials.Accounts)
		note(c, "%s", trialPrice)
		if !yes {
			if err := confirmPreview(c, "try each of these refresh tokens once"); err != nil {
				return err
			}
		}
		if trials, err = node.TryRefreshTokens(ctx, false); err != nil {
			return err
		}
		return a.print(c, trials, func(t *table) {
			t.line("each token will be tried once, when its access token has expired; `sallyport credential list` then shows the results")
		})
	})
	c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return c
}

func hasTriable(accounts []wire.AccountSurvival) bool {
	return slices.ContainsFunc(accounts, func(n wire.AccountSurvival) bool { return n.Triable > 0 })
}

func noteTriable(c *cobra.Command, accounts []wire.AccountSurvival) {
	for _, n := range accounts {
		holders := "accounts at " + n.Upstream
		if provider, ok := strings.CutPrefix(n.Upstream, "@"); ok {
			holders = "sign-ins at " + provider
		}
		if n.Triable > 0 {
			note(c, "%s with a refresh token to try: %d", holders, n.Triable)
		}
	}
}

// noteSurvival prints a line for each upstream.
func noteSurvival(c *cobra.Command, accounts []wire.AccountSurvival) {
	for _, n := range accounts {
		line := fmt.Sprintf("accounts at %s: %d continue, %d must reconnect", n.Upstream, n.Continue, n.Reconnect)
		if provider, ok := strings.CutPrefix(n.Upstream, "@"); ok {
			line = fmt.Sprintf("sign-ins at %s: %d continue, %d must sign in again", provider, n.Continue, n.Reconnect)
		}
		if n.SetAside > 0 {
			line += fmt.Sprintf(", %d are recoverable for seven days", n.SetAside)
		}
		note(c, "%s", line)
	}
}
