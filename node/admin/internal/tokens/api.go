// Package tokens serves the beginning and the end of access: issuing and rotating tokens, the sign-in of administrators, revocations,
// and lifting the blocks that revocations leave.
package tokens

import (
	"context"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/admin/revoker"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/node/identity/authserver"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Revoker ends access throughout the cluster.
type Revoker interface {
	MaxStaleness() time.Duration
	// LongestAllowance returns for how long a node that is cut off from the leader may serve any upstream under spec.onStale.
	LongestAllowance() time.Duration
	// Revoke revokes access on every node.
	Revoke(context.Context, revoker.Request) (revoker.Ended, error)
}

// API serves the operations on tokens and revocations.
type API struct {
	*route.Server
	Cluster          Revoker
	Confirmations    *admins.Confirmations
	Workloads        Workloads
	ParseAccessToken func(string) (*authserver.AccessToken, error)
	RememberRevoked  func(ctx context.Context, before raftfsm.View, credential string) error

	followed lru.Cache[string, followed] // recent revocations accepted by this node, by id
	trades   *tradeLimits
}

// Register adds the operations.
func (a *API) Register(routes route.Table) {
	anyRole := route.Everyone.AndTeams()
	a.followed = lru.New[string, followed](lru.Limits{Entries: maxFollowed})
	a.trades = newTradeLimits()
	issuers := route.Operators.AndTeams().NotForWorkloads()

	route.Handle(routes, route.Operation(anyRole, http.MethodGet, "/v1/tokens", "listTokens", "List gateway tokens"), a.serveListTokens)
	issue := route.Operation(issuers, http.MethodPost, "/v1/tokens", "issueToken", "Issue a gateway token")
	issue.DefaultStatus = http.StatusCreated
	route.Handle(routes, issue, a.serveIssueToken)

	rotate := route.Operation(issuers, http.MethodPost, "/v1/tokens/{id}/rotate", "rotateToken", "Replace a gateway token with a new one")
	rotate.DefaultStatus = http.StatusCreated
	route.Handle(routes, rotate, a.serveRotateToken)

	route.Handle(routes, route.Operation(route.OwnerOnly, http.MethodGet, "/v1/admin-tokens", "listAdminTokens",
		"List admin tokens"), a.serveListAdminTokens)
	issueAdmin := route.Operation(route.OwnerOnly.NotForWorkloads(), http.MethodPost, "/v1/admin-tokens", "issueAdminToken",
		"Issue an admin token")
	issueAdmin.DefaultStatus = http.StatusCreated
	route.Handle(routes, issueAdmin, a.serveIssueAdminToken)

	route.Handle(routes, route.Anonymous(http.MethodGet, wire.PathLogin, "beginLogin",
		"Get the URL at which administrators sign in"), a.serveBeginLogin)
	finish := route.Anonymous(http.MethodPost, wire.PathLogin, operationFinishLogin,
		"Redeem a confirmed sign-in for an admin token; 428 until it is confirmed")
	finish.Description += " Without a body, it trades the token of a CI job or another workload for an admin token of 15 minutes." +
		" That token's only audience must be the cluster's public URL followed by /v1."
	finish.DefaultStatus = http.StatusCreated
	route.Handle(routes, finish, a.serveFinishLogin)

	a.registerSelf(routes)
	a.registerRevocations(routes)

	route.Handle(routes, route.Operation(anyRole.EvenIfStale(), http.MethodGet, wire.PathRevocationProgress, "getRevocationProgress",
		"Report which nodes have confirmed a recent revocation"), a.serveGetRevocationProgress)

	route.Handle(routes, route.Operation(route.Operators, http.MethodPost, "/v1/admissions", "admit",
		"Lift the block on an agent, a user, an upstream or all upstreams"), a.serveAdmit)

	route.HandleRaw(routes, route.Operation(route.Operators, http.MethodPost, "/v1/agents/{name}/admit", "admitAgent",
		"Lift an agent's suspension, and unblock its clients after a revocation"), a.serveAdmitAgent)
}
