package bridge

import (
	"context"
	"net/http"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// Login returns a currently valid access token. refused is the token that a node has just rejected, or empty on the first attempt. An error
// must tell the user what to do.
type Login func(ctx context.Context, refused crypto.Secret) (crypto.Secret, error)

// exchangeWithLogin sends a request with the signed-in user's access token. After a 401 it retries once with a new token, unless the
// request may have run.
func (n *nodes) exchangeWithLogin(ctx context.Context, to *node, req request) (*http.Response, error) {
	if to.Login == nil {
		return n.exchange(ctx, to, req)
	}
	req.header = req.header.Clone()
	var refused crypto.Secret
	for {
		token, err := to.Login(ctx, refused)
		if err != nil {
			return nil, newFailure(codeToken, "%v", err)
		}
		req.header.Set("Authorization", "Bearer "+token.ExposeString())
		resp, err := n.exchange(ctx, to, req)
		if err != nil || resp.StatusCode != http.StatusUnauthorized || !refused.Empty() || !mcp.IsRefusal(resp, peek(resp)) {
			return resp, err
		}
		refused = token
		drain(resp)
	}
}
