package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const votersRegion, edgeRegion = "home", "abroad"

// layout describes a cluster with one edge. All its nodes are equally far from each other, and next to the clients and servers.
type layout struct {
	name     string
	voters   int // 1 or 3
	preset   cluster.Preset
	peerHost string // as in peer.Options
}

// edgeCluster is a running layout. Its trio holds the voters.
type edgeCluster struct {
	layout
	trio
	edge *peer.Gateway
}

// start starts the nodes. close stops them, also after an error.
func (c *edgeCluster) start(ctx context.Context, program string) error {
	options := peer.Options{Flags: []string{"--preset", string(c.preset), "--region", votersRegion}, PeerHost: c.peerHost}
	first, err := peer.StartEmptyGateway(ctx, options, program)
	if err != nil {
		return err
	}
	c.add(first)
	c.edge, err = first.Join(ctx, "edge", raftfsm.RoleEdge, "--region", edgeRegion)
	if err != nil {
		return err
	}
	c.stop = append(c.stop, c.edge.Close)
	if c.voters == 1 {
		return nil
	}
	return c.grow(ctx)
}

// replaceLeader kills the leader, and returns the time until a write has succeeded through each other node. It then starts the node again.
func (c *edgeCluster) replaceLeader(ctx context.Context) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, testnode.Patience)
	defer cancel()
	// A voter's timer starts with the voter, and runs for up to four seconds. The random wait lets kills meet it in every phase.
	if err := retry.Sleep(ctx, rand.N(4*time.Second)); err != nil {
		return 0, err
	}
	if err := writeAtEach(ctx, c.nodes); err != nil {
		return 0, err
	}
	leads := c.leader(ctx, c.nodes)
	if leads < 0 {
		return 0, errors.New("the cluster has no leader")
	}
	killed := time.Now()
	if err := c.nodes[leads].Kill(); err != nil {
		return 0, err
	}
	if err := writeAtEach(ctx, slices.Concat(c.nodes[:leads], c.nodes[leads+1:], []*peer.Gateway{c.edge})); err != nil {
		return 0, err
	}
	pause := time.Since(killed)
	return pause, c.nodes[leads].Restart(ctx)
}
