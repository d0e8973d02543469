package main

import (
	"context"
	"errors"
	"flag"
	"io"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/editor"
	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/staff"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// The pace of "churn" follows from the length of a visit, which is the time for which an editor stays.
const (
	callsPerVisit   = 12
	editsPerVisit   = 6
	visitsPerSignIn = 20
)

// churn is one run of the scenario in which the number of people is constant, but everything that they hold is replaced again and again.
type churn struct {
	*population
	visit                         time.Duration
	starts, signIns, calls, edits atomic.Int64
}

// benchChurn runs the scenario "churn".
func benchChurn(ctx context.Context, args []string, out io.Writer) error {
	c := &churn{population: &population{suite: newSuite(out)}}
	o := &c.options
	*o = populationOptions{upstreams: 12, accounts: 4, parallel: 4, memoryMB: defaultMemoryMB, isCapable: true, countsAllocations: true}
	f := flag.NewFlagSet("sallyport-bench churn", flag.ContinueOnError)
	f.IntVar(&o.editors, "editors", 60, "number of people whose editors come and go")
	f.DurationVar(&o.length, "length", 2*time.Hour, "how long the run lasts")
	f.DurationVar(&c.visit, "visit", 90*time.Second, "how long an editor stays on average; a shorter time also causes more calls and edits")
	f.DurationVar(&o.tokenLifetime, "life", 5*time.Minute, "lifetime of the accounts' access tokens")
	f.StringVar(&o.preset, "preset", "one-region", "the nodes' --preset")
	f.StringVar(&c.callOptions.report, "report", "", "folder for the report, and for the heap profile of each sample")
	o.sizes.AddFlag(f)
	if err := c.parse(f, args); err != nil {
		return err
	}
	if o.editors < 1 || min(o.length, c.visit, o.tokenLifetime) < time.Second {
		return errors.New("-editors must be at least 1, and -length, -visit and -life at least 1s")
	}
	err := c.run(ctx, c.measureGrowth)
	return errors.Join(err, c.finish(c.callOptions.report), c.crowd.verdict())
}

func (c *churn) measureGrowth(ctx context.Context) error {
	if err := c.provision(ctx, c.options.editors); err != nil {
		return err
	}
	signIns, err := c.crowd.signIn(ctx, c.options.editors)
	if err != nil {
		return err
	}
	for i, signIn := range signIns {
		c.crowd.running.Go(func() { c.comeAndGo(ctx, staff.Number(i), signIn) })
	}
	c.crowd.running.Go(func() { c.keepEditing(ctx) })
	err = c.watchHeaps(ctx)
	c.note("There were %d starts of editors, %d further sign-ins, %d calls, %d refreshes of accounts and %d rounds of edits.",
		c.starts.Load(), c.signIns.Load(), c.calls.Load(), c.office.Refreshes().Accounts, c.edits.Load())
	return err
}

// comeAndGo starts one editor after another for a person, until ctx ends.
func (c *churn) comeAndGo(ctx context.Context, person staff.Person, signIn *editor.SignIn) {
	for ctx.Err() == nil {
		signIn.Expire()
		c.runEditor(ctx, signIn)
		if rand.N(visitsPerSignIn) > 0 {
			continue
		}
		network := c.crowd.balancer.Transport()
		next, err := c.crowd.signInOne(ctx, string(person), network)
		network.CloseIdleConnections()
		c.count(ctx, &c.signIns, err)
		if err == nil {
			signIn = next
		}
	}
}

// runEditor lasts for one visit. The editor leaves without ending its session, so that the node must clean up by itself.
func (c *churn) runEditor(ctx context.Context, signIn *editor.SignIn) {
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	e := c.crowd.newEditor(signIn, c.starts.Add(1)%2 == 0)
	c.crowd.start(ctx, e)
	for range callsPerVisit {
		if retry.Sleep(ctx, rand.N(2*c.visit/callsPerVisit)) != nil {
			return
		}
		c.count(ctx, &c.calls, e.Call(ctx, peer.OfficeUpstream(rand.N(c.options.upstreams))+"__t0"))
	}
}

func (c *churn) keepEditing(ctx context.Context) {
	for range retry.ExactTicks(ctx, c.visit/editsPerVisit) {
		round := int(c.edits.Load())
		c.count(ctx, &c.edits, c.cluster.nodes[round%len(c.cluster.nodes)].EditOffice(ctx, c.options.office(), round))
	}
}

// count records an operation and its failure, unless the end of the run has interrupted it.
func (c *churn) count(ctx context.Context, counter *atomic.Int64, err error) {
	if ctx.Err() == nil {
		counter.Add(1)
		c.crowd.noteFailure(err)
	}
}
