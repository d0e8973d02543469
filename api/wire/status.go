package wire

import (
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/health"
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

// Overview summarizes the cluster's last hour.
type Overview struct {
	Calls    []uint64                 `json:"calls" nullable:"false" doc:"Calls per minute, ending with the current minute."`
	Denied   []uint64                 `json:"denied" nullable:"false"`
	AddedP50 manifest.Duration        `json:"addedP50,omitzero" doc:"Median time from receiving a call to forwarding it; sampled."`
	AddedP99 manifest.Duration        `json:"addedP99,omitzero"`
	Nodes    map[string]*NodeActivity `json:"nodes" doc:"By node id. An unreachable node is omitted here and from all other figures."`
	Down     map[string][]string      `json:"down" doc:"Failing upstreams, each with the nodes that report it."`
	Stopped  []string                 `json:"stopped,omitempty" nullable:"false" doc:"Upstreams whose use is revoked."`
	// NeedUser and NeedOperator count the credentials that a user, or an administrator, must repair.
	NeedUser     int `json:"needUser"`
	NeedOperator int `json:"needOperator"`
	ChangedTools int `json:"changedTools"`
	// Conditions has those of all nodes, with the worst first.
	Conditions []ClusterCondition `json:"conditions" nullable:"false"`

	SuspendedAgents []string `json:"suspendedAgents,omitempty" nullable:"false" doc:"Also has the built-in agent and deleted ones."`

	States map[string]UpstreamState `json:"states,omitempty" doc:"The state of each upstream, by name."`
}

// NodeActivity is one node's part of the Overview.
type NodeActivity struct {
	Calls     uint64            `json:"calls"`
	Since     time.Time         `json:"since" doc:"When the node started."`
	Problems  []string          `json:"problems,omitempty" nullable:"false" doc:"Why the node does not serve calls."`
	Staleness manifest.Duration `json:"staleness,omitzero"`
}

// The values of Credential.Needs.
const (
	NeedsUser     = "user"
	NeedsOperator = "operator"
)
