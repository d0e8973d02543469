// Package credentials serves what the gateway holds and learns from other servers: credentials and their refreshes, tools and their
// approval, and previews of upstreams and issuers.
package credentials

import (
	"context"
	"net/http"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/resources"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// API serves the operations on credentials and tools.
type API struct {
	*route.Server
	Policies  resources.Policies
	Data      route.DataSealer
	Refresher Refresher
	Discover  func(context.Context, *raftfsm.Upstream, credential.PreviewCredential) (credential.Preview, error)
	ListTools func(ctx context.Context, upstream, token string) ([]ListedTool, error)
}

// Register adds the operations.
func (a *API) Register(routes route.Table) {
	anyRole := route.Everyone.AndTeams()

	route.Handle(routes, route.Operation(anyRole, http.MethodGet, "/v1/credentials", "listCredentials",
		"List credentials, without their secret values"), a.serveListCredentials)

	route.HandleRaw(routes, route.Operation(route.Operators.AndTeams(), http.MethodPost, "/v1/credentials/{id}/refresh", "refreshCredential",
		"Refresh a credential now and wait for the outcome"), a.serveRefreshCredential)

	route.Handle(routes, route.Operation(route.Operators, http.MethodPost, "/v1/credentials/{id}/keys", "setPersonalKeys",
		"Store a user's keys for an upstream with eachUser"), a.serveSetPersonalKeys)

	route.Handle(routes, route.Operation(anyRole, http.MethodGet, "/v1/tools", "listTools",
		"List the tools that the gateway has seen at upstreams"), a.serveListTools)
	route.Handle(routes, route.Operation(route.Operators.AndTeams(), http.MethodPost, "/v1/upstreams/{name}/tools", "askTools",
		"Fetch an upstream's tool list with its shared credential, or else the caller's own account"), a.serveAskTools)
	route.Handle(routes, route.Operation(route.Security, http.MethodPost, "/v1/tools/approve", "approveTools",
		"Approve the current definitions of tools"), a.serveApproveTools)

	route.Handle(routes, route.Operation(route.Operators.AndTeams(), http.MethodPost, "/v1/discovery", "discover",
		"Preview an MCP server by its URL"), a.serveDiscover)

	route.Handle(routes, route.Operation(route.Security, http.MethodPost, wire.PathIssuerDiscovery, "discoverIssuer",
		"Test an OpenID Connect issuer"), a.serveDiscoverIssuer)
}
