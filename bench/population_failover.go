package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/editor"
	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// killNode kills a node, and measures how long its editors take to have a stream and a complete list at the others.
func (p *population) killNode(ctx context.Context, editors, working []*editor.Editor) error {
	victim := p.cluster.leader(ctx, p.cluster.nodes)
	if victim < 0 {
		return errors.New("the cluster has no leader")
	}
	if p.options.kill == "follower" {
		victim = (victim + 1) % len(p.cluster.nodes)
	}
	isAtVictim := func(e *editor.Editor) bool { return e.Node() == victim }
	displaced := len(slices.DeleteFunc(slices.Clone(editors), func(e *editor.Editor) bool { return !isAtVictim(e) }))
	p.killed = p.cluster.nodes[victim]
	p.crowd.expectsRetries.Store(true)
	_, err := p.watchedPhase(ctx, "failover", func() error {
		if err := p.killed.Kill(); err != nil {
			return err
		}
		stop := p.keepCalling(ctx, slices.DeleteFunc(slices.Clone(working), isAtVictim))
		defer stop()
		return p.awaitRecovery(ctx, editors, isAtVictim)
	})
	if err == nil {
		name := fmt.Sprintf("until the %d editors of the killed %s are back", displaced, p.options.kill)
		p.goal(name, "%.1f s", p.recovery.Seconds(), 120, false)
	}
	return err
}

func (p *population) awaitRecovery(ctx context.Context, editors []*editor.Editor, isAtVictim func(*editor.Editor) bool) error {
	began := time.Now()
	if p.maxRecovery > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, p.maxRecovery)
		defer cancel()
	}
	err := awaitReady(ctx, editors, isAtVictim)
	p.recovery, p.hasGivenUp = time.Since(began), err != nil
	if err != nil {
		return fmt.Errorf("the editors were not all back after %s: %w", p.recovery.Round(time.Second), err)
	}
	return nil
}

// keepCalling has each editor call once a second, without waiting for its earlier calls. stop reports how many calls have failed.
// Their latency is left out, because most of it arises in this process, which reads the lists of all returning editors.
func (p *population) keepCalling(ctx context.Context, working []*editor.Editor) (stop func()) {
	during, end := context.WithCancel(ctx)
	var calls, failures atomic.Int64
	call := func(e *editor.Editor) {
		calls.Add(1)
		if err := e.Call(ctx, peer.OfficeUpstream(0)+"__t0"); err != nil {
			failures.Add(1)
			p.crowd.noteFailure(err)
		}
	}
	var calling sync.WaitGroup
	calling.Go(func() {
		for range retry.Poll(during, time.Second) {
			for _, e := range working {
				calling.Go(func() { call(e) })
			}
		}
	})
	return func() {
		end()
		calling.Wait()
		p.ceiling(fmt.Sprintf("failed calls at the remaining nodes, of %d", calls.Load()), float64(failures.Load()), 0, 0, "")
	}
}
