package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

func (a *app) credential() *cobra.Command {
	return a.group(
		"credential", "List, set, refresh and revoke the credentials for servers", a.credentialList(), a.credentialRefresh(),
		a.credentialSet(), a.credentialDelete(), a.credentialTryOnce(),
	)
}

func (a *app) credentialList() *cobra.Command {
	var which client.CredentialQuery
	c := adminCommand(&cobra.Command{
		Use:   "list",
		Short: "List credentials and their states, without their secrets",
		Args:  noArgs,
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		credentials, err := node.Credentials(ctx, which)
		if err != nil {
			return err
		}
		noteUnknownUser(ctx, c, node, which.User, len(credentials))
		return a.print(c, map[string]any{"items": credentials}, func(t *table) { credentialTable(t, credentials) })
	})
	c.Flags().StringVar(&which.Upstream, "server", "", "only credentials for this server"+alsoUpstream)
	c.Flags().StringVar(&which.User, "user", "", "only credentials of this user"+userForms)
	return c
}

func credentialTable(t *table, list []*wire.Credential) {
	t.row("CREDENTIAL", "GRANT", "STATE", "GENERATION", "SCOPE", "EXPIRES", "NEXT ATTEMPT", "FAILURES", "PROBLEM", "NAME")
	for _, c := range list {
		t.row(
			c.ID, string(c.Grant), string(c.State), fmt.Sprint(c.Generation), c.Scope, expiry(c), nextAttempt(c), fmt.Sprint(c.Failures),
			credentialProblem(c), c.UserName,
		)
	}
}

func credentialProblem(c *wire.Credential) string {
	if c.Unrevoked == 0 {
		return c.Cause()
	}
	why := "the authorization server could not be reached"
	if c.WaitsFor != "" {
		why = c.WaitsFor + " could be revoked with them"
	}
	problem := fmt.Sprintf("%s; tokens not revoked at the authorization server yet: %d, because %s", c.Cause(), c.Unrevoked, why)
	return strings.TrimPrefix(problem, "; ")
}

// activeState is the state of a usable credential.
const activeState = "active"

func expiry(c *wire.Credential) string {
	switch {
	case c.Resting:
		return "resting"
	case !c.Expires.IsZero():
		return formatTime(c.Expires)
	case c.State == activeState:
		return "unknown"
	default:
		return ""
	}
}

func nextAttempt(c *wire.Credential) string {
	switch {
	case c.Attempt != nil && c.State == activeState:
		return fmt.Sprintf("running on %s since %s", c.Attempt.Node, formatTime(c.Attempt.Began))
	case !c.RefreshAt.IsZero():
		return formatTime(c.RefreshAt)
	default:
		return ""
	}
}

const credentialArg = "the id of a credential, such as accounting:user/corp#248289761001; credential list shows them"

func (a *app) credentialRefresh() *cobra.Command {
	return adminCommand(&cobra.Command{
		Use:   "refresh ID",
		Short: "Refresh a credential now and wait for the result",
		Long: `Refresh a credential now and wait up to 30 seconds for the result.

If a refresh is already running, the command waits for that one, so that no refresh token is sent twice.
The command works even while an outage has paused automatic refreshes.`,
		Args: args(1, 1, credentialArg),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		answer, err := node.RefreshCredential(ctx, args[0])
		if err != nil {
			return err
		}
		err = a.print(c, answer, func(t *table) {
			if answer.Outcome == wire.RefreshRenewed {
				t.line(fmt.Sprintf("refreshed %s: generation %d, expires %s", args[0], answer.Credential.Generation, expiry(answer.Credential)))
			}
		})
		if err != nil {
			return err
		}
		return notRefreshed(args[0], answer)
	})
}

// notRefreshed returns an error that explains why a refresh produced no new token, or nil if it did.
func notRefreshed(id string, answer wire.RefreshAnswer) error {
	if answer.Outcome == wire.RefreshRenewed {
		return nil
	}
	why := ""
	if answer.Credential.Problem != "" {
		why = ": " + answer.Credential.Problem
	}
	switch answer.Outcome {
	case wire.RefreshLost:
		return fmt.Errorf("%s was not refreshed and is %s now%s; %s", id, answer.Credential.State, why, answer.Advice)
	case wire.RefreshPending:
		return fmt.Errorf("%s is not refreshed yet; %s", id, answer.Advice)
	default:
		return fmt.Errorf("%s was not refreshed%s; %s", id, why, answer.Advice)
	}
}

func (a *app) credentialDelete() *cobra.Command {
	r := wire.RevocationRequest{Kind: "credential"}
	c := adminCommand(&cobra.Command{
		Use:   "delete ID",
		Short: "Revoke a credential, here and at its authorization server",
		Long: `Revoke a credential, like "revoke credential ID". All nodes stop using it, and it is revoked at its authorization
server. A user can reconnect a revoked account. To replace any other credential, apply its server again.

Many authorization servers revoke all of a user's tokens together. If the user has other accounts at that authorization server,
the gateway therefore postpones its revocation request, unless you pass --now.`,
		Args: args(1, 1, credentialArg),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		r.ID = args[0]
		return a.submitRevocation(ctx, c, node, r)
	})
	revocationFlags(c, &r.Reason, &r.Wait)
	c.Flags().BoolVar(&r.Now, "now", false, "revoke at the authorization server now, even if that disconnects the user's other accounts")
	return c
}
