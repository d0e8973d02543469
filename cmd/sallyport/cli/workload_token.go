package cli

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/profile"
	"github.com/sallyport-gateway/sallyport/crypto"
)

// audienceVariable names the audience to request from GitHub Actions, for a job that reaches the admin API at another address than the
// public URL. The node is not asked, because it could then name another gateway's audience, and administer that gateway.
const audienceVariable = "SALLYPORT_AUDIENCE"

// newAdminClient returns a client for the admin API. It trades a workload's token for an admin token. Without any token, it first asks
// GitHub Actions for that of the current job. signOut revokes an admin token from such a trade, and otherwise does nothing.
func newAdminClient(
	ctx context.Context, origin string, token crypto.Secret, network http.RoundTripper,
) (_ *client.Client, signOut func(), _ error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	hint := ""
	if token.Empty() {
		if !canRequestActionsToken() {
			return nil, nil, noTokenError(origin, crypto.AdminToken)
		}
		var err error
		token, err = requestActionsToken(ctx, cmp.Or(os.Getenv(audienceVariable), client.AdminAudience(origin)))
		if err != nil {
			return nil, nil, fmt.Errorf("request the job's token from GitHub Actions: %w", err)
		}
		hint = " (from GitHub Actions, where " + audienceVariable + " chooses its audience)"
	}
	node := client.New(origin, token, network)
	if !profile.IsJWT(token) {
		return node, func() {}, nil
	}
	node, err := node.TradeWorkloadToken(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("sign in with the workload's token%s: %w", hint, err)
	}
	return node, func() { signOutWorkload(ctx, node) }, nil
}

// signOutWorkload also runs after an interrupt. A failure must not change the command's result, and the token expires soon anyway.
func signOutWorkload(ctx context.Context, node *client.Client) {
	const timeout = 5 * time.Second
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	_ = node.Logout(ctx)
}
