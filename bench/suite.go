package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/report"
	"github.com/sallyport-gateway/sallyport/bench/staff"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// suite runs a short version of most scenarios, and compares the results with the project's goals.
type suite struct {
	*bench
	callOptions
	sizes      staff.Sizes
	earlier    string // the path of a second sallyport binary to compare with, if any
	comparison comparison
	figures    *report.Table // nil until it has a row
}

func newSuite(out io.Writer) *suite {
	return &suite{bench: newBench(out), callOptions: callOptions{
		protocol: "h3", era: "modern", request: "call", connections: 16, workers: 64, rounds: 5,
	}}
}

// benchSuite runs the default scenario, "suite".
func benchSuite(ctx context.Context, args []string, out io.Writer) error {
	s := newSuite(out)
	f := flag.NewFlagSet("sallyport-bench suite", flag.ContinueOnError)
	f.StringVar(&s.callOptions.report, "report", "bin/bench", "folder for the report")
	s.againstFlag(f)
	s.sizes.AddFlag(f)
	if err := s.parse(f, args); err != nil {
		return err
	}
	for _, step := range []struct {
		what string
		run  func(context.Context) error
	}{
		{"the steps of a call", s.steps},
		{"calls and results of real size, compared with other proxies", s.allWorkloads},
		{"an idle node, and small calls at fixed rates", s.allRates},
		{"slow links", s.allLinks},
		{"a user's calls at a company's size", s.company},
		{"redaction, compared with the other build", s.compareRedaction},
		{"allocations", s.allocations},
		{"one call at a time", s.single},
		{"other requests", s.others},
		{"streams and large results", s.streams},
		{"three nodes with writes, compared with one node", s.replicas},
		{"leader failure", s.leaderFailure},
		{"a short soak", s.shortSoak},
		{"many records", func(ctx context.Context) error { return s.size(ctx, 250_000) }},
		{"commands, routes and pages", func(ctx context.Context) error { return s.scale(ctx, peer.Shapes()[0], 1) }},
		{"clusters", func(ctx context.Context) error { return benchCluster(ctx, s.out, true) }},
	} {
		s.say("%s", step.what)
		if err := step.run(ctx); err != nil {
			s.problems = append(s.problems, fmt.Errorf("%s: %w", step.what, err))
			if ctx.Err() != nil {
				break
			}
		}
	}
	s.clear()
	fmt.Fprintln(s.out)
	return s.finishAndJudge(s.callOptions.report)
}

// parse adds the flag -program to a scenario's own flags, parses args, and prepares the folder for the report.
func (s *suite) parse(f *flag.FlagSet, args []string) error {
	f.StringVar(&s.program, "program", "", "path of the sallyport binary (default: beside this program)")
	if err := f.Parse(args); err != nil {
		return err
	}
	if f.NArg() > 0 {
		return fmt.Errorf("%q is not a flag of %s", f.Arg(0), f.Name())
	}
	if s.rounds < 1 {
		return errors.New("-rounds must be at least 1")
	}
	return prepare(s.callOptions.report)
}

const times = "%.2fx"

func formatRatio(of, to float64) string {
	if of < 0 || to <= 0 {
		return "-"
	}
	return fmt.Sprintf(times, of/to)
}

func (s *suite) steps(context.Context) error {
	m, err := measureSteps()
	if err != nil {
		return err
	}
	s.Tables = append(s.Tables, m.table())
	return nil
}

func (s *suite) allWorkloads(ctx context.Context) error {
	if err := s.results(ctx, workloads(), resultWays(), ""); err != nil {
		return err
	}
	const small = "400B-h3"
	s.figure(small+": CPU at /mcp, relative to /mcp/UPSTREAM", times, s.Ratio(small, "mcp", "upstream", report.CPU))
	s.figure(small+": throughput relative to the reverse proxy", times, s.Ratio(small, "upstream", reverseProxy, report.PerSecond))
	s.figure(small+": throughput relative to Caddy", times, s.Ratio(small, "upstream", caddy, report.PerSecond))
	return nil
}

