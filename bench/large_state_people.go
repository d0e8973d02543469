package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/staff"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// sizeOptions are the flags with which the scenario "size" runs a cluster on a company's state.
type sizeOptions struct {
	people, leavers, nodes int
	memoryMB               int64
	lifetime, length       time.Duration
	restart, preset        string
}

const (
	// sizePatience is how long a node gets to start, to join or to stop, and the leader to catch up with the refreshes.
	sizePatience = 15 * time.Minute
	// minRefreshShare is the share of the due refreshes below which the load does not count as steady.
	minRefreshShare = 0.9
)

func (o *sizeOptions) addFlags(f *flag.FlagSet) {
	f.IntVar(&o.people, "people", 100_000, "number of people, each with 50 groups and four accounts")
	f.IntVar(&o.leavers, "leavers", 1000, "number of those people who leave")
	f.IntVar(&o.nodes, "nodes", 3, "number of nodes: three voters and further edges, or 2 for a voter and an edge")
	f.Int64Var(&o.memoryMB, "memory", 7000, "the memory limit of which each node is told, in MB, as in a container; 0 for none")
	f.DurationVar(&o.lifetime, "life", time.Hour, "lifetime of the access tokens; a shorter one causes more refreshes")
	f.DurationVar(&o.length, "length", time.Minute, "how long all nodes run under the load while nothing else happens")
	f.StringVar(&o.restart, "restart", "follower", "the node to restart: leader or follower")
	f.StringVar(&o.preset, "preset", "one-region", "the nodes' --preset")
}

func (o sizeOptions) check() error {
	switch {
	case o.leavers < 1 || o.people <= o.leavers:
		return fmt.Errorf("-leavers is %d, but must be at least 1 and less than -people", o.leavers)
	case o.nodes < 2:
		return errors.New("-nodes must be at least 2")
	case o.lifetime < 10*time.Second || o.length < time.Second:
		return errors.New("-life must be at least 10s, and -length at least 1s")
	case o.restart != "leader" && o.restart != "follower":
		return fmt.Errorf("-restart %q is neither leader nor follower", o.restart)
	case o.restart == "leader" && o.voters() == 1:
		return errors.New("-restart leader needs at least three -nodes")
	}
	return nil
}

// voters is never 2, because the restart of either would stop all writes.
func (o sizeOptions) voters() int {
	if o.nodes < 3 {
		return 1
	}
	return 3
}

// sizeRun is one run of a cluster on a company's state.
type sizeRun struct {
	*suite
	options   sizeOptions
	cluster   trio
	office    *peer.Office
	traffic   *traffic
	generated time.Time // when the first refresh became due
}

func (r *sizeRun) run(ctx context.Context) (err error) {
	o := r.options
	first, err := peer.StartEmptyGateway(ctx, peer.Options{
		Flags: []string{"--preset", o.preset}, MemoryLimit: o.memoryMB * 1e6, Patience: sizePatience, LogDir: r.callOptions.report,
	}, r.sallyport())
	if err != nil {
		return err
	}
	first.Name = "node 1"
	r.cluster.add(first)
	defer func() { err = errors.Join(err, r.cluster.close()) }()
	r.office, err = peer.StartOffice(ctx, first, peer.OfficeConfig{
		Upstreams: staff.Upstreams, Accounts: staff.Accounts, Sizes: staff.Company, TokenLifetime: o.lifetime,
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.office.Close()) }()
	r.traffic = newTraffic(first.Origin, o)
	err = r.runPhases(ctx)
	for _, n := range r.cluster.nodes {
		r.traffic.drain(n)
	}
	if err == nil {
		err = errors.Join(r.checkRefreshes(), r.reportNodes(ctx))
	}
	return errors.Join(err, r.traffic.verdict())
}

func (r *sizeRun) runPhases(ctx context.Context) error {
	type step struct {
		name string
		do   func(context.Context) error
	}
	steps := []step{{"generate", r.generate}, {"node 1 starts", r.startFirst}, {"overdue refreshes", r.awaitRefreshes}}
	for i := 2; i <= r.options.nodes; i++ {
		steps = append(steps, step{fmt.Sprintf("node %d joins", i), r.join})
	}
	steps = append(steps, []step{
		{"steady", func(ctx context.Context) error { return retry.Sleep(ctx, r.options.length) }},
		{r.options.restart + " restarts", r.restart},
		{"backup", r.saveBackup},
		{"leavers call", r.forEachLeaver(r.callAsLeaver)},
		{"leavers leave", r.forEachLeaver(r.deactivate)},
		{"leavers are refused", r.forEachLeaver(r.traffic.checkRefused)},
	}...)
	for _, s := range steps {
		if err := r.phase(ctx, s.name, s.do); err != nil {
			return fmt.Errorf("phase %q: %w", s.name, err)
		}
	}
	return nil
}

