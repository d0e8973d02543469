package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/profile"
	"github.com/sallyport-gateway/sallyport/crypto"
)

// verifyToken checks that the node accepts the token in access, so that an invalid token never replaces a stored one. It returns the
// token's caller, which is empty for an admin token.
func verifyToken(ctx context.Context, access profile.Access) (client.Caller, error) {
	var caller client.Caller
	var err error
	if kind, _, wrong := crypto.ParseToken(access.Token.ExposeString()); wrong == nil && kind == crypto.AdminToken {
		err = verifyAdminToken(ctx, access)
	} else {
		caller, err = callerOf(ctx, access)
	}
	switch {
	case isRefused(err):
		return client.Caller{}, fmt.Errorf("%s refuses the token (%w), and nothing was saved; issue another with `sallyport token issue`",
			access.Origin, err)
	case err != nil:
		return client.Caller{}, fmt.Errorf("the token could not be verified, and nothing was saved: %w", err)
	}
	return caller, nil
}

func verifyAdminToken(ctx context.Context, access profile.Access) error {
	ctx, network, done := openNetwork(ctx, access)
	defer done()
	_, err := client.New(access.Origin, access.Token, client.RetryUnsent(network)).Status(ctx)
	return err
}

// isRefused reports whether err is a node's rejection of the token.
func isRefused(err error) bool {
	var refused *wire.Error
	return errors.As(err, &refused) && refused.Status == http.StatusUnauthorized
}
