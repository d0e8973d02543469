package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

func (a *app) revoke() *cobra.Command {
	var reason string
	var wait, exact, withIssued bool
	c := adminCommand(&cobra.Command{
		Use:   "revoke agent|token|credential|user|server ID | everything",
		Short: "Revoke an agent, token, credential or user, or stop calls to one or all servers",
		Long: `Revoke the access of an agent, token, credential or user, and close its open streams. Revoking a user covers
all tokens, sessions and clients that act for them, their connected accounts, and their join tokens and tokens for other
users. The command lists what they may know and still works. A revocation cannot be undone, but you can issue a new token,
and a user can sign in again. To pause an agent and keep its tokens, use "sallyport suspend agent".

Name a user by id (IDP#SUB), email address or login. Even if the id is unknown, the gateway refuses all tokens that the identity
provider has issued for it so far.

Name a token by its id or its value. Revoking an editor's access or refresh token signs that editor out. When you revoke an admin
token, the admin tokens issued with it stay valid unless you add --with-issued.

"revoke server" and "revoke everything" are for emergencies. They stop all calls to one or all servers until
"sallyport admit".

After a user is revoked, the gateway also refuses access tokens that their identity provider issues in the next minute, to allow
for clock skew.`,
		Args: subjectArgs("agent", "token", "credential", "user", "server"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		request := wire.RevocationRequest{
			Kind: apiWord(args[0]), ID: args[len(args)-1], Reason: reason, Wait: wait, Exact: exact, WithIssued: withIssued,
		}
		return a.submitRevocation(ctx, c, node, request)
	})
	revocationFlags(c, &reason, &wait)
	exactUserFlag(c, &exact)
	withIssuedFlag(c, &withIssued)
	return c
}

func revocationFlags(c *cobra.Command, reason *string, wait *bool) {
	c.Flags().StringVar(reason, "reason", "", "reason to record in the audit log")
	c.Flags().BoolVar(wait, "wait", false, "wait until every node has confirmed or has stopped serving")
}

func exactUserFlag(c *cobra.Command, exact *bool) {
	c.Flags().BoolVar(exact, "exact", false, "match a user by id only, never by email address or login")
}

func withIssuedFlag(c *cobra.Command, withIssued *bool) {
	c.Flags().BoolVar(withIssued, "with-issued", false,
		"also revoke admin tokens issued directly or indirectly with the revoked token, except yours")
}

// submitRevocation submits a revocation and reports how far it has propagated.
func (a *app) submitRevocation(ctx context.Context, c *cobra.Command, node *client.Client, r wire.RevocationRequest) error {
	if r.Wait {
		ctx = c.Context() // no client timeout: the node bounds the wait
	}
	began := time.Now()
	answer, err := node.Revoke(ctx, r)
	if err != nil {
		return err
	}
	took := time.Since(began)
	if answer.Warning != "" {
		note(c, "warning: %s", answer.Warning)
	}
	if !answer.Recorded {
		note(c, "warning: the node could not write the revocation to its audit log yet; check its disk")
	}
	result := struct {
		wire.RevocationAnswer
		Millis float64 `json:"millis"`
	}{answer, float64(took.Microseconds()) / 1000}
	err = a.print(c, result, func(t *table) {
		if answer.State == "committed" {
			t.line(fmt.Sprintf("ended %s in %s (%s as %s, index %d)", answer.Ended, took.Round(10*time.Microsecond), answer.State, answer.ID,
				answer.Index))
		}
		if r.Wait && answer.Stopped {
			missing := strings.Join(answer.Missing, ", ")
			t.line(fmt.Sprintf("not confirmed by %s: stopped serving by %s", missing, formatTime(answer.StopsServing)))
		}
		leftoverLines(t, answer.Leftovers)
	})
	if err != nil {
		return err
	}
	if r.Wait && !answer.Stopped && len(answer.OnStale) > 0 {
		note(c, "warning: the nodes that did not confirm may keep serving %s, whose onStale permits it",
			strings.Join(answer.OnStale, ", "))
	}
	if r.Wait && !answer.Stopped {
		for _, id := range answer.Removed {
			note(c, "node %s was removed, but may not know it: once it is switched off, run `sallyport node remove %[1]s --switched-off`", id)
		}
	}
	return incomplete(answer, r.Wait)
}

// incomplete returns an error if the revocation is not yet in force on every node.
func incomplete(answer wire.RevocationAnswer, wait bool) error {
	missing := strings.Join(answer.Missing, ", ")
	switch {
	case answer.State == "superseded":
		return fmt.Errorf(
			"the revocation %s came too late: its subject was granted access again in the meantime, so nothing was revoked; revoke it again",
			answer.ID,
		)
	case answer.State == "pending" && missing == "":
		return fmt.Errorf("the revocation %s is pending: every node now refuses %s, but no leader has committed it yet", answer.ID, answer.Ended)
	case answer.State == "pending":
		return fmt.Errorf("the revocation %s is pending: %s is now refused by %s, but no majority of voters is reachable to commit it; "+
			"if cut off, %s will have stopped serving by %s, and will otherwise apply the revocation when it commits",
			answer.ID, answer.Ended, strings.Join(answer.Confirmed, ", "), missing, answer.StopsServing.Format(time.RFC3339))
	case wait && len(answer.Missing) > 0 && !answer.Stopped:
		return fmt.Errorf(
			"the revocation %s is committed, but %s did not confirm it: they stop serving by %s unless it reaches them first", answer.ID, missing,
			answer.StopsServing.Format(time.RFC3339),
		)
	}
	return nil
}
