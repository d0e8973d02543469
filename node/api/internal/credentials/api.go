// Package credentials serves what the gateway holds and learns from other servers: credentials and their refreshes, tools and their
// approval, and previews of upstreams and issuers.
package credentials

import (
	"context"

	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/node/upstream"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// API serves the operations on credentials and tools.
type API struct {
	*route.Server
	Data      route.DataSealer
	Refresher Refresher
	Discover  func(context.Context, *raftfsm.Upstream, upstream.PreviewCredential) (upstream.Preview, error)
	ListTools func(ctx context.Context, upstream, token string) ([]wire.ListedTool, error)
}

// Register adds the operations.
func (a *API) Register(routes route.Table) {
	a.registerCredentials(routes)
	a.registerRefresh(routes)
	a.registerPersonalKeys(routes)
	a.registerTools(routes)
	a.registerDiscovery(routes)
}
