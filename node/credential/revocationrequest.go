package credential

import (
	"context"
	"errors"

	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// revoke sends a revocation request (RFC 7009). If the server fails in the way of a known framework, revoke sends the request again in that
// framework's dialect: unlike a token request, a revocation is safe to repeat. The error is that of the standard request.
func (o *authServerClient) revoke(ctx context.Context, issuer string, r tokenclient.Request) error {
	r.Profile.InvalidToken = provider.For(issuer, "").AlreadyRevoked
	err := o.revokeOnce(ctx, issuer, r)
	failed, ok := errors.AsType[*tokenclient.Error](err)
	switch {
	case ok && failed.Verdict == provider.InvalidToken:
		return nil
	case ok && failed.Code == "invalid_request" && r.Auth.Secret.Empty():
		// The MCP SDK for Python demands the parameter client_secret even from a public client, and accepts an empty one.
		r.Auth.Method = raftfsm.ClientSecretPost
	case ok && failed.Code == "server_error" && r.Auth.Method == raftfsm.ClientSecretPost:
		// The routes of @hono/mcp read only JSON here. The client's secret is in the body, so a server that cannot read JSON refuses the
		// client, instead of reporting success for a token that it has not seen.
		r.Profile.JSONRequest = true
	default:
		return err
	}
	if o.revokeOnce(ctx, issuer, r) != nil {
		return err
	}
	return nil
}

func (o *authServerClient) revokeOnce(ctx context.Context, issuer string, r tokenclient.Request) error {
	_, err := o.ask(ctx, issuer, r)
	// The token client treats a response without tokens as an error, but here any 2xx status is a success (RFC 7009 section 2.2).
	if failed, ok := errors.AsType[*tokenclient.Error](err); ok && failed.Status/100 == 2 {
		return nil
	}
	return err
}
