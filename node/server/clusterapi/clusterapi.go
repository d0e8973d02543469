// Package clusterapi presents a node's cluster membership in the types of the admin API.
package clusterapi

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/admin/backups"
	"github.com/sallyport-gateway/sallyport/node/admin/revoker"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Config holds the dependencies of a Cluster.
type Config struct {
	Node    *cluster.Node
	Self    cluster.Self
	Started time.Time
	Revoker *revoker.Revoker
	Health  *health.Registry
	// LeaveCluster makes the node hand over its work, leave the cluster and stop.
	LeaveCluster func(context.Context) error
}

// Cluster implements admin.Cluster.
type Cluster struct {
	Config
}

// New returns a Cluster.
func New(c Config) *Cluster { return &Cluster{c} }

// Status implements admin.Cluster.
func (c *Cluster) Status(context.Context) wire.Status {
	s := c.Node.Status()
	out := wire.Status{
		ID: s.ID, Version: c.Self.Version, Region: c.Node.Region(), URL: c.Self.URL, Voter: c.Node.HasVote(), State: raftState(s.State),
		Leader: s.Leader, Ready: len(c.Node.Problems()) == 0,
		Term: s.Term, CommitIndex: s.CommitIndex, AppliedIndex: s.AppliedIndex, MaxStaleness: manifest.Duration(c.Node.Freshness().Bound()),
		Started: c.Started.UTC(), Conditions: c.Health.Conditions(),
	}
	for _, condition := range out.Conditions {
		if condition.NeedsAttention() {
			out.Problems = append(out.Problems, condition.Message)
		}
	}
	view := c.Node.Read()
	out.PendingUpgrade = findPendingUpgrade(view)
	if record, ok := view.Cluster(); ok {
		out.ClusterID = record.ID
	}
	if m, ok := view.Node(s.ID); ok {
		out.Role = string(m.Role)
	}
	if age, ok := c.Node.Freshness().Staleness(); ok {
		out.Staleness = manifest.Duration(age)
	}
	return out
}

func raftState(s string) string {
	switch s {
	case "Leader":
		return "leader"
	case "Candidate":
		return "candidate"
	}
	return "follower"
}

// Fresh implements admin.Cluster.
func (c *Cluster) Fresh() error { return c.Node.Freshness().Check() }

// ServeNodes lists the nodes that clients may use. It needs no token: the list holds no secret, and the addresses are signed.
func (c *Cluster) ServeNodes(w http.ResponseWriter, _ *http.Request) {
	out := wire.NodeList{Items: []wire.Node{}}
	if record, ok := c.Node.Read().Cluster(); ok {
		out.Cluster, out.Authority = record.ID, string(record.Trusted())
	}
	for _, m := range c.Node.Members() {
		out.Items = append(out.Items, wire.Node{
			ID: m.Record.ID, Region: m.Record.Region, URL: m.Record.URL, Role: string(m.Record.Role), Leader: m.Leader, Healthy: m.Healthy(),
			Serving: m.Serving, Problems: m.Problems,
			Index: m.Record.SignedIndex, Signature: m.Record.Signature,
		})
	}
	body, _ := json.Marshal(out) // cannot fail
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	_, _ = w.Write(body)
}

// Members implements admin.Cluster.
func (c *Cluster) Members(context.Context) []wire.Member {
	out := []wire.Member{}
	for _, m := range c.Node.Members() {
		member := wire.Member{
			ID: m.Record.ID, URL: m.Record.URL, Region: m.Record.Region, Role: string(m.Record.Role), Voter: m.Voter, Leader: m.Leader,
			Health: m.Health, Serving: m.Serving, Problems: m.Problems,
			ClusterAddr: m.Record.ClusterAddr, Version: m.Version, CertificateExpires: m.CertExpires.UTC(),
			RoundTrip: manifest.Duration(m.RoundTripUDP),
		}
		if m.Reported {
			member.Applied, member.ClockAhead = m.Applied, manifest.Duration(m.ClockAhead)
			if m.CommitIndex > m.Applied {
				member.Lag = m.CommitIndex - m.Applied
			}
			if m.Staleness >= 0 {
				member.Staleness = manifest.Duration(m.Staleness + m.Heard)
			}
		}
		out = append(out, member)
	}
	return out
}

// NewJoinToken implements admin.Cluster.
func (c *Cluster) NewJoinToken(ctx context.Context, terms cluster.JoinTerms) (crypto.Secret, *raftfsm.JoinToken, error) {
	text, record, _, err := c.Node.NewJoinToken(ctx, terms)
	return text, record, err
}

// RemoveNode implements admin.Cluster.
func (c *Cluster) RemoveNode(ctx context.Context, r cluster.Removal) error {
	_, err := c.Node.RemoveNode(ctx, r)
	if err == nil && !r.IsCompromised { // the withdrawal of a compromised node's signing keys must not wait
		c.Node.AwaitStopNotice(ctx, r.ID)
	}
	return err
}

// RemovedUnderAllowance implements admin.Cluster.
func (c *Cluster) RemovedUnderAllowance() map[string]time.Time { return c.Node.RemovedUnderAllowance() }

// PromoteNode implements admin.Cluster.
func (c *Cluster) PromoteNode(ctx context.Context, id string) error {
	_, err := c.Node.PromoteNode(ctx, id)
	return err
}

// Transfer implements admin.Cluster.
func (c *Cluster) Transfer(_ context.Context, to string) error { return c.Node.Transfer(to) }

// Leave implements admin.Cluster.
func (c *Cluster) Leave(ctx context.Context) error { return c.LeaveCluster(ctx) }

// MaxStaleness implements admin.Cluster.
func (c *Cluster) MaxStaleness() time.Duration { return c.Node.Freshness().Bound() }

// LongestAllowance implements admin.Cluster.
func (c *Cluster) LongestAllowance() time.Duration { return c.Node.Proofs.LongestAllowance() }

// Keyrings implements admin.Cluster.
func (c *Cluster) Keyrings() []keyrings.KeyringStatus { return c.Node.KeyringStatus() }

// RotateKeys implements admin.Cluster.
func (c *Cluster) RotateKeys(ctx context.Context, names []string) error {
	return c.Node.RotateKeys(ctx, names...)
}

// RotateCA implements admin.Cluster.
func (c *Cluster) RotateCA(ctx context.Context, force bool) (cluster.CAStep, error) {
	return c.Node.RotateCA(ctx, force)
}

// CatchUp brings the local replica up to date, for a caller whose token it does not know. Anyone can invent tokens, so its cost is limited.
func (c *Cluster) CatchUp(ctx context.Context) error { return c.Node.CatchUpBriefly(ctx) }

// Backups implements admin.Cluster.
func (c *Cluster) Backups() backups.Cluster { return c.Node }

// Revoke implements admin.Cluster.
func (c *Cluster) Revoke(ctx context.Context, e revoker.Request) (revoker.Ended, error) {
	return c.Revoker.Revoke(ctx, e)
}
