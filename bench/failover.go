package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/report"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/load"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// trio is a cluster of node processes, usually three.
type trio struct {
	nodes []*peer.Gateway
	stop  []func() error
}

// startTrio starts a cluster in front of one upstream.
func startTrio(ctx context.Context, program string) (t *trio, err error) {
	t = &trio{}
	defer func() {
		if err != nil {
			err = errors.Join(err, t.close())
		}
	}()
	upstream, err := peer.Upstream(peer.Plain)
	if err != nil {
		return t, err
	}
	t.stop = append(t.stop, upstream.Close)
	first, err := peer.StartGateway(ctx, program, upstream)
	if err != nil {
		return t, err
	}
	t.add(first)
	return t, t.grow(ctx)
}

// grow joins two nodes to the first, and waits until they vote. close stops all three, also after an error.
func (t *trio) grow(ctx context.Context) error {
	first := t.nodes[0]
	first.Name = "node 1"
	for _, name := range []string{"node 2", "node 3"} {
		n, err := first.Join(ctx, name, raftfsm.RoleVoter)
		if err != nil {
			return err
		}
		t.add(n)
	}
	return t.awaitVotes(ctx)
}

func (t *trio) add(n *peer.Gateway) {
	t.nodes = append(t.nodes, n)
	t.stop = append(t.stop, n.Close)
}

func (t *trio) close() error {
	errs := make([]error, 0, len(t.stop))
	for i := len(t.stop) - 1; i >= 0; i-- {
		errs = append(errs, t.stop[i]())
	}
	return errors.Join(errs...)
}

// awaitVotes waits until all nodes are voters.
func (t *trio) awaitVotes(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, 2*time.Minute, errors.New("not all nodes became voters within two minutes"))
	defer cancel()
	for {
		members, err := t.nodes[0].Admin.Members(ctx)
		votes := 0
		for _, m := range members {
			if m.Voter {
				votes++
			}
		}
		if err == nil && votes == len(t.nodes) {
			return nil
		}
		if err := retry.Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
}

// leader returns the index of the leader according to the asked nodes, or -1 if they know none.
func (t *trio) leader(ctx context.Context, asked []*peer.Gateway) int {
	for _, n := range asked {
		list, err := n.Nodes(ctx)
		if err != nil {
			continue
		}
		for _, known := range list.Items {
			for i, one := range t.nodes {
				if known.Leader && known.URL == one.Origin {
					return i
				}
			}
		}
	}
	return -1
}

// benchFailover runs the scenario "failover".
func benchFailover(ctx context.Context, args []string, out io.Writer) error {
	o, err := parseCalls("failover", args)
	if err != nil {
		return err
	}
	if len(o.targets) > 0 {
		return errors.New("failover kills a node, so it works only on its own cluster: omit the URL")
	}
	if err := prepare(o.report); err != nil {
		return err
	}
	b := newBench(out)
	if _, err := b.failover(ctx, o); err != nil {
		return err
	}
	return b.finish(o.report)
}

// failover kills the leader of three nodes while the other two serve calls. It returns the time until a write has succeeded through each of
// them.
func (b *bench) failover(ctx context.Context, o callOptions) (time.Duration, error) {
	t, err := startTrio(ctx, o.sallyport())
	if err != nil {
		return 0, err
	}
	wrote, err := b.killLeader(ctx, o, t)
	return wrote, errors.Join(err, t.close())
}

func (b *bench) killLeader(ctx context.Context, o callOptions, t *trio) (time.Duration, error) {
	leads := t.leader(ctx, t.nodes)
	if leads < 0 {
		return 0, errors.New("the cluster has no leader")
	}
	on := server{name: "the two nodes that stay"}
	var others []*peer.Gateway
	for i, n := range t.nodes {
		if i != leads {
			others = append(others, n)
			on.targets = append(on.targets, load.Target{URL: n.URL, Token: crypto.SecretString(n.Token), Roots: n.Roots, Protocol: o.protocol})
		}
	}
	request := o.makeRequest()
	rate := cmp.Or(o.rate, 200)
	type change struct {
		events []report.Event
		gap    time.Duration // the time without a leader
		wrote  time.Duration // the time until a write had succeeded through each of the two remaining nodes
		error
	}
	changed := make(chan change, 1)
	began := time.Now()
	go func() {
		var c change
		defer func() { changed <- c }() // runs after the deferred function below
		c.error = retry.Sleep(ctx, o.length/3)
		if c.error != nil {
			return
		}
		killed := time.Now()
		c.events = append(c.events, report.Event{At: killed.Sub(began), What: "leader killed"})
		c.error = t.nodes[leads].Kill()
		if c.error != nil {
			return
		}
		written := make(chan error, 1)
		go func() { written <- writeAtEach(ctx, others) }()
		defer func() {
			c.error = errors.Join(c.error, <-written)
			c.wrote = time.Since(killed)
		}()
		for {
			if now := t.leader(ctx, others); now >= 0 && now != leads {
				c.gap = time.Since(killed)
				c.events = append(c.events, report.Event{At: time.Since(began), What: "new leader"})
				return
			}
			c.error = retry.Sleep(ctx, 10*time.Millisecond)
			if c.error != nil {
				return
			}
		}
	}()
	run, err := b.measure(ctx, scenario{
		name: "calls while the leader dies", request: request, connections: o.connections, workers: o.workers, rate: rate, length: o.length,
	}, on)
	if err != nil {
		return 0, err
	}
	select {
	case c := <-changed:
		run.Events = c.events
		if c.error == nil {
			b.Tables = append(b.Tables, &report.Table{Title: "Leader failure", Columns: []string{
				"CALLS", "FAILED", "SLOWEST", "NO LEADER FOR", "WRITES RESUMED AFTER",
			}, Rows: [][]string{{
				fmt.Sprint(run.Requests), fmt.Sprint(run.Failed()), run.At(100).String(), c.gap.Round(time.Millisecond).String(),
				c.wrote.Round(time.Millisecond).String(),
			}}})
		}
		return c.wrote, c.error
	case <-time.After(time.Minute):
		return 0, errors.New("no new leader was elected within a minute")
	}
}

// newAgent returns an agent with an unused name, so that storing it needs a commit.
func newAgent() *manifest.Agent {
	return &manifest.Agent{Envelope: envelope(manifest.KindAgent, "Agent"+rand.Text())}
}

// writeAtEach retries a write at each node until all have succeeded.
func writeAtEach(ctx context.Context, nodes []*peer.Gateway) error {
	var writing errgroup.Group
	for _, n := range nodes {
		writing.Go(func() error {
			a := newAgent()
			for {
				_, err := n.Admin.Put(ctx, a, client.PutOptions{})
				if err == nil || ctx.Err() != nil {
					return err
				}
				if err := retry.Sleep(ctx, 10*time.Millisecond); err != nil {
					return err
				}
			}
		})
	}
	return writing.Wait()
}
