package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// size describes a cluster. inRaft, if not zero, overrides how many edges are members of the Raft group.
type size struct{ voters, edges, inRaft int }

// benchCluster measures commits, revocations and failover for several cluster sizes. brief skips the large clusters.
func benchCluster(ctx context.Context, out io.Writer, brief bool) error {
	fmt.Fprint(out, "All nodes on this machine, over loopback, each with its log on the same disk: preset one-region.\n\n")
	const columns = "%-7v %-11v %-17v %-9v %-17v %-19v %s\n"
	fmt.Fprintf(out, columns, "VOTERS", "NON-VOTERS", "COMMIT p50/p99", "WRITES/s", "SEEN BY LAST NODE", "REVOKED EVERYWHERE", "FAILOVER")
	sizes := []size{{voters: 1}, {voters: 3}, {voters: 5}, {voters: 3, edges: 10}, {voters: 3, edges: 50}}
	if brief {
		sizes = sizes[:2]
	}
	for _, size := range sizes {
		row, err := measure(ctx, size.voters, size.edges)
		if err != nil {
			return fmt.Errorf("%d voters, %d non-voters: %w", size.voters, size.edges, err)
		}
		fmt.Fprintf(out, columns, row...)
	}
	return nil
}

func measure(ctx context.Context, voters, edges int) (row []any, err error) {
	g, err := newGroup(ctx, size{voters: voters, edges: edges})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, g.close()) }()
	if err := g.put(ctx, "warm"); err != nil {
		return nil, err
	}
	commits, err := g.commits(ctx)
	if err != nil {
		return nil, err
	}
	rate, err := g.throughput(ctx)
	if err != nil {
		return nil, err
	}
	seen, failover := "-", "-"
	if len(g.nodes) > 1 {
		times, err := g.visibility(ctx)
		if err != nil {
			return nil, err
		}
		seen = spread(times)
	}
	revoked, err := g.revocations(ctx, 30)
	if err != nil {
		return nil, err
	}
	if voters > 1 {
		took, err := g.failover(ctx)
		if err != nil {
			return nil, err
		}
		failover = fmt.Sprintf("%.2f s", took.Seconds())
	}
	return []any{voters, edges, spread(commits), fmt.Sprintf("%.0f", rate), seen, spread(revoked), failover}, nil
}

// apply commits a command on the current leader. It retries, because leadership can move on a busy machine.
func (g *group) apply(ctx context.Context, c raftfsm.Command) (raftfsm.Result, error) {
	for {
		if l := g.leader(); l != nil {
			res, err := l.Apply(ctx, c)
			if (!errors.Is(err, cluster.ErrNotLeader) && !errors.Is(err, cluster.ErrUnknownOutcome)) || ctx.Err() != nil {
				return res, err
			}
		}
		if err := retry.Sleep(ctx, 5*time.Millisecond); err != nil {
			return raftfsm.Result{}, err
		}
	}
}

func (g *group) put(ctx context.Context, name string) error {
	_, err := g.apply(ctx, &raftfsm.PutAgent{Time: time.Now().UnixMilli(), Agent: raftfsm.Agent{Name: name}})
	return err
}

// commits returns the latencies of sequential writes.
func (g *group) commits(ctx context.Context) (times []time.Duration, err error) {
	const writes = 300
	for i := range writes {
		began := time.Now()
		if err := g.put(ctx, fmt.Sprintf("c%d", i)); err != nil {
			return nil, err
		}
		times = append(times, time.Since(began))
	}
	return times, nil
}

// throughput returns the writes per second that concurrent writers achieve.
func (g *group) throughput(ctx context.Context) (perSecond float64, err error) {
	const writers, during = 64, 3 * time.Second
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	var done atomic.Int64
	var failed atomic.Pointer[error]
	began := time.Now()
	var work sync.WaitGroup
	for w := range writers {
		work.Go(func() {
			for i := 0; time.Since(began) < during; i++ {
				if err := g.put(ctx, fmt.Sprintf("t%d-%d", w, i%100)); err != nil {
					failed.Store(&err)
					return
				}
				done.Add(1)
			}
		})
	}
	work.Wait()
	if e := failed.Load(); e != nil {
		return 0, *e
	}
	return float64(done.Load()) / time.Since(began).Seconds(), nil
}

// visibility measures the time from a write until the last follower has applied it, in an idle cluster.
func (g *group) visibility(ctx context.Context) (times []time.Duration, err error) {
	const writes = 60
	for i := range writes {
		began := time.Now()
		res, err := g.apply(ctx, &raftfsm.PutAgent{Time: began.UnixMilli(), Agent: raftfsm.Agent{Name: fmt.Sprintf("v%d", i)}})
		if err != nil {
			return nil, err
		}
		for _, n := range g.nodes {
			if err := n.State().WaitApplied(ctx, res.Index); err != nil {
				return nil, err
			}
		}
		times = append(times, time.Since(began))
		if err := retry.Sleep(ctx, 150*time.Millisecond); err != nil { // let the cluster become idle again
			return nil, err
		}
	}
	return times, nil
}

// revocations measures the time from a token's revocation until every node has confirmed it.
func (g *group) revocations(ctx context.Context, tokens int) (times []time.Duration, err error) {
	for i := range tokens {
		id := fmt.Sprintf("gt-%d", i)
		token := raftfsm.GatewayToken{ID: id, Hash: [32]byte{1, byte(i)}, Agent: "warm"}
		if _, err := g.apply(ctx, &raftfsm.PutGatewayToken{Time: time.Now().UnixMilli(), Token: token}); err != nil {
			return nil, err
		}
		if err := retry.Sleep(ctx, 50*time.Millisecond); err != nil {
			return nil, err
		}
		began := time.Now()
		bounded, cancel := context.WithTimeout(ctx, 20*time.Second)
		p, err := g.nodes[0].Revoke(bounded, raftfsm.Revocation{ID: "rv-" + id, Kind: raftfsm.RevokeToken, Subject: id}, began.UnixMilli(), true)
		cancel()
		if err != nil {
			return nil, err
		}
		if len(p.Missing) > 0 {
			return nil, fmt.Errorf("%d of the nodes, such as %s, did not confirm a revocation within %v: if the CPU is saturated, run fewer nodes",
				len(p.Missing), p.Missing[0], time.Since(began).Round(time.Second))
		}
		times = append(times, time.Since(began))
	}
	return times, nil
}

// failover measures the time from killing the leader until a new leader commits a write.
func (g *group) failover(ctx context.Context) (time.Duration, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, time.Minute, errors.New("no leader was elected within a minute"))
	defer cancel()
	for g.leader() == nil {
		if err := retry.Sleep(ctx, 5*time.Millisecond); err != nil {
			return 0, err
		}
	}
	began := time.Now()
	if err := g.kill(g.leader()); err != nil {
		return 0, err
	}
	err := g.put(ctx, "failover")
	return time.Since(began), err
}

// spread formats the median and the 99th percentile.
func spread(times []time.Duration) string {
	slices.Sort(times)
	at := func(q float64) float64 { return float64(times[int(q*float64(len(times)-1))].Microseconds()) / 1000 }
	return fmt.Sprintf("%.1f / %.1f ms", at(0.5), at(0.99))
}
