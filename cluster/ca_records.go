package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// trustedSelf returns the part of a node's self-description that the cluster accepts. No node can change its region. An edge also keeps the
// URL it was admitted with, or a compromised edge could send clients anywhere.
func trustedSelf(view raftfsm.View, m *raftfsm.Node, self Self) Self {
	if m.Role != raftfsm.RoleVoter {
		self.URL = m.URL
	}
	self.Region = m.Region
	// The level can fall, because a node that has returned to the previous release would stop at a newer command.
	self.Level = max(self.Level, min(minLevel(view, m.Role), m.Level))
	return self
}

// recordUpdateInterval is the minimum time between two updates of a node's record, so that a node that keeps reporting new details cannot
// flood the Raft log.
const recordUpdateInterval = 5 * time.Second

// syncRecords is the leader task that copies the addresses and version that each member reports into its replicated record.
func (iss *issuer) syncRecords(ctx context.Context) {
	verified := map[string][2]uint64{}
	for range retry.Poll(ctx, time.Second) {
		var failed error
		for m := range iss.Read().Nodes() {
			if err := iss.syncRecord(ctx, m, verified); err != nil {
				failed = fmt.Errorf("update the membership record of node %s: %w", m.ID, err)
			}
		}
		health.ReportJob(ctx, errors.Join(failed, iss.writer.raiseLevel(ctx)))
	}
}

// syncRecord rewrites the record m if the node has reported different details, or if the current CA has not signed the record. verified
// avoids repeated signature checks: by node id, it holds the ModifyIndex of the node's record and of the cluster's record at the last
// check.
func (iss *issuer) syncRecord(ctx context.Context, m *raftfsm.Node, verified map[string][2]uint64) error {
	got, ok := iss.reports.latest(m.ID)
	self := got.Self
	if m.ID == iss.id {
		self, ok = *iss.self.Load(), true
	}
	if !ok || m.Removed() {
		return nil
	}
	self = trustedSelf(iss.Read(), m, self)
	if err := self.validate(); err != nil {
		return fmt.Errorf("the node reports an invalid description of itself: %w", err)
	}
	// Limit how often a node can cause a write. ModifyTime may lie in the future if a clock was ahead; without Abs, that would block updates
	// until then.
	if time.Since(time.UnixMilli(m.ModifyTime)).Abs() < recordUpdateInterval {
		return nil
	}
	c, formed := iss.Read().Cluster()
	if !formed {
		return nil
	}
	if self.ClusterAddr != m.ClusterAddr && !iss.prober.confirm(ctx, m, self.ClusterAddr) {
		self.ClusterAddr, self.GossipAddr = m.ClusterAddr, m.GossipAddr
	}
	now := Self{Region: m.Region, ClusterAddr: m.ClusterAddr, GossipAddr: m.GossipAddr, URL: m.URL, Version: m.Version, Level: m.Level}
	if versions := [2]uint64{m.ModifyIndex, c.ModifyIndex}; now == self && (verified[m.ID] == versions || isSignedBy(c.CACert, c.ID, m)) {
		verified[m.ID] = versions
		return nil
	}
	ca, c, err := iss.openCA()
	if err != nil {
		return err
	}
	next := *m
	if err := signRecord(ca, c.ID, &next, self, iss.state.Applied()); err != nil {
		return err
	}
	_, err = iss.writer.Apply(ctx, &raftfsm.PutNode{Time: time.Now().UnixMilli(), Node: next, Expect: &m.ModifyIndex})
	if errors.Is(err, raftfsm.ErrConflict) {
		return nil // the record changed meanwhile; syncRecords tries again in a second
	}
	return err
}

// signRecord copies a node's self-description into its record and signs the descriptor that clients receive.
func signRecord(ca *crypto.Authority, clusterID string, m *raftfsm.Node, self Self, index uint64) (err error) {
	m.ClusterAddr = self.ClusterAddr
	m.GossipAddr = self.GossipAddr
	m.Version = self.Version
	m.Level = self.Level
	m.URL, m.SignedIndex = self.URL, index
	m.Signature, err = ca.SignDescriptor(descriptorOf(clusterID, m))
	return err
}

func descriptorOf(clusterID string, m *raftfsm.Node) crypto.Descriptor {
	return crypto.Descriptor{Cluster: clusterID, Node: m.ID, Role: string(m.Role), Region: m.Region, URL: m.URL, Index: m.SignedIndex}
}

// isSignedBy reports whether the given CA signed the descriptor in a node's record.
func isSignedBy(caPEM []byte, clusterID string, m *raftfsm.Node) bool {
	trust, err := crypto.NewTrust(caPEM)
	return err == nil && trust.VerifyDescriptor(descriptorOf(clusterID, m), m.Signature) == nil
}
