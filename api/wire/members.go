package wire

import (
	"fmt"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// Paths that the node's router handles specially.
const (
	PathNodes       = "/v1/nodes" // the public list of nodes, which needs no token
	PathLeave       = "/v1/leave"
	PathTransfer    = "/v1/transfer"
	PathRevocations = "/v1/revocations"
	PathPolicyCheck = "/v1/policy/check"
)

// NodeList is the public list of nodes that clients can connect to.
type NodeList struct {
	Cluster string `json:"cluster"`
	// Authority holds the cluster's CA certificates in PEM, for clients that trust this node by another certificate.
	Authority string `json:"authority,omitempty"`
	Items     []Node `json:"items"`
}

// Node is the public description of a node. Signature, made with the cluster's CA key, covers the fields that rarely change.
type Node struct {
	ID      string `json:"id"`
	Region  string `json:"region"`
	URL     string `json:"url"`
	Role    string `json:"role"`
	Leader  bool   `json:"leader"`
	Healthy bool   `json:"healthy"`
	// Serving says whether the node serves calls, and Problems lists its faults, as in Member.
	Serving   string   `json:"serving"`
	Problems  []string `json:"problems,omitempty"`
	Index     uint64   `json:"index"`
	Signature []byte   `json:"signature"`
}

// Member is the detailed description of a node, for administrators.
type Member struct {
	ID          string   `json:"id"`
	URL         string   `json:"url"`
	Region      string   `json:"region"`
	Role        string   `json:"role" enum:"voter,edge"`
	Voter       bool     `json:"voter" doc:"The node has a Raft vote. A new voter gets its vote once it is stable."`
	Leader      bool     `json:"leader"`
	Health      string   `json:"health" enum:"alive,suspect,dead,left,unknown"`
	Serving     string   `json:"serving" enum:"yes,no,unknown" doc:"Whether the node serves calls. Only the leader and the node itself know."`
	Problems    []string `json:"problems,omitempty" nullable:"false" doc:"Why the node does not serve calls."`
	ClusterAddr string   `json:"clusterAddress"`
	Version     string   `json:"version"`
	// The remaining fields are reported by the leader for all nodes, and by other nodes only for themselves.
	Applied            uint64            `json:"appliedIndex,omitempty"`
	Lag                uint64            `json:"lag,omitempty" doc:"The number of Raft log entries by which the node is behind."`
	Staleness          manifest.Duration `json:"staleness,omitzero"`
	ClockAhead         manifest.Duration `json:"clockAhead,omitzero" doc:"How far the node's clock is ahead of the leader's."`
	RoundTrip          manifest.Duration `json:"roundTrip,omitzero" doc:"Measured from the responding node."`
	CertificateExpires time.Time         `json:"certificateExpires"`
}

// IsAbsent reports whether a node has no vote and no current status report, like a voter that a recovery has left out. It ignores
// Health, because gossip can still call a lost node alive.
func (m Member) IsAbsent() bool { return !m.Voter && m.Serving == "unknown" }

// JoinToken describes a join token. It never contains the token's secret text.
type JoinToken struct {
	ID      string    `json:"id"`
	Role    string    `json:"role" enum:"voter,edge"`
	Regions []string  `json:"regions,omitempty" nullable:"false"`
	Expires time.Time `json:"expires"`
	UsedBy  string    `json:"usedBy,omitempty"`
	Uses    int       `json:"uses,omitempty" doc:"The number of edges that may join with a reusable token."`
	Joined  []string  `json:"joined,omitempty" nullable:"false" doc:"The edges that have joined with this token."`
	By      string    `json:"by,omitempty"`
	Problem string    `json:"problem,omitempty" doc:"Why the token admits no node, although it has neither expired nor been used up."`

	SharedName string `json:"sharedName,omitempty"`
}

// JoinTokenRequest is the body of a request to create a join token.
type JoinTokenRequest struct {
	Role    string            `json:"role" enum:"voter,edge"`
	TTL     manifest.Duration `json:"ttl,omitzero" doc:"Lifetime. The default is 10m."`
	Regions []string          `json:"regions,omitempty" maxItems:"64" nullable:"false" doc:"The regions that the node may join. Default: any"`
	Uses    int               `json:"uses,omitempty" minimum:"0" maximum:"10000" doc:"How many edges may join with it. The default is 1."`

	SharedName string `json:"sharedName,omitempty" maxLength:"253" doc:"A host of publicURL or of other nodes that the edges may advertise."`
}

// IssuedJoinToken is a new join token with its secret text, which is returned only once.
type IssuedJoinToken struct {
	JoinToken
	Text     string   `json:"token"`
	Warnings []string `json:"warnings,omitempty" nullable:"false"`
}

// Removal describes what a removed node could read, and how its machine could join again.
type Removal struct {
	Exposed []string `json:"exposedCredentials" nullable:"false" doc:"The node could decrypt these: replace them at their source."`
	// JoinToken and Pod name the join token and the Kubernetes pod with which the removed machine can still join. For a compromised node these
	// are blocked, and reported in RevokedJoinToken and BarredPod instead.
	JoinToken        string            `json:"joinToken,omitempty" doc:"The join token that admitted the node, if it is still valid."`
	Pod              string            `json:"pod,omitempty" doc:"The node's pod, if it can join again with its service account token."`
	RevokedJoinToken string            `json:"revokedJoinToken,omitempty"`
	BarredPod        string            `json:"barredPod,omitempty"`
	JoinedAlso       []string          `json:"joinedAlso,omitempty" nullable:"false" doc:"Other members that joined with the same token."`
	BackupKey        *RetiredBackupKey `json:"backupKey,omitempty" doc:"Only for a voter: its key, and those that open new backups."`
	StopsServing     time.Time         `json:"stopsServing,omitzero" doc:"Until when the node may serve calls under an allowance."`
	// The remaining lists are filled only for a compromised node.
	Tokens        []string `json:"exposedTokens,omitempty" nullable:"false" doc:"Valid tokens and authorizations in the node's audit log."`
	AdminTokens   []string `json:"adminTokens,omitempty" nullable:"false" doc:"All valid admin tokens: any may have passed through the node."`
	Confined      []string `json:"confinedUpstreams,omitempty" nullable:"false" doc:"Calls to these may have been forwarded to the node."`
	WithdrawnKeys []string `json:"withdrawnKeys,omitempty" nullable:"false" doc:"The purposes of the withdrawn signing keys."`
	Warnings      []string `json:"warnings,omitempty" nullable:"false"`
}

// Lines describes the removal in sentences, for the command line and the console. It leaves out the exposed credentials.
func (r Removal) Lines() (lines []string) {
	add := func(format, value string) {
		if value != "" {
			lines = append(lines, fmt.Sprintf(format, value))
		}
	}
	if r.BackupKey != nil {
		lines = append(lines, r.BackupKey.Notice())
	}
	add("join token %s is still valid, so the machine can join again: `sallyport node token delete %[1]s` revokes it", r.JoinToken)
	add("pod %s can join again with its service account token", r.Pod)
	add("revoked join token %s", r.RevokedJoinToken)
	add("barred pod %s: delete its PVC with --wait=false, delete the pod, and run `sallyport admit pod %[1]s`", r.BarredPod)
	if r.RevokedJoinToken != "" {
		add("check that these nodes, which joined with the same token, are yours: %s", strings.Join(r.JoinedAlso, ", "))
	}
	add("withdrew the keys that signed %s, which are no longer valid", strings.Join(r.WithdrawnKeys, " and "))
	for _, id := range r.Tokens {
		add("token %s passed through the node", id)
	}
	for _, id := range r.AdminTokens {
		add("admin token %s may have passed through the node", id)
	}
	for _, warning := range r.Warnings {
		add("warning: %s", warning)
	}
	return lines
}

// HeaderNotLeader marks the response to a write that was not attempted because this node is not the leader. It is safe to retry there.
const HeaderNotLeader = "Sallyport-Not-Leader"
