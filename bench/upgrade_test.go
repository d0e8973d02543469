//go:build upgrade

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/editor"
	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/config"
)

// Simulated editors, on both older and current MCP revisions, sign in to a cluster that runs the last release. The nodes are then upgraded
// one by one. After each upgrade, every editor must have a notification stream and a complete tool list, and must be able to renew its
// token and call every kind of upstream. The upgraded node itself must serve editors too.
func TestUpgradeKeepsEditorsSignedInAndWorking(t *testing.T) {
	options := populationOptions{editors: 30, upstreams: 8, accounts: 2, parallel: 4, preset: "many-regions"}
	p := &population{suite: newSuite(io.Discard), options: options}
	p.program = filepath.Join(os.Getenv("RELEASED"), "sallyport")
	err := p.run(t.Context(), func(ctx context.Context) error {
		signIns, err := p.crowd.signIn(ctx, p.options.editors)
		if err != nil {
			return err
		}
		editors := p.crowd.startEditors(ctx, signIns)
		if err := p.callEverything(ctx, editors); err != nil {
			return fmt.Errorf("before the upgrade: %w", err)
		}
		for i, node := range p.cluster.nodes {
			if err := node.Upgrade(ctx, "../bin/sallyport"); err != nil {
				return fmt.Errorf("upgrade %s: %w", node.Name, err)
			}
			if err := p.awaitWrites(ctx); err != nil {
				return err
			}
			for _, signIn := range signIns {
				signIn.Expire()
			}
			if err := p.callEverything(ctx, editors); err != nil {
				return fmt.Errorf("after the upgrade of %s: %w", node.Name, err)
			}
			if err := p.checkUpgradedNode(ctx, i, signIns); err != nil {
				return fmt.Errorf("at the upgraded %s: %w", node.Name, err)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d of %d lists were incomplete while nodes were replaced", p.crowd.partialLists.Load(), p.crowd.lists.Load())
}

// Editors sign in while the current build runs with --compatible-with. After a rollback, the last release must accept their client ids,
// tokens, sessions and connected accounts.
func TestUpgradeRollbackKeepsNewEditorsSignedIn(t *testing.T) {
	options := populationOptions{editors: 4, upstreams: 8, accounts: 2, parallel: 4, preset: "many-regions"}
	p := &population{suite: newSuite(io.Discard), options: options}
	p.program = filepath.Join(os.Getenv("RELEASED"), "sallyport")
	err := p.run(t.Context(), func(ctx context.Context) error {
		if err := p.replaceAll(ctx, "../bin/sallyport", "SALLYPORT_COMPATIBLE_WITH="+config.PreviousRelease); err != nil {
			return err
		}
		signIns, err := p.crowd.signIn(ctx, p.options.editors)
		if err != nil {
			return err
		}
		editors := p.crowd.startEditors(ctx, signIns)
		if err := p.callEverything(ctx, editors); err != nil {
			return fmt.Errorf("after the upgrade: %w", err)
		}
		if err := p.replaceAll(ctx, p.program, "SALLYPORT_COMPATIBLE_WITH="); err != nil {
			return err
		}
		if err := p.callEverything(ctx, editors); err != nil {
			return fmt.Errorf("after going back: %w", err)
		}
		for _, signIn := range signIns {
			signIn.Expire()
		}
		return p.callEverything(ctx, editors)
	})
	if err != nil {
		t.Fatal(err)
	}
}

// replaceAll restarts the cluster's nodes one at a time with the given executable, as in a rolling upgrade.
func (p *population) replaceAll(ctx context.Context, program string, env ...string) error {
	for _, node := range p.cluster.nodes {
		if err := node.Upgrade(ctx, program, env...); err != nil {
			return fmt.Errorf("start %s with %s: %w", node.Name, program, err)
		}
		if err := p.awaitWrites(ctx); err != nil {
			return err
		}
	}
	return nil
}

// checkUpgradedNode checks that an upgraded node serves editors of both the older and the current MCP revision. It needs new editors,
// because the node's previous ones failed over to other nodes during the restart.
func (p *population) checkUpgradedNode(ctx context.Context, node int, signIns []*editor.SignIn) error {
	for i, isModern := range []bool{false, true} {
		// This first run only fills the restarted node's caches. Its tool list may omit a slow upstream, so incomplete lists are ignored.
		if _, err := p.workAt(ctx, node, signIns[i], isModern); err != nil {
			return err
		}
		// The second run must get complete tool lists, because all nodes are up and the first run has filled this node's caches.
		shortfalls, err := p.workAt(ctx, node, signIns[i], isModern)
		if err := errors.Join(append(shortfalls, err)...); err != nil {
			return fmt.Errorf("with all nodes settled: %w", err)
		}
	}
	return nil
}

// workAt starts new editors until the load balancer connects one to the given node. That editor then calls every upstream. The returned
// slice has an error for each incomplete tool list that the editor received.
func (p *population) workAt(ctx context.Context, node int, signIn *editor.SignIn, isModern bool) (shortfalls []error, err error) {
	const attempts = 20
	for range attempts {
		shortfalls = nil
		e := editor.New(editor.Config{
			Balancer: p.crowd.balancer, SignIn: signIn, IsModern: isModern, Tools: p.options.office().Tools(),
			OnError: p.crowd.noteRetry, OnList: func(shortfall error) {
				if shortfall != nil {
					shortfalls = append(shortfalls, shortfall)
				}
			},
		})
		running, stop := context.WithCancel(ctx)
		started := make(chan struct{})
		var stopped sync.WaitGroup
		stopped.Go(func() { e.Run(running, func() { close(started) }) })
		<-started
		isAtNode := e.Node() == node
		if isAtNode {
			err = p.callEverything(ctx, []*editor.Editor{e})
		}
		stop()
		stopped.Wait()
		switch {
		case isAtNode && e.Node() != node:
			return shortfalls, fmt.Errorf("an editor lost its connection, and went on at %s", p.cluster.nodes[e.Node()].Name)
		case isAtNode:
			return shortfalls, err
		}
	}
	return nil, fmt.Errorf("none of %d editors reached the node", attempts)
}

// awaitWrites waits until every node reaches the leader, because a node of the released version refuses to renew tokens until then.
func (p *population) awaitWrites(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	for _, node := range p.cluster.nodes {
		for range retry.Poll(ctx, 100*time.Millisecond) {
			if _, err = node.Agents(ctx, 1); err == nil {
				break
			}
		}
		if err != nil {
			return fmt.Errorf("write through %s: %w", node.Name, err)
		}
	}
	return nil
}

func (p *population) callEverything(ctx context.Context, editors []*editor.Editor) error {
	if err := awaitReady(ctx, editors, nil); err != nil {
		return err
	}
	for i, e := range editors {
		for u := range p.options.upstreams {
			if err := e.Call(ctx, peer.OfficeUpstream(u)+"__t0"); err != nil {
				return fmt.Errorf("editor %d at upstream %d: %w", i, u, err)
			}
		}
	}
	return nil
}
