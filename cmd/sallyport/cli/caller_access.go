package cli

import (
	"cmp"
	"errors"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/profile"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/signin"
	"github.com/sallyport-gateway/sallyport/crypto"
)

// callerAccess returns the caller's access to the MCP endpoint: a gateway token if one is configured, otherwise the sign-in stored in the
// profile. A sign-in is valid for one URL, which becomes the returned address.
func (n *connection) callerAccess(c *cobra.Command) (profile.Access, error) {
	access, err := n.resolveOptional(crypto.GatewayToken)
	if err != nil || !access.Token.Empty() {
		return access, err
	}
	ctx, network, done := openNetwork(c.Context(), access)
	defer done()
	for _, path := range []string{cmp.Or(endpointPath(access.Address), n.path), "/mcp"} {
		at := access
		at.Address = access.Origin + path
		session, err := signInClientFor(c, at, network).resumeSession(ctx, crypto.Secret{})
		if err == nil {
			at.Token = session.Access
			return at, nil
		}
		if !errors.Is(err, signin.ErrEnded) {
			return profile.Access{}, err
		}
	}
	return profile.Access{}, noTokenError(access.Origin, crypto.GatewayToken)
}