func (s *suite) allocations(ctx context.Context) (err error) {
	o := s.callOptions
	o.countsAllocations = true
	subjects, stop, err := o.start(ctx, s.bench, []string{"sallyport"})
	defer func() { err = errors.Join(err, stop()) }()
	if err != nil {
		return err
	}
	spent, err := s.profile(ctx, o.scenario(), subjects[0])
	if err == nil {
		s.Tables = append(s.Tables, spent.table("What a small call over HTTP/3 costs a node, from its profile"))
		s.figure("allocations of Sallyport's own code for a call", "%.0f", spent.own())
	}
	return err
}

// profile runs a scenario for a few seconds under the node's profilers.
func (s *suite) profile(ctx context.Context, load scenario, on server) (*callCost, error) {
	load.name, load.length = load.name+", profiled", 4*time.Second
	return s.spend(ctx, load, on)
}

// saveProfiles profiles a scenario, and writes the profiles to dir. It does nothing if dir is empty.
func (s *suite) saveProfiles(ctx context.Context, load scenario, on server, dir, name string) error {
	if dir == "" {
		return nil
	}
	spent, err := s.profile(ctx, load, on)
	if err != nil {
		return err
	}
	return spent.save(dir, name)
}

func (s *suite) single(ctx context.Context) (err error) {
	o := s.callOptions
	o.connections = 1
	o.workers = 1
	o.length = 2 * time.Second
	load := o.scenario()
	load.name = "one call at a time"
	subjects, stop, err := o.start(ctx, s.bench, []string{"sallyport", "reverse proxy"})
	defer func() { err = errors.Join(err, stop()) }()
	if err != nil {
		return err
	}
	earlier, stopEarlier, err := s.startEarlier(ctx)
	defer func() { err = errors.Join(err, stopEarlier()) }()
	if err != nil {
		return err
	}
	subjects = append(subjects, atMergedEndpoint(subjects[0]))
	if err := s.interleave(ctx, o.rounds, load, subjects); err != nil {
		return err
	}
	s.compareWithEarlier(ctx, load, subjects, earlier)
	beside := func(target string, percent float64) float64 {
		return s.Ratio(load.name, target, "reverse proxy", report.Latency(percent))
	}
	s.figure("median latency of one call at a time, relative to the bare reverse proxy", times, beside("sallyport", 50))
	s.figure("the same at /mcp", times, beside("sallyport at /mcp", 50))
	s.figure("the same at /mcp/UPSTREAM, 99th percentile", times, beside("sallyport", 99))
	return nil
}

// others measures lists, streams, calls in sessions and calls at a fixed rate.
func (s *suite) others(ctx context.Context) (err error) {
	subjects, stop, err := s.start(ctx, s.bench, []string{"sallyport"})
	defer func() { err = errors.Join(err, stop()) }()
	if err != nil {
		return err
	}
	earlier, stopEarlier, err := s.startEarlier(ctx)
	defer func() { err = errors.Join(err, stopEarlier()) }()
	if err != nil {
		return err
	}
	for _, c := range []struct {
		era, request string
		rate         float64
	}{{"legacy", "call", 0}, {"modern", "list", 0}, {"legacy", "list", 0}, {"modern", "stream", 0}, {"modern", "call", 500}} {
		o := s.callOptions
		o.era = c.era
		o.request = c.request
		o.rate = c.rate
		o.events = 10
		o.length = 2 * time.Second
		load := o.scenario()
		if c.rate > 0 {
			load.name += fmt.Sprintf(", %.0f/s", c.rate)
		}
		if _, err := s.measure(ctx, load, subjects[0]); err != nil {
			return err
		}
		s.compareWithEarlier(ctx, load, subjects, earlier)
	}
	return nil
}

// benchStreams runs the scenario "streams".
func benchStreams(ctx context.Context, args []string, out io.Writer) error {
	s := newSuite(out)
	f := flag.NewFlagSet("sallyport-bench streams", flag.ContinueOnError)
	f.StringVar(&s.protocol, "protocol", s.protocol, "h3, h2 or h1")
	if err := s.parse(f, args); err != nil {
		return err
	}
	if err := s.streams(ctx); err != nil {
		return err
	}
	return s.finishAndJudge("")
}

