package api

import (
	"context"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
)

// Status is the state and health of the responding node.
type Status struct {
	ID        string `json:"id"`
	Version   string `json:"version"`
	ClusterID string `json:"clusterID,omitempty"`
	Region    string `json:"region"`
	Role      string `json:"role" enum:"voter,edge,"`
	URL       string `json:"url"`
	// Voter reports whether the node has a Raft vote yet. A new voter gets its vote a few seconds after joining.
	Voter bool `json:"voter"`
	// State is the node's Raft state: leader, follower or candidate.
	State  string `json:"state"`
	Leader string `json:"leader,omitempty" doc:"The id of the node that writes go to."`
	// Ready matches /readyz. Problems lists the reasons for not being ready, and any other faults.
	Ready        bool              `json:"ready"`
	Problems     []string          `json:"problems,omitempty" nullable:"false"`
	Term         uint64            `json:"term"`
	CommitIndex  uint64            `json:"commitIndex"`
	AppliedIndex uint64            `json:"appliedIndex"`
	Staleness    manifest.Duration `json:"staleness,omitzero" doc:"The maximum age of the node's state; omitted if it is unknown."`
	MaxStaleness manifest.Duration `json:"maxStaleness"`
	Started      time.Time         `json:"started"`
	BackupKeys   []BackupKey       `json:"backupKeys,omitempty" nullable:"false" doc:"The key-encryption keys of the voters."`
	// Conditions has every background job and outside dependency of the node, with the worst first.
	Conditions []health.Condition `json:"conditions,omitempty" nullable:"false"`

	PendingUpgrade *PendingUpgrade `json:"pendingUpgrade,omitempty" doc:"Set while the cluster can go back to the previous release."`
}

func (a *api) registerStatus(routes table) {
	handle(routes, operation(everyone.evenIfStale(), http.MethodGet, "/v1/status", "status", "Get this node's status"),
		func(ctx context.Context, _ *struct{}) (*Status, error) {
			s := a.Cluster.Status(ctx)
			s.BackupKeys = backupKeys(a.Store.Read())
			return &s, nil
		})
}
