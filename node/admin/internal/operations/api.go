// Package operations serves the running of the cluster: its nodes, keys and backups, its status, and the risks that the doctor reports.
package operations

import (
	"context"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/backups"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/resources"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/telemetry/activity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Membership manages the cluster's nodes, keys and backups.
type Membership interface {
	Status(ctx context.Context) wire.Status
	Members(ctx context.Context) []wire.Member
	NewJoinToken(ctx context.Context, terms cluster.JoinTerms) (crypto.Secret, *raftfsm.JoinToken, error)
	RemoveNode(ctx context.Context, r cluster.Removal) error
	// RemovedUnderAllowance returns the removed nodes that may still serve calls, and when each must have stopped.
	RemovedUnderAllowance() map[string]time.Time
	PromoteNode(ctx context.Context, id string) error
	Transfer(ctx context.Context, to string) error
	// Leave removes this node from the cluster and stops it.
	Leave(ctx context.Context) error
	Keyrings() []keyrings.KeyringStatus
	RotateKeys(ctx context.Context, names []string) error
	RotateCA(ctx context.Context, force bool) (cluster.CAStep, error)
	Backups() backups.Cluster
}

// API serves the operations on the cluster.
type API struct {
	*route.Server
	Policies  resources.Policies
	Cluster   Membership
	Control   route.Sealer
	Activity  func(context.Context, activity.Query) map[string]*activity.Report
	Rewrap    func(ctx context.Context, to string) error
	AuditLoss func(node string) error // may be nil
	NodeFiles func() (map[string][]byte, error)
}

// Register adds the operations.
func (a *API) Register(routes route.Table) {
	anyRole := route.Everyone.AndTeams()

	route.Handle(routes, route.Operation(route.Everyone.EvenIfStale(), http.MethodGet, "/v1/status", "status",
		"Get this node's status"), a.serveStatus)

	route.Handle(routes, route.Operation(anyRole.EvenIfStale(), http.MethodGet, "/v1/overview", "getOverview",
		"Activity and open problems"), a.serveGetOverview)

	route.Handle(routes, route.Operation(anyRole.EvenIfStale(), http.MethodGet, wire.PathHealth, "getHealth",
		"Conditions of all nodes, and risks"), a.serveGetHealth)

	route.HandleRaw(routes, route.Operation(route.Security.EvenIfStale(), http.MethodGet, wire.PathBundle, "getBundle",
		"Get a tar.gz file for a bug report"), a.serveGetBundle)

	route.Handle(routes, route.Operation(route.Everyone.EvenIfStale(), http.MethodGet, "/v1/members", "listMembers",
		"List the cluster's nodes and their health"), a.serveListMembers)

	route.HandleRaw(routes, route.Operation(route.OwnerOnly.EvenIfStale(), http.MethodDelete, "/v1/members/{id}", "removeMember",
		"Remove a node permanently"), a.serveRemoveMember)

	route.HandleRaw(routes, route.Operation(route.OwnerOnly, http.MethodPost, "/v1/members/{id}/promote", "promoteMember",
		"Promote an edge to a voter"), a.servePromoteMember)
	route.HandleRaw(routes, route.Operation(route.Operators, http.MethodPost, wire.PathTransfer, "transferLeadership",
		"Hand leadership to another voter"), a.serveTransferLeadership)
	route.HandleRaw(routes, route.Operation(route.Access{Local: true}.EvenIfStale(), http.MethodPost, wire.PathLeave, "leave",
		"Make the responding node leave the cluster permanently and stop"), a.serveLeave)

	route.Handle(routes, route.Operation(route.Everyone, http.MethodGet, "/v1/join-tokens", "listJoinTokens",
		"List join tokens"), a.serveListJoinTokens)
	create := route.Operation(route.OwnerOnly.NotForWorkloads(), http.MethodPost, "/v1/join-tokens", "createJoinToken",
		"Create a token with which nodes join")
	create.DefaultStatus = http.StatusCreated
	route.Handle(routes, create, a.serveCreateJoinToken)
	route.HandleRaw(routes, route.Operation(route.OwnerOnly, http.MethodDelete, "/v1/join-tokens/{id}", "deleteJoinToken",
		"Delete a join token that is still usable"), a.serveDeleteJoinToken)

	route.Handle(routes, route.Operation(route.Everyone.EvenIfStale(), http.MethodGet, "/v1/keys", "listKeyrings",
		"The state of the keyrings and of the certificate authority"), a.serveListKeyrings)
	rotate := route.Operation(route.Security, http.MethodPost, "/v1/keys/rotate", "rotateKeys",
		"Start a key rotation, which the leader continues in the background")
	rotate.DefaultStatus = http.StatusAccepted
	route.HandleRaw(routes, rotate, a.serveRotateKeys)

	route.Handle(routes, route.Operation(route.OwnerOnly, http.MethodPost, "/v1/keys/rotate-ca", "rotateCA",
		"Take the next step of replacing the cluster's certificate authority"), a.serveRotateCA)

	a.registerBackup(routes)

	route.Handle(routes, route.Operation(route.OwnerOnly, http.MethodPost, wire.PathRefreshTrials, "tryRefreshTokens",
		"After a restore or recovery, try each single-use refresh token once, at the risk of a reuse alarm"), a.serveTryRefreshTokens)

	route.HandleRaw(routes, route.Operation(route.Access{Local: true}.EvenIfStale(), http.MethodPost, wire.PathRewrap, "rewrapKey",
		"Move this node's key-encryption key; only on the socket in its data directory, without a token"), a.serveRewrapKey)
}
