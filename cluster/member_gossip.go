package cluster

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/gossip"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// gossiper runs this node's side of the gossip protocol.
type gossiper struct {
	*replica
	keyRotator *keyRotator
	revoker    *revoker
	listen     string
	listener   *gossip.Listener
	load       func() (calls int, draining bool)
	onMessage  func([]byte)
	preset     Preset

	gossip atomic.Pointer[gossip.Gossip] // nil until this node can decrypt the gossip keys

	// Only runGossip uses the following.
	advertised string             // the address with which gossip was started
	unwatch    context.CancelFunc // stops notifyReachable and contactMembers
}

// runGossip starts gossip as soon as this node can decrypt the gossip keys, and switches keys when they are rotated. When the node stops,
// it announces that to the other nodes.
func (gs *gossiper) runGossip(ctx context.Context) {
	for {
		view := gs.Read()
		cluster, keyrings := view.WatchCluster(), view.WatchKeyrings()
		if _, formed := view.Cluster(); formed {
			health.ReportJob(ctx, gs.syncGossipKeys())
		}
		bounded, cancel := context.WithTimeout(ctx, retry.UntilBeat(5*time.Second))
		raftfsm.WaitAny(bounded, cluster, keyrings)
		cancel()
		if ctx.Err() != nil {
			gs.stopGossip()
			return
		}
	}
}

func (gs *gossiper) syncGossipKeys() error {
	secrets, err := gs.keyRotator.GossipKeys()
	if err != nil {
		return err
	}
	var keys [][]byte
	for _, s := range secrets {
		keys = append(keys, s.Expose())
	}
	addr := gs.self.Load().GossipAddr
	if g := gs.gossip.Load(); g != nil {
		if addr == gs.advertised {
			return g.SetKeys(keys)
		}
		gs.stopGossip() // memberlist cannot change its address while it runs
	}
	c, _ := gs.Read().Cluster()
	g, err := gossip.Start(gossip.Config{
		Node: gs.id, Listen: gs.listen, Listener: gs.listener, Advertise: addr, Label: c.ID, Keys: keys, Self: gs.gossipMeta,
		Allowed: func(id string) bool { _, ok := gs.dir.Lookup(id); return ok },
		Peers:   gs.dir.GossipAddrs, WAN: gs.preset == ManyRegions, OnBroadcast: gs.onMessage, Logger: gs.log.With("component", "gossip"),
	})
	if err != nil {
		return err
	}
	gs.gossip.Store(g)
	watching, unwatch := context.WithCancel(gs.ctx)
	gs.advertised, gs.unwatch = addr, unwatch
	gs.work.Keep(watching, func(ctx context.Context) { gs.notifyReachable(ctx, g) })
	gs.work.Go(func() { gs.contactMembers(watching, g) })
	return nil
}

// contactMembers introduces this node to the others. It runs beside runGossip, because a member that does not answer holds it up for many
// seconds, during which runGossip must report its health and follow key rotations. After a failure, gossip tries again by itself.
func (gs *gossiper) contactMembers(ctx context.Context, g *gossip.Gossip) {
	const enough = 16 // how many members to contact; each of them reports all the others
	addrs := gs.dir.GossipAddrs()
	if _, err := g.Join(ctx, addrs[:min(enough, len(addrs))]); err != nil {
		gs.log.Debug("gossip has reached no other member yet", "error", err)
	}
}

// Broadcast sends a message to all nodes; see gossip.Gossip.Broadcast. The message is dropped if gossip is not running.
func (gs *gossiper) Broadcast(name string, message []byte) error {
	g := gs.gossip.Load()
	if g == nil {
		return nil
	}
	return g.Broadcast(name, message)
}

// SignMessage signs a message with this node's key. Gossip does not authenticate senders, so messages need their own signature.
func (gs *gossiper) SignMessage(what string, message []byte) ([]byte, error) {
	return gs.identity.Key.SignMessage(what, message)
}

// IsSignedBy reports whether voucher is a signature that the node id made with SignMessage for this purpose (what) and message. It is
// false for a node that is no longer a member.
func (gs *gossiper) IsSignedBy(id, what string, message, voucher []byte) bool {
	m, ok := gs.Read().Node(id)
	return ok && !m.Removed() && crypto.VerifyVoucher(m.KeyHash, what, message, voucher) == nil
}

// notifyReachable tells the revocation sender when a node comes back, so that pending revocations reach it immediately.
func (gs *gossiper) notifyReachable(ctx context.Context, g *gossip.Gossip) {
	alive := map[string]bool{}
	for {
		changed := g.Changed()
		for _, m := range g.Members() {
			if m.State == gossip.Alive && !alive[m.ID] {
				gs.revoker.sender.Reachable(m.ID)
			}
			alive[m.ID] = m.State == gossip.Alive
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

func (gs *gossiper) gossipMeta() gossip.Meta {
	self := gs.self.Load()
	m := gossip.Meta{Region: gs.Region(), URL: self.URL, Cluster: self.ClusterAddr, Version: self.Version, Level: self.Level}
	if gs.load != nil {
		calls, draining := gs.load()
		m.Load, m.Draining = uint16(min(calls, math.MaxUint16)), draining
	}
	return m
}

// stopGossip announces that this node is stopping, so that other nodes need not detect a failure.
func (gs *gossiper) stopGossip() {
	g := gs.gossip.Swap(nil)
	if g == nil {
		return
	}
	gs.unwatch()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if err := g.Leave(ctx); err != nil {
		gs.log.Debug("cannot announce by gossip that this node is stopping", "error", err)
	}
}

// Liveness returns a node's state according to gossip. It returns false for every node if gossip is not running.
func (gs *gossiper) Liveness(id string) (gossip.Member, bool) {
	g := gs.gossip.Load()
	if g == nil {
		return gossip.Member{}, false
	}
	return g.Member(id)
}
