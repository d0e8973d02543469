// Package operations serves the running of the cluster: its nodes, keys and backups, its status, and the risks that the doctor reports.
package operations

import (
	"context"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/node/telemetry/activity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Membership manages the cluster's nodes, keys and backups.
type Membership interface {
	Status(ctx context.Context) wire.Status
	Members(ctx context.Context) []wire.Member
	NewJoinToken(ctx context.Context, terms cluster.JoinTerms) (crypto.Secret, *raftfsm.JoinToken, error)
	RemoveNode(ctx context.Context, id, by string, force bool) error
	PromoteNode(ctx context.Context, id string) error
	Transfer(ctx context.Context, to string) error
	// Leave removes this node from the cluster and stops it.
	Leave(ctx context.Context) error
	Keyrings() []keyrings.KeyringStatus
	RotateKeys(ctx context.Context, names []string) error
	RotateCA(ctx context.Context, force bool) (cluster.CAStep, error)
	Backups() wire.Backups
}

// API serves the operations on the cluster.
type API struct {
	*route.Server
	Cluster   Membership
	Control   route.Sealer
	Activity  func(context.Context, activity.Query) map[string]*activity.Report
	Rewrap    func(ctx context.Context, to string) error
	NodeFiles func() (map[string][]byte, error)
}

// Register adds the operations.
func (a *API) Register(routes route.Table) {
	a.registerStatus(routes)
	a.registerOverview(routes)
	a.registerHealth(routes)
	a.registerBundle(routes)
	a.registerMembers(routes)
	a.registerBackup(routes)
	a.registerRefreshTrials(routes)
	a.registerRewrap(routes)
}
