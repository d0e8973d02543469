package main

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/google/pprof/profile"
	"golang.org/x/sync/errgroup"

	"github.com/sallyport-gateway/sallyport/bench/peer"
)

// cpuProfileSeconds is the length of one part of a CPU profile. A node must be told the length in advance, but that of a phase is unknown.
const cpuProfileSeconds = 3

// startProfiles starts profiling the nodes if there is a report folder. save ends that, and writes PHASE.nodeN.KIND.pprof there.
func (p *population) startProfiles(ctx context.Context, phase string) (save func() error) {
	dir := p.callOptions.report
	if dir == "" {
		return func() error { return nil }
	}
	during, endPhase := context.WithCancel(ctx)
	var profiling errgroup.Group
	for i, n := range p.cluster.nodes {
		if n != p.killed {
			profiling.Go(func() error {
				return profileNode(ctx, during.Done(), n, filepath.Join(dir, fmt.Sprint(phase, ".node", i+1)))
			})
		}
	}
	return func() error {
		endPhase()
		return profiling.Wait()
	}
}

// profileNode saves a node's CPU profile until phaseEnded is closed, and its heap and goroutines after that.
func profileNode(ctx context.Context, phaseEnded <-chan struct{}, n *peer.Gateway, prefix string) error {
	var parts []*profile.Profile
	for isOver := false; !isOver; {
		part, err := fetchProfile(ctx, n.Ops, fmt.Sprint("profile?seconds=", cpuProfileSeconds))
		if err != nil {
			return fmt.Errorf("profile %s: %w", n.Name, err)
		}
		parts = append(parts, part)
		select {
		case <-phaseEnded:
			isOver = true
		default:
		}
	}
	cpu, err := profile.Merge(parts)
	if err != nil {
		return err
	}
	if err := writeProfile(prefix+".cpu.pprof", cpu); err != nil {
		return err
	}
	for kind, path := range map[string]string{"heap": allocsProfile, "goroutine": "goroutine"} {
		snapshot, err := fetchProfile(ctx, n.Ops, path)
		if err != nil {
			return fmt.Errorf("profile %s: %w", n.Name, err)
		}
		if err := writeProfile(prefix+"."+kind+".pprof", snapshot); err != nil {
			return err
		}
	}
	return nil
}

// collectGarbage returns a node's heap profile and metrics at a moment when its heap has only live data.
func collectGarbage(ctx context.Context, n *peer.Gateway) (heap *profile.Profile, metrics map[string]float64, err error) {
	for range 2 { // the second collection empties the pools
		if heap, err = fetchProfile(ctx, n.Ops, allocsProfile); err != nil {
			return nil, nil, err
		}
	}
	metrics, err = readMetrics(ctx, n.Server)
	return heap, metrics, err
}
