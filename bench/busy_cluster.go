package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sallyport-gateway/sallyport/bench/editor"
	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/staff"
	"github.com/sallyport-gateway/sallyport/bench/watch"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

const (
	// burstPatience limits a burst, and the wait for a calm cluster before and after it.
	burstPatience = 150 * time.Second
	// probesPerBurst is how many revocations and health checks cover that time.
	probesPerBurst = 16
	// maxRegulars is the number of people, each with a connection, who send the bursts of requests.
	maxRegulars = 50
)

// busyCluster is three voters with the default preset, and the people who send bursts to its leader.
type busyCluster struct {
	trio
	label, program      string
	processors, clients int
	reportDir           string

	// regulars have used the gateway before a burst. newcomers have only signed in.
	regulars, newcomers []*editor.SignIn
}

// busyOffice has tokens that outlast the run, so that no refreshes add to a burst's CPU time.
func busyOffice() peer.OfficeConfig {
	return peer.OfficeConfig{
		Upstreams: staff.Upstreams, Accounts: staff.Accounts, Sizes: staff.Company, TokenLifetime: 1000 * time.Hour, HasRedacted: true,
	}
}

// start starts the cluster. The caller must close it, also after an error.
func (c *busyCluster) start(ctx context.Context) error {
	if err := prepare(c.reportDir); err != nil {
		return err
	}
	// Loopback is too fast for compression. With this flag, the clients that ask for gzip count as distant.
	options := peer.Options{
		Flags: []string{"--compression", "always"}, Processors: c.processors, MemoryLimit: 3000 * megabyte, LogDir: c.reportDir,
	}
	people := c.clients + min(c.clients, maxRegulars)
	if _, err := c.startOffice(ctx, options, c.program, busyOffice(), people); err != nil {
		return err
	}
	var everybody crowd
	everybody.prepare(c.nodes, populationOptions{parallel: 16, isGenerated: true})
	signIns, err := everybody.signIn(ctx, people)
	if err != nil {
		return err
	}
	c.newcomers, c.regulars = signIns[:c.clients], signIns[c.clients:]
	return nil
}

// awaitCalm waits until all nodes are ready in one term, and their states have just been confirmed.
func (c *busyCluster) awaitCalm(ctx context.Context) (leader *peer.Gateway, term uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, burstPatience)
	defer cancel()
	for range retry.Poll(ctx, 100*time.Millisecond) {
		if leader, term, err = c.checkCalm(ctx); err == nil {
			return leader, term, nil
		}
	}
	return nil, 0, fmt.Errorf("wait for a calm cluster: %w", err)
}

func (c *busyCluster) checkCalm(ctx context.Context) (leader *peer.Gateway, term uint64, _ error) {
	const usualStaleness = 2 * time.Second
	for _, n := range c.nodes {
		status, err := n.Admin.Status(ctx)
		if err != nil {
			return nil, 0, err
		}
		term = cmp.Or(term, status.Term)
		if !status.Ready || status.Term != term || time.Duration(status.Staleness) > usualStaleness {
			return nil, 0, fmt.Errorf("%s is behind the others, or not ready: %q", n.Name, status.Problems)
		}
		if status.State == "leader" {
			leader = n
		}
	}
	if leader == nil {
		return nil, 0, errors.New("the cluster has no leader")
	}
	return leader, term, nil
}

// measure sends one burst to the leader.
func (c *busyCluster) measure(ctx context.Context, b burst) (r burstResult, err error) {
	r = burstResult{burst: b, program: c.label, processors: c.processors, count: b.perClient * c.clients}
	leader, termBefore, err := c.awaitCalm(ctx)
	if err != nil {
		return r, err
	}
	plan := watch.Plan{Nodes: dataDirsOf(c.nodes), Interval: 250 * time.Millisecond, Origin: leader.Origin, AdminToken: leader.OwnerToken()}
	plan.Tokens, err = leader.Agents(ctx, probesPerBurst)
	if err != nil {
		return r, err
	}
	s := &sender{cluster: c, leader: leader, count: r.count}
	defer s.running.Wait()
	sending, disconnect := context.WithTimeout(ctx, burstPatience)
	defer disconnect()
	send, err := b.prepare(s, sending)
	if err != nil {
		return r, err
	}
	runtime.GC()
	saveProfiles := c.startProfiles(ctx, leader, b.name)
	r.Result, err = watch.During(ctx, plan, func() error {
		began, before := time.Now(), leader.Totals().CPU
		send()
		r.took, r.cpu = time.Since(began), leader.Totals().CPU-before
		_, termAfter, err := c.awaitCalm(ctx) // staleness rises until an election has ended
		r.elections = int(termAfter - termBefore)
		return err
	})
	for _, failure := range r.Failures {
		s.noteFailure(errors.New(failure))
	}
	r.failed = s.verdict()
	return r, errors.Join(err, saveProfiles())
}

func (c *busyCluster) startProfiles(ctx context.Context, leader *peer.Gateway, burst string) (save func() error) {
	var profiling errgroup.Group
	ended := make(chan struct{})
	if c.reportDir != "" {
		profiling.Go(func() error { return profileNode(ctx, ended, leader, filepath.Join(c.reportDir, burst)) })
	}
	return func() error {
		close(ended)
		return profiling.Wait()
	}
}

func dataDirsOf(nodes []*peer.Gateway) (dirs []string) {
	for _, n := range nodes {
		dirs = append(dirs, n.Data())
	}
	return dirs
}
