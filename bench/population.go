package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os/exec"
	"runtime"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/editor"
	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/staff"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

const defaultMemoryMB = 1500

// populationOptions are the flags of the scenario "population".
type populationOptions struct {
	editors, upstreams, accounts, parallel int
	sessions                               int
	memoryMB                               int64
	idle, length, tokenLifetime            time.Duration
	kill, preset                           string
	sizes                                  staff.Sizes
	isCapable, isGenerated                 bool
	countsAllocations                      bool
}

func (o populationOptions) office() peer.OfficeConfig {
	return peer.OfficeConfig{Upstreams: o.upstreams, Accounts: o.accounts, Sizes: o.sizes, TokenLifetime: cmp.Or(o.tokenLifetime, time.Hour)}
}

const (
	// callers is how many people call in addition to the idle editors: one in each era at each node.
	callers = 6
	// settleTimeout is how long to wait for replication, or for the next editor to become ready.
	settleTimeout = 5 * time.Minute
	// listSessionTime is how soon a node ends the sessions in which it has listed for a user. Ending them is part of an editor's start.
	listSessionTime = 30 * time.Second
)

// benchPopulation runs the scenario "population".
func benchPopulation(ctx context.Context, args []string, out io.Writer) error {
	s := newSuite(out)
	var o populationOptions
	f := flag.NewFlagSet("sallyport-bench population", flag.ContinueOnError)
	f.IntVar(&o.editors, "editors", 1000, "number of people who sign in and leave an editor connected")
	f.IntVar(&o.upstreams, "upstreams", 40, "number of upstreams; half of them keep sessions")
	f.IntVar(&o.accounts, "accounts", 4, "number of those upstreams at which each person connects an account")
	f.IntVar(&o.sessions, "sessions", 1, "number of upstreams with sessions that each editor calls after the idle phase")
	f.IntVar(&o.parallel, "parallel", 16, "number of people who sign in, start their editor or call at the same time")
	f.Int64Var(&o.memoryMB, "memory", defaultMemoryMB, "the memory limit of which each node is told, in MB, as in a container; 0 for none")
	f.DurationVar(&o.idle, "idle", 30*time.Second, "how long all editors stay idle")
	f.DurationVar(&o.length, "length", 10*time.Second, "how long the latency of calls is measured, before and after the editors start")
	f.StringVar(&o.kill, "kill", "leader", "the node to kill at the end: leader, follower or none")
	f.StringVar(&s.callOptions.report, "report", "", "folder for the report, and for each node's CPU, heap and goroutine profiles")
	f.BoolVar(&o.isCapable, "capable", false, "editors declare roots and elicitation, and upstreams with sessions ask for the roots")
	f.BoolVar(&o.isGenerated, "generate", false, "generate the people's state, which is much faster than provisioning and signing them in")
	f.StringVar(&o.preset, "preset", "one-region", "the nodes' --preset")
	s.againstFlag(f)
	o.sizes.AddFlag(f)
	if err := s.parse(f, args); err != nil {
		return err
	}
	if err := o.check(); err != nil {
		return err
	}
	if s.earlier != "" { // its run begins only minutes from now
		if _, err := exec.LookPath(s.earlier); err != nil {
			return fmt.Errorf("-against: %w", err)
		}
	}
	p := &population{suite: s, options: o}
	err := p.run(ctx, p.measurePhases)
	if err == nil && s.earlier != "" {
		err = p.compareEditorCost(ctx)
	}
	// What was measured before a failure is still worth reading.
	return errors.Join(err, s.finish(s.callOptions.report), p.crowd.verdict())
}

func (o populationOptions) check() error {
	const otherFiles = 500 // for the connections of browsers and authorization servers
	switch limit, isKnown := peer.OpenFileLimit(); {
	case o.editors < 1 || o.upstreams < 1 || o.parallel < 1:
		return errors.New("-editors, -upstreams and -parallel must be at least 1")
	case o.accounts < 0 || o.accounts > o.upstreams:
		return errors.New("-accounts must be between 0 and -upstreams")
	case o.sessions < 0 || o.sessions > len(o.office().UpstreamsWithSessions()):
		return errors.New("-sessions must be between 0 and half of -upstreams")
	case o.idle < time.Second || o.length < time.Second:
		return errors.New("-idle and -length must be at least 1s")
	case !slices.Contains([]string{"leader", "follower", "none"}, o.kill):
		return fmt.Errorf("-kill %q is not one of leader, follower, none", o.kill)
	case o.isGenerated && o.sizes != staff.Company:
		return errors.New("-generate needs -sizes company")
	case isKnown && o.editors+otherFiles > limit:
		return fmt.Errorf("%d editors need %d open files, but the limit is %d: raise it with ulimit -n", o.editors, o.editors+otherFiles, limit)
	}
	return nil
}

