package api

import (
	"context"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/node/api/manifest"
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

func (a *api) registerMembers(routes table) {
	handle(routes, operation(everyone.evenIfStale(), http.MethodGet, "/v1/members", "listMembers",
		"List the cluster's nodes and their health"),
		func(ctx context.Context, _ *struct{}) (*List[Member], error) {
			out := &List[Member]{Items: []*Member{}}
			for _, m := range a.Cluster.Members(ctx) {
				out.Items = append(out.Items, &m)
			}
			return out, nil
		})

	a.registerRemoval(routes)

	type promoteInput struct {
		ID string `path:"id" maxLength:"63"`
	}
	promote := operation(ownerOnly, http.MethodPost, "/v1/members/{id}/promote", "promoteMember", "Promote an edge to a voter")
	promote.DefaultStatus = http.StatusNoContent
	handleRaw(routes, promote, func(ctx context.Context, in *promoteInput) (*struct{}, error) {
		return nil, a.auditAndRun(ctx, action{method: "promote", kind: "node", name: in.ID},
			func() error { return a.Cluster.PromoteNode(ctx, in.ID) })
	})

	type transferInput struct {
		Body struct {
			To string `json:"to,omitempty" maxLength:"63" doc:"The voter to become leader. The default is the most up-to-date one."`
		}
	}
	transfer := operation(operators, http.MethodPost, PathTransfer, "transferLeadership", "Hand leadership to another voter")
	transfer.DefaultStatus = http.StatusNoContent
	handleRaw(routes, transfer, func(ctx context.Context, in *transferInput) (*struct{}, error) {
		if err := a.checkTransferTarget(ctx, in.Body.To); err != nil {
			return nil, err
		}
		return nil, a.auditAndRun(
			ctx, action{method: "transfer", kind: "leadership", name: in.Body.To}, func() error { return a.Cluster.Transfer(ctx, in.Body.To) },
		)
	})

	leave := operation(authz{local: true}.evenIfStale(), http.MethodPost, PathLeave, "leave",
		"Make the responding node leave the cluster permanently and stop")
	leave.DefaultStatus = http.StatusNoContent
	handleRaw(routes, leave, func(ctx context.Context, _ *struct{}) (*struct{}, error) {
		c := action{method: "leave", kind: "node", name: a.Cluster.Status(ctx).ID}
		return nil, a.auditAndRun(ctx, c, func() error { return a.Cluster.Leave(ctx) })
	})
	a.registerJoinTokens(routes)
	a.registerKeys(routes)
	a.registerCARotation(routes)
}

// checkTransferTarget returns an error if leadership cannot be transferred to the node "to", or to any node if "to" is empty.
func (a *api) checkTransferTarget(ctx context.Context, to string) error {
	known := to == ""
	for _, m := range a.Cluster.Members(ctx) {
		known = known || m.ID == to
		if m.Voter && !m.Leader && (to == "" || m.ID == to) {
			return nil
		}
		if m.ID == to && m.Leader {
			return huma.Error409Conflict("node " + to + " is already the leader")
		}
	}
	switch {
	case !known:
		return huma.Error404NotFound("there is no node " + to)
	case to != "":
		return huma.Error409Conflict("node " + to + " is not a voter, so it cannot lead: promote it with `sallyport node promote`")
	}
	return huma.Error409Conflict("there is no other voter to hand leadership to")
}