func (r *sizeRun) generate(ctx context.Context) (err error) {
	r.generated, err = generatePeople(ctx, r.cluster.nodes[0], r.options.people, r.options.lifetime)
	return err
}

func (r *sizeRun) startFirst(ctx context.Context) error { return r.start(ctx, r.cluster.nodes[0]) }

func (r *sizeRun) start(ctx context.Context, n *peer.Gateway) error {
	if err := n.Start(ctx); err != nil {
		return err
	}
	r.traffic.sendTo(ctx, n)
	return nil
}

// dueRefreshes returns how often the accounts of the people who stay should have been refreshed by now. It counts at least one person's.
func (r *sizeRun) dueRefreshes() float64 {
	const toleratedDelay = 10 * time.Second
	o := r.options
	rounds := (time.Since(r.generated) - toleratedDelay).Seconds() / staff.RefreshInterval(o.lifetime).Seconds()
	return max(1, math.Floor(rounds*float64(o.people-o.leavers))) * staff.Accounts
}

// awaitRefreshes waits for the refreshes that became due while the first node was loading the state.
func (r *sizeRun) awaitRefreshes(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, sizePatience)
	defer cancel()
	for range retry.Poll(ctx, 100*time.Millisecond) {
		if err = r.checkRefreshes(); err == nil {
			return nil
		}
	}
	return errors.Join(err, context.Cause(ctx))
}

func (r *sizeRun) checkRefreshes() error {
	switch seen, due := r.office.Refreshes(), r.dueRefreshes(); {
	case seen.Reused > 0:
		return fmt.Errorf("%d refresh tokens were sent twice", seen.Reused)
	case float64(seen.Accounts) < minRefreshShare*due:
		return fmt.Errorf("the leader has made %d of the %.0f refreshes that were due", seen.Accounts, due)
	}
	return nil
}

func (r *sizeRun) join(ctx context.Context) error {
	number, role := len(r.cluster.nodes)+1, raftfsm.RoleVoter
	if number > r.options.voters() {
		role = raftfsm.RoleEdge
	}
	n, err := r.cluster.nodes[0].Join(ctx, fmt.Sprint("node ", number), role)
	if err != nil {
		return err
	}
	r.cluster.add(n)
	r.traffic.sendTo(ctx, n)
	if number == r.options.voters() {
		return r.cluster.awaitVotes(ctx)
	}
	return nil
}

func (r *sizeRun) restart(ctx context.Context) error {
	chosen := r.cluster.leader(ctx, r.cluster.nodes)
	if chosen < 0 {
		return errors.New("the cluster has no leader")
	}
	if r.options.restart == "follower" {
		chosen = (chosen + 1) % len(r.cluster.nodes)
	}
	n := r.cluster.nodes[chosen]
	r.traffic.drain(n)
	if err := n.Stop(); err != nil {
		return err
	}
	return r.start(ctx, n)
}

func (r *sizeRun) saveBackup(ctx context.Context) (err error) {
	file, err := os.CreateTemp("", "sallyport-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close(), os.Remove(file.Name())) }()
	if _, err := r.cluster.nodes[0].Admin.SaveBackup(ctx, file); err != nil {
		return err
	}
	r.note("The backup has %d MB.", sizeOf(file.Name())/megabyte)
	return file.Sync()
}

// forEachLeaver returns a phase that runs do for the people with the lowest numbers.
func (r *sizeRun) forEachLeaver(do func(ctx context.Context, person int) error) func(context.Context) error {
	const parallel = 8
	return func(ctx context.Context) error {
		leavers, ctx := errgroup.WithContext(ctx)
		leavers.SetLimit(parallel)
		for person := range r.options.leavers {
			leavers.Go(func() error { return do(ctx, person) })
		}
		return leavers.Wait()
	}
}

// callAsLeaver gives a person an access token, and shows that it works before they leave.
func (r *sizeRun) callAsLeaver(ctx context.Context, person int) error {
	return r.traffic.call(ctx, r.traffic.routes[r.cluster.nodes[person%len(r.cluster.nodes)]], person)
}

func (r *sizeRun) deactivate(ctx context.Context, person int) error {
	return r.office.Directory.Deactivate(ctx, staff.Number(person).AccountID())
}
