package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/bench/staff"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/outbox"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// storm configures the scenario "refresh". A storm is a burst of OAuth credentials that are all due for refresh at one token endpoint at
// about the same time.
type storm struct {
	credentials               int
	lifetime, window, loading time.Duration
	latency                   time.Duration
	limit                     int // the endpoint's rate limit, per second
	external                  externalServer
	sizes                     staff.Sizes
}

func parseStorm(args []string) (s storm, err error) {
	f := flag.NewFlagSet("sallyport-bench refresh", flag.ContinueOnError)
	f.IntVar(&s.credentials, "n", 100_000, "number of credentials (ignored with -refresh-tokens)")
	f.DurationVar(&s.lifetime, "life", 15*time.Minute, "lifetime of the access tokens")
	f.DurationVar(&s.window, "window", 5*time.Minute, "period within which all credentials become due")
	f.DurationVar(&s.loading, "loading", 0, "time allowed for creating the credentials first (default: depends on their number)")
	f.DurationVar(&s.latency, "latency", 50*time.Millisecond, "response time of the built-in token endpoint")
	f.IntVar(&s.limit, "limit", 500, "rate limit of the built-in token endpoint, per second")
	s.sizes.AddFlag(f)
	s.external.flags(f)
	if err := f.Parse(args); err != nil {
		return s, err
	}
	if s.external.tokenURL != "" || s.external.tokensFile != "" {
		if err := s.external.read(); err != nil {
			return s, err
		}
		s.credentials = len(s.external.tokens)
	}
	if f.NArg() > 0 || s.credentials < 1 || s.lifetime < 10*time.Second || s.window <= 0 || s.limit < 1 {
		return s, errors.New("usage: sallyport-bench refresh [-n 20000] [-life 3m] [-window 1m]")
	}
	s.loading = cmp.Or(s.loading, 10*time.Second+time.Duration(s.credentials)*5*time.Millisecond)
	return s, nil
}

// benchStorm measures how a leader refreshes many credentials that are due at about the same time. The other two nodes and the token
// endpoint run in other processes, so that this process's CPU and memory are the leader's.
func benchStorm(ctx context.Context, s storm, out io.Writer) (err error) {
	g, err := newGroup(ctx, size{voters: 1})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, g.close()) }()
	stopPeers, err := g.startPeers(ctx, 2, raftfsm.RoleVoter)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stopPeers()) }()
	if err := g.waitVoters(ctx, 3); err != nil {
		return err
	}
	at, stopEndpoint, err := s.endpoint(ctx)
	if err != nil {
		return err
	}
	defer func() {
		_, stopped := stopEndpoint()
		err = errors.Join(err, stopped)
	}()
	fmt.Fprintf(
		out, "%d credentials of %s, due within %s, at %s; three voters on this machine.\n", s.credentials, s.lifetime, s.window, s.server(),
	)
	began := time.Now()
	accounts, err := s.load(ctx, g, at)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "The credentials were created in %.0f s.\n\n", time.Since(began).Seconds())
	m, moved := s.run(ctx, g.nodes[0], filepath.Join(g.dir, "storm"), accounts)
	if moved != nil && !errors.Is(moved, errMoved) {
		return moved
	}
	met, err := stopEndpoint()
	if err != nil {
		return err
	}
	return errors.Join(moved, s.report(out, m, met, g.nodes[0].Read(), accounts)) // report the partial result even if leadership moved
}

// endpoint starts the built-in token endpoint, or returns the external one that the flags name. stop returns the endpoint's statistics,
// which are nil for an external one.
func (s storm) endpoint(ctx context.Context) (at endpointAddress, stop func() (*endpointStats, error), err error) {
	if s.external.tokenURL == "" {
		return startEndpoint(ctx, s)
	}
	return s.external.place(), func() (*endpointStats, error) { return nil, nil }, nil
}

func (s storm) server() string {
	if s.external.tokenURL != "" {
		return s.external.tokenURL
	}
	return fmt.Sprintf("an authorization server with %s latency and a limit of %d requests a second", s.latency, s.limit)
}