// population is one run of the scenario.
type population struct {
	*suite
	options      populationOptions
	cluster      trio
	office       *peer.Office
	crowd        crowd
	killed       *peer.Gateway
	last         populationSample // at the end of the previous phase
	peakMemory   int64            // the most resident memory that any node has had
	cost         editorCost       // set after the idle phase
	sessionCost  sessionCost
	staleness    time.Duration // the highest that any node has reported
	maxStaleness time.Duration // the nodes' bound
	// recovery is how long the editors of the killed node took to come back. The wait ends after maxRecovery, unless that is zero.
	recovery, maxRecovery time.Duration
	hasGivenUp            bool // the wait ended before all editors were back
}

// run starts the cluster and its upstreams, and stops them and all editors when use has returned.
func (p *population) run(ctx context.Context, use func(context.Context) error) (err error) {
	o, generated := p.options, 0
	if o.isGenerated {
		generated = callers + o.editors
	}
	defer func() { err = errors.Join(err, p.cluster.close()) }()
	options := peer.Options{
		Flags: []string{"--preset", o.preset}, MemoryLimit: o.memoryMB * megabyte, Patience: settleTimeout,
		CountsAllocations: o.countsAllocations,
	}
	p.office, err = p.cluster.startOffice(ctx, options, p.sallyport(), o.office(), generated)
	if err != nil {
		return err
	}
	status, err := p.cluster.nodes[0].Admin.Status(ctx)
	if err != nil {
		return err
	}
	p.maxStaleness = time.Duration(status.MaxStaleness)
	p.crowd.prepare(p.cluster.nodes, p.options)
	ctx, stopEditors := context.WithCancel(ctx)
	defer p.crowd.running.Wait()
	defer stopEditors()
	return use(ctx)
}

func (p *population) measurePhases(ctx context.Context) error {
	working, err := p.startCallers(ctx)
	if err != nil {
		return err
	}
	callersSettled := time.Now().Add(listSessionTime)
	var alone, inCrowd time.Duration
	var signIns []*editor.SignIn
	var editors []*editor.Editor
	if _, err := p.phase(ctx, "calls-alone", func() (err error) {
		alone, err = p.crowd.medianLatency(ctx, working)
		return err
	}); err != nil {
		return err
	}
	if _, err := p.phase(ctx, "provision", func() error { return p.provision(ctx, p.options.editors) }); err != nil {
		return err
	}
	if _, err := p.watchedPhase(ctx, "sign-in", func() (err error) {
		signIns, err = p.crowd.signIn(ctx, p.options.editors)
		return err
	}); err != nil {
		return err
	}
	// In a short run, the end of the callers' list sessions would otherwise count as part of the editors' start.
	if _, err := p.phase(ctx, "pause", func() error { return retry.Sleep(ctx, time.Until(callersSettled)) }); err != nil {
		return err
	}
	start, err := p.watchedPhase(ctx, "start", func() error {
		editors = p.crowd.startEditors(ctx, signIns)
		return awaitReady(ctx, editors, nil)
	})
	if err != nil {
		return err
	}
	settle, err := p.phase(ctx, "settle", func() error { return retry.Sleep(ctx, listSessionTime) })
	if err != nil {
		return err
	}
	idle, err := p.phase(ctx, "idle", func() error { return retry.Sleep(ctx, p.options.idle) })
	if err != nil {
		return err
	}
	p.reportEditorCost(start, settle, idle)
	runtime.GC() // of this process, so that collecting the garbage of its editors does not count as latency
	if _, err := p.phase(ctx, "calls", func() (err error) {
		inCrowd, err = p.crowd.medianLatency(ctx, working)
		return err
	}); err != nil {
		return err
	}
	p.reportLatency(alone, inCrowd)
	hasSessions := p.options.sessions > 0
	if hasSessions {
		if err := p.measureSessions(ctx, editors, idle); err != nil {
			return err
		}
	}
	if p.options.kill != "none" {
		err = p.killNode(ctx, editors, working)
		if err == nil && hasSessions {
			err = p.resumeSessions(ctx, editors)
		}
	}
	p.reportTotals()
	return err
}

// provision creates the accounts of the next people who sign in. Small people have none, and generated ones have theirs.
func (p *population) provision(ctx context.Context, count int) error {
	if p.options.sizes == staff.Small || p.options.isGenerated {
		return nil
	}
	if err := p.office.Directory.Provision(ctx, p.crowd.people, count, p.options.parallel); err != nil {
		return err
	}
	return p.crowd.awaitReplication(ctx)
}

// startCallers starts the editors that call. They also make each node one that already serves others.
func (p *population) startCallers(ctx context.Context) ([]*editor.Editor, error) {
	if err := p.provision(ctx, callers); err != nil {
		return nil, err
	}
	signIns, err := p.crowd.signIn(ctx, callers)
	if err != nil {
		return nil, err
	}
	var working []*editor.Editor
	for _, signIn := range signIns { // one at a time, so that both eras reach each node
		working = append(working, p.crowd.startEditors(ctx, []*editor.SignIn{signIn})...)
	}
	if err := awaitReady(ctx, working, nil); err != nil {
		return nil, err
	}
	p.last, err = p.sample(ctx)
	return working, err
}