func (s *suite) streams(ctx context.Context) (err error) {
	subjects, stop, err := s.start(ctx, s.bench, []string{"sallyport"})
	defer func() { err = errors.Join(err, stop()) }()
	if err != nil {
		return err
	}
	const streams, length, every, megabytes = 1000, 12 * time.Second, 100 * time.Millisecond, 100
	o := s.callOptions
	o.length = 2 * time.Second
	warm := o.scenario()
	warm.name = "calls before the streams"
	calls, err := s.measure(ctx, warm, subjects[0]) // measure ordinary calls first, so that their memory is not counted as the streams'
	if err != nil {
		return err
	}
	o.request = "stream"
	o.events = int(length/every) / 2
	o.every = every
	o.workers = streams
	o.length = length
	load := o.scenario()
	load.name = "1000 streams of 10 events a second"
	before, err := live(ctx, subjects[0].ops)
	if err != nil {
		return err
	}
	during := make(chan int64, 1)
	go func() {
		_ = retry.Sleep(ctx, length*3/4) // the error only means that ctx has ended, which the following request reports too
		open, _ := live(ctx, subjects[0].ops)
		during <- open
	}()
	run, err := s.measure(ctx, load, subjects[0])
	if err != nil {
		return err
	}
	s.figure("memory of an open stream", "%.0f KiB", float64(run.Memory-calls.Memory)/1024/streams)
	s.note("An open stream holds %d KiB of live heap. The rest of its memory is stacks and garbage.", (<-during-before)/1024/streams)
	o.request = "large"
	o.bytes = megabytes << 20
	o.workers = 2
	o.connections = 2
	o.length = 6 * time.Second
	load = o.scenario()
	load.name = "results of 100 MiB"
	if run, err = s.measure(ctx, load, subjects[0]); err != nil {
		return err
	}
	// By docs/reference/limits.md, a node holds at most 16 MiB of a result, which take twice their size. These results pass through
	// unread, so even two of them must fit into that.
	s.goal("memory that results of 100 MiB add", "%.0f MiB", max(float64(run.Memory-run.MemoryBefore)/(1<<20), 0.1), 32, false)
	return nil
}

// replicas compares calls at a follower that is replicating writes with calls at a single node.
func (s *suite) replicas(ctx context.Context) (err error) {
	alone, stop, err := s.start(ctx, s.bench, []string{"sallyport"})
	defer func() { err = errors.Join(err, stop()) }()
	if err != nil {
		return err
	}
	t, err := startTrio(ctx, s.sallyport())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.close()) }()
	o := s.callOptions
	o.length = 2 * time.Second
	load := o.scenario()
	load.name = "a node of three, 50 writes/s"
	alone[0].name = "a node alone"
	follower := subjectOf(t.nodes[1].Server, o.protocol)
	for range s.rounds {
		if _, err := s.measure(ctx, load, alone[0]); err != nil {
			return err
		}
		writing, end := context.WithCancel(ctx)
		written := make(chan error, 1)
		go func() { written <- write(writing, t.nodes[0].Admin, 50) }()
		_, err := s.measure(ctx, load, follower)
		end()
		if err = errors.Join(err, <-written); err != nil {
			return err
		}
	}
	ratio := s.Ratio(load.name, follower.name, alone[0].name, report.CPU)
	s.figure("CPU of a call at a node of three, with the writes, relative to a single node", times, ratio)
	return nil
}

// write updates agents at a fixed rate until ctx ends.
func write(ctx context.Context, to *client.Client, perSecond int) error {
	i := 0
	for range retry.ExactTicks(ctx, time.Second/time.Duration(perSecond)) {
		a := &manifest.Agent{
			Envelope: manifest.Envelope{
				APIVersion: manifest.APIVersion, Kind: manifest.KindAgent,
				Metadata: manifest.Metadata{Name: fmt.Sprint("W", i%100)},
			},
			Spec: manifest.AgentSpec{Roles: []string{fmt.Sprint("r", i)}},
		}
		if _, err := to.Put(ctx, a, client.PutOptions{}); err != nil && ctx.Err() == nil {
			return fmt.Errorf("write during the call load: %w", err)
		}
		i++
	}
	return nil
}

func (s *suite) leaderFailure(ctx context.Context) error {
	o := s.callOptions
	o.length = 12 * time.Second
	wrote, err := s.failover(ctx, o)
	// The manual promises that calls continue, which they do only for the default --max-staleness.
	s.goal("time until writes resume after the leader fails", "%.1f s", wrote.Seconds(), 10, false)
	return err
}

func (s *suite) shortSoak(ctx context.Context) error {
	o := s.callOptions
	o.length = 20 * time.Second
	_, err := s.soak(ctx, o)
	return err
}
