package server

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/kubernetes"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
	"github.com/sallyport-gateway/sallyport/node/forward"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/node/keys/nodekey"
	"github.com/sallyport-gateway/sallyport/node/server/addresses"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	adminTokenFile = "admin.token"
	adminTokenTTL  = 24 * time.Hour

	// freshnessWait is how long a starting node waits for the leader to confirm its state. It then listens anyway, because revocations and
	// the commands that repair a lost quorum arrive through its listeners.
	freshnessWait = 15 * time.Second
	// allowanceWait replaces freshnessWait on a node that can serve under an allowance. It lets the node catch up first if it can.
	allowanceWait = 3 * time.Second
)

// seeds returns the addresses at which the node looks for its cluster.
func (n *Node) seeds() []string { return slices.Concat(n.joinAddresses, n.cfg.Seeds()) }

// enterCluster opens the replica, after joining a cluster if the node is new and does not bootstrap one.
func (n *Node) enterCluster(ctx context.Context) (err error) {
	n.key, err = nodekey.Open(ctx, n.dir, n.cfg.KeyURI(), n.dir.Cluster == "", n.log)
	if err != nil {
		return err
	}
	kek := n.key.KEK()
	var pods cluster.Pods
	if n.cfg.Kubernetes != "" {
		if pods, err = kubernetes.Open(n.cfg.Kubernetes, n.cfg.KubernetesDir, os.Getenv); err != nil {
			return err
		}
	}
	if err := n.joinCluster(ctx, kek, pods); err != nil {
		return fmt.Errorf("join the cluster: %w", err)
	}
	if n.dir.Cluster == "" && !n.cfg.Bootstrap {
		return noNodeError(n.cfg.DataDir)
	}
	n.cluster, err = cluster.Open(cluster.Config{
		DataDir: n.dir, KEK: kek, Conn: n.clusterConn, Self: n.self, Bootstrap: n.cfg.Bootstrap, Preset: cluster.Preset(n.cfg.Preset),
		MaxStaleness: n.cfg.MaxStaleness, ReplaceDead: n.cfg.ReplaceDeadVoter, Hosts: addresses.OwnHosts(n.cfg),
		Names: n.cfg.Names(), RemoveDeadEdge: n.cfg.RemoveDeadEdge, Seeds: n.seeds(), Pods: pods, WrappedKEK: n.key.Wrapped,
		PodVoters: n.cfg.PodVoters, PodSharedName: n.cfg.PodSharedName, RaftEdges: n.raftEdges,
		GossipListen: n.cfg.GossipListen, GossipListener: n.gossipPort, Load: n.load, AuthorRevoked: n.events.AuthorRevoked,
		LongestAllowance: access.LongestAllowance, ReadyAllowance: access.ReadyAllowance, RolledBack: n.events.RolledBack,
		FindAddresses: n.finder.Find, OnBroadcast: n.budget.Receive, Logger: n.log, Health: n.health, BootTime: n.bootTime,
		DrainOutbox: func(ctx context.Context) error { return n.creds.DrainOutbox(ctx) }, // openParts sets creds later
		Committed: func(ctx context.Context, commit cluster.Commit) {
			n.events.Committed(commit, forward.ClientAddress(ctx))
		},
	})
	n.clusterConn = nil // cluster.Open owns the socket, even if it fails
	return err
}

// joinCluster tries for --join-timeout in the command `node join`. With --join it retries until it succeeds.
func (n *Node) joinCluster(ctx context.Context, kek *crypto.KEK, pods cluster.Pods) error {
	join := cluster.JoinConfig{
		DataDir: n.dir, KEK: kek, Conn: n.clusterConn, Self: n.self, Token: n.joinToken, Pods: pods, Addresses: n.seeds(), Logger: n.log,
	}
	switch {
	case len(join.Addresses) == 0:
		return nil
	case len(n.joinAddresses) > 0:
		join.Patience = n.cfg.JoinTimeout
		return cluster.Join(ctx, join)
	}
	seek := cluster.SeekConfig{JoinConfig: join, Bootstrap: n.cfg.Bootstrap}
	if n.cfg.JoinTokenFile != "" {
		seek.ReadToken = func() (crypto.JoinToken, error) {
			text, err := textfile.ReadFile(n.cfg.JoinTokenFile, 4<<10)
			if err != nil {
				return crypto.JoinToken{}, fmt.Errorf("read the join token: %w", err)
			}
			return crypto.ParseJoinToken(strings.TrimSpace(string(text)))
		}
	}
	return cluster.Seek(ctx, seek)
}

