// Package tokens serves the beginning and the end of access: issuing and rotating tokens, the sign-in of administrators, revocations,
// and lifting the blocks that revocations leave.
package tokens

import (
	"context"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/node/authserver"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Revoker ends access throughout the cluster.
type Revoker interface {
	MaxStaleness() time.Duration
	// LongestAllowance returns for how long a node that is cut off from the leader may serve any upstream under spec.onStale.
	LongestAllowance() time.Duration
	// Revoke revokes access on every node.
	Revoke(context.Context, wire.RevokeRequest) (wire.Ended, error)
}

// API serves the operations on tokens and revocations.
type API struct {
	*route.Server
	Cluster          Revoker
	Confirmations    *admins.Confirmations
	ParseAccessToken func(string) (*authserver.AccessToken, error)
	RememberRevoked  func(ctx context.Context, before raftfsm.View, credential string) error

	followed *lru.Cache[string, followed] // recent revocations accepted by this node, by id
}

// Register adds the operations.
func (a *API) Register(routes route.Table) {
	a.followed = lru.New[string, followed](lru.Limits{Entries: maxFollowed})
	a.registerTokens(routes)
	a.registerAdminTokens(routes)
	a.registerLogin(routes)
	a.registerSelf(routes)
	a.registerRevocations(routes)
	a.registerAdmissions(routes)
	a.registerAgentAdmission(routes)
}