// waitVoters waits until the cluster has count voters.
func (g *group) waitVoters(ctx context.Context, count int) error {
	ctx, cancel := context.WithTimeoutCause(ctx, time.Minute, errors.New("the nodes did not become voters in time"))
	defer cancel()
	for {
		voters := 0
		for _, m := range g.nodes[0].Members() {
			if m.Voter {
				voters++
			}
		}
		if voters == count {
			return nil
		}
		if err := retry.Sleep(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
}

// localLeader implements credential.Leader on the leader itself.
type localLeader struct{ *cluster.Node }

var errMoved = errors.New("leadership moved to another node, which does not refresh credentials in this benchmark")

// Obtain implements credential.Leader.
func (localLeader) Obtain(context.Context, string, uint64) error { return errMoved }

// Deliver implements credential.Leader.
func (o localLeader) Deliver(ctx context.Context, c raftfsm.Command) error {
	_, err := o.Apply(ctx, c)
	return err
}

// CatchUp implements credential.Leader.
func (o localLeader) CatchUp(ctx context.Context) error {
	index, err := o.ReadIndex(ctx)
	if err != nil {
		return err
	}
	return o.State().WaitApplied(ctx, index)
}

// WaitFresh implements credential.Leader.
func (o localLeader) WaitFresh(ctx context.Context) error { return o.Freshness().Wait(ctx) }

// leaderStats holds the leader's commit rate, memory and CPU use while it refreshes the credentials.
type leaderStats struct {
	took         time.Duration
	commits      []float64 // Raft commits in each second
	heapBefore   uint64    // bytes in use after a garbage collection
	heapMost     uint64
	cpu          float64 // percent of one core
	lateByMost   time.Duration
	dueAtOnceMax int
}

// run runs the leader's refresh loop until all accounts are refreshed or the last one has expired.
func (s storm) run(ctx context.Context, l *cluster.Node, dir string, accounts []account) (m leaderStats, err error) {
	manager, closeManager, err := newManager(l, dir)
	if err != nil {
		return m, err
	}
	defer func() { err = errors.Join(err, closeManager()) }()
	m.heapBefore = heap()
	if err := retry.Sleep(ctx, time.Until(accounts[0].due)); err != nil {
		return m, err
	}
	began := time.Now()
	last := slices.MaxFunc(accounts, func(a, b account) int { return a.expires.Compare(b.expires) }).expires
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		manager.RunRefresh(ctx)
	}()
	m.cpu, err = cpuDuring(func() error { return m.watch(ctx, l, accounts[len(accounts)-1].due, last) })
	m.took = time.Since(began)
	cancel()
	<-ended
	return m, err
}

// newManager builds a node's credential manager, as package server does.
func newManager(l *cluster.Node, dir string) (*credential.Manager, func() error, error) {
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))
	records, err := audit.Open(audit.Config{Dir: filepath.Join(dir, "audit"), Node: l.ID(), Low: l.Disk().Low})
	if err != nil {
		return nil, nil, err
	}
	box, err := outbox.Open(filepath.Join(dir, "outbox"), log)
	if err != nil {
		return nil, nil, errors.Join(err, records.Close())
	}
	pool := credential.NewPool()
	m := credential.New(credential.Config{
		Store: l, Keys: l.Keys(), Leader: func(*credential.Manager) credential.Leader { return localLeader{l} }, Pool: pool, Node: l.ID(),
		Process: "bench", Outbox: box, Version: "bench", Logger: log,
		MayUse: func(ctx context.Context, name, credential string) error {
			if err := l.Freshness().Check(); err != nil {
				return err
			}
			return records.Append(ctx, audit.Record{
				Kind: auditrecord.KindUse, Upstream: name, Method: "oauth/token", Decision: auditrecord.Allowed, Credential: credential,
			})
		},
	})
	return m, func() error {
		m.Close()
		pool.Close()
		return errors.Join(box.Close(), records.Close())
	}, nil
}

// watch samples the leader every second until all due credentials are refreshed.
func (m *leaderStats) watch(ctx context.Context, l *cluster.Node, lastDue, lastExpiry time.Time) error {
	at, applied := time.Now(), l.State().Applied()
	for range retry.ExactTicks(ctx, time.Second) {
		if !l.Leads() {
			return errMoved
		}
		now, index := time.Now(), l.State().Applied()
		m.commits = append(m.commits, float64(index-applied)/now.Sub(at).Seconds())
		at, applied = now, index
		m.heapMost = max(m.heapMost, heapBytes())
		due := 0
		for c := range l.Read().CredentialsDue(now.UnixMilli()) {
			if due == 0 {
				m.lateByMost = max(m.lateByMost, now.Sub(time.UnixMilli(c.RefreshTime)))
			}
			due++
		}
		m.dueAtOnceMax = max(m.dueAtOnceMax, due)
		if (now.After(lastDue) && !refreshPending(l)) || now.After(lastExpiry) {
			return nil
		}
	}
	return context.Cause(ctx)
}

// refreshPending reports whether any refresh is in flight or still to come.
func refreshPending(l *cluster.Node) bool {
	for c := range l.Read().Credentials() {
		if (c.Attempt != nil && c.State == raftfsm.CredentialActive) || (c.Generation == 1 && c.RefreshTime > 0) {
			return true
		}
	}
	return false
}

func heapBytes() uint64 {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.HeapAlloc
}
