package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Form creates the cluster on a bootstrapped node: the cluster id, the CA, the keyrings and this node's record, all in one write. It does
// nothing if the cluster already exists.
func (n *Node) Form(ctx context.Context) error {
	if _, ok := n.Read().Cluster(); ok {
		return nil
	}
	records, open, err := keyrings.First(n.id, n.Region(), n.identity.Wrap.Public())
	if err != nil {
		return err
	}
	c := raftfsm.Cluster{ID: strings.ToLower(rand.Text()[:13]), CAGeneration: 1}
	ca, err := crypto.NewAuthority(c.ID, time.Now())
	if err != nil {
		return err
	}
	key, err := ca.Key()
	if err != nil {
		return err
	}
	c.CACert = ca.CertPEM()
	c.CAKey, err = open[raftfsm.KeyringControl].Seal(key, caBinding(&c))
	if err != nil {
		return fmt.Errorf("seal the CA's key: %w", err)
	}
	gossip, err := newGossipKey(open[raftfsm.KeyringSession], c.ID, 1)
	if err != nil {
		return err
	}
	c.GossipKeys = []raftfsm.GossipKey{gossip}
	m := raftfsm.Node{
		ID: n.id, Role: raftfsm.RoleVoter, Region: n.Region(), KeyHash: n.identity.Key.Hash(),
		WrapKey: n.identity.Wrap.Public(),
	}
	request, err := n.identity.Key.Request(crypto.Identity{Cluster: c.ID, Node: n.id, Role: string(m.Role)})
	if err != nil {
		return err
	}
	_, public, err := crypto.ParseRequest(request)
	if err != nil {
		return err
	}
	issued, err := issueCertificates(ca, &c, &m, *n.self.Load(), public, n.cfg.Hosts, 1)
	if err != nil {
		return err
	}
	if err := n.identity.Install(issued); err != nil {
		return err
	}
	command := &raftfsm.SetCluster{Time: time.Now().UnixMilli(), Cluster: c, Node: m, Keyrings: records}
	if _, err := n.writer.commit(ctx, command, raftfsm.RequestID{}, ""); err != nil && !errors.Is(err, raftfsm.ErrExists) {
		return fmt.Errorf("write the cluster's record: %w", err)
	}
	if err := n.writer.raiseLevel(ctx); err != nil {
		return fmt.Errorf("record the cluster's command level: %w", err)
	}
	return n.dir.Update(n.Read(), n.departure.dropPeer)
}
