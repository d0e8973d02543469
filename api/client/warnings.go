package client

import (
	"context"
	"net/url"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// Warnings returns the warnings about the stored resources. An empty kind or name matches all.
func (c *Client) Warnings(ctx context.Context, k manifest.Kind, name string) ([]wire.Warning, error) {
	answer, err := get[wire.Warnings](ctx, c, wire.PathWarnings, url.Values{"kind": {string(k)}, "name": {name}})
	return answer.Items, err
}