// awaitState waits until the replica is confirmed to be fresh. A new node with --bootstrap creates the cluster first.
func (n *Node) awaitState(ctx context.Context) error {
	if n.cfg.Bootstrap && n.dir.Cluster == "" {
		if err := unlessFailed(n.cluster, func() error { return n.cluster.WaitEstablished(ctx) }); err != nil {
			return err
		}
		if err := n.cluster.Form(ctx); err != nil {
			return err
		}
	}
	if c, ok := n.cluster.Read().Cluster(); ok {
		if err := n.dir.Joined(c.ID); err != nil {
			return err
		}
	}
	limit, warning := freshnessWait, "the node listens, but serves no calls until its state is proved fresh"
	if _, err := n.cluster.Freshness().Within(access.LongestAllowance(n.cluster.Read())); err == nil && n.cluster.Freshness().IsOverdue() {
		limit, warning = allowanceWait, "the node serves only under its onStale allowance until its state is proved fresh"
	}
	wait, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := unlessFailed(n.cluster, func() error { return n.cluster.Freshness().Wait(wait) })
	if err != nil && wait.Err() == nil {
		return err
	}
	if err != nil {
		n.log.Warn(warning, "waited", limit.String(), "error", n.cluster.Freshness().LastError())
	}
	if n.cfg.Bootstrap {
		return ensureOwnerToken(ctx, n.cluster, n.dir, n.log)
	}
	return nil
}

// unlessFailed returns the result of f, or the cluster's fatal error if that comes first.
func unlessFailed(c *cluster.Node, f func() error) error {
	done := make(chan error, 1)
	task.Go(func() { done <- task.Run(f) })
	select {
	case err := <-c.Failed():
		return err
	case err := <-done:
		return err
	}
}

// ensureOwnerToken writes a new owner token to the data directory if no valid one exists. Anyone who can start the node with --bootstrap
// owns its data anyway, and an owner whose tokens have all expired needs a way in. The file is written before the commit, so that a crash
// in between leaves a useless file, which the next start replaces, and not a valid token that is lost.
func ensureOwnerToken(ctx context.Context, c *cluster.Node, dir *cluster.DataDir, log *slog.Logger) error {
	now := time.Now()
	for t := range c.Read().AdminTokens() {
		isValid := t.RevokedIndex == 0 && (t.ExpireTime == 0 || t.ExpireTime > now.UnixMilli())
		if isValid && t.Role == "owner" && t.Workload == "" {
			return nil
		}
	}
	if !c.Leads() || !c.Read().AllNodesSupport(&raftfsm.PutAdminToken{}) {
		log.Warn("no valid owner token exists: on a voter's machine, run `sallyport token issue --admin owner --data-dir DIR`")
		return nil
	}
	text, hash, err := crypto.NewToken(crypto.AdminToken)
	if err != nil {
		return err
	}
	if err := dir.WriteFile(adminTokenFile, []byte(text.ExposeString()+"\n")); err != nil {
		return err
	}
	token := raftfsm.AdminToken{
		ID: strings.ToLower(rand.Text()[:16]), Hash: hash, Role: "owner", Name: "bootstrap", ExpireTime: now.Add(adminTokenTTL).UnixMilli(),
	}
	if _, err := c.Apply(ctx, &raftfsm.PutAdminToken{Time: now.UnixMilli(), Token: token}); err != nil {
		return fmt.Errorf("write the first admin token: %w", err)
	}
	log.Info("wrote an admin token for the owner", "file", dir.File(adminTokenFile), "expires", now.Add(adminTokenTTL).UTC())
	return nil
}
