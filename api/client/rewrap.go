package client

import (
	"context"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

// Rewrap makes the node move the key that encrypts its other keys to a key management service or a file.
func (c *Client) Rewrap(ctx context.Context, to wire.RewrapRequest) error {
	return c.postNoContent(ctx, wire.PathRewrap, to)
}
