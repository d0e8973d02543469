package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/report"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/load"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// server is a system under test.
type server struct {
	name    string
	targets []load.Target // connections are spread over these
	// usage reads the server's CPU time and memory. It is nil if they are unavailable.
	usage func() (peer.Usage, error)
	ops   string // the base URL of its pprof endpoints, if any
	// kept, if not nil, holds the connections from one measurement to the next. Otherwise each measurement opens its own.
	kept *load.Kept
}

func subjectOf(s *peer.Server, protocol string) server {
	at := load.Target{URL: s.URL, Token: crypto.SecretString(s.Token), Roots: s.Roots, Protocol: protocol}
	return server{name: s.Name, targets: []load.Target{at}, usage: s.Usage, ops: s.Ops}
}

// atMergedEndpoint returns the same node, addressed at the merged endpoint /mcp instead of /mcp/UPSTREAM.
func atMergedEndpoint(one server) server {
	one.name += " at /mcp"
	one.targets = slices.Clone(one.targets)
	for i, t := range one.targets {
		origin, upstream, _ := strings.Cut(t.URL, "/mcp/")
		one.targets[i].URL, one.targets[i].Prefix = origin+"/mcp", upstream+"__"
	}
	return one
}

// scenario is a named load.
type scenario struct {
	name        string
	request     load.Request
	connections int
	workers     int
	rate        float64
	length      time.Duration
	timeout     time.Duration
	calls       int64 // if not zero, each worker ends after that many requests
}

func (s scenario) era() string {
	if s.request.Legacy {
		return "legacy"
	}
	return "modern"
}

func (s scenario) plan(on server) load.Plan {
	return load.Plan{
		Connections: s.connections, Workers: s.workers, Rate: s.rate, Length: s.length, Calls: s.calls, Kept: on.kept,
		Timeout: s.timeout, WarmUp: true,
		Connect: func(ctx context.Context, i int) (load.Conn, error) {
			return load.Open(ctx, on.targets[i%len(on.targets)], s.request)
		},
	}
}

// bench collects the measurements of one invocation, and prints its progress.
type bench struct {
	report.Report
	out  io.Writer
	live bool // out is a terminal
	// problems are failures that none of the report's runs shows.
	problems []error
}

func newBench(out io.Writer) *bench {
	b := &bench{out: out, Report: report.Report{Began: time.Now(), Machine: report.Machine{
		System: runtime.GOOS + "/" + runtime.GOARCH, Cores: runtime.NumCPU(), CPU: processor(), Go: runtime.Version(),
	}}}
	if f, ok := out.(*os.File); ok {
		if st, err := f.Stat(); err == nil {
			b.live = st.Mode()&os.ModeCharDevice != 0
		}
	}
	return b
}

// processor returns this machine's CPU model, or "" if it is unknown.
func processor() string {
	text, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return ""
	}
	_, rest, _ := strings.Cut(string(text), "model name")
	line, _, _ := strings.Cut(rest, "\n")
	return strings.TrimSpace(strings.TrimLeft(line, "\t :"))
}

// measure runs a scenario against a server, and adds the result to the report.
func (b *bench) measure(ctx context.Context, s scenario, on server) (*report.Run, error) {
	var before, own peer.Usage
	plan := s.plan(on)
	plan.Watch, plan.Began = b.watch(s, on), func() { before, own = on.used(), usedHere() }
	most := on.memory(ctx)
	o, err := load.Run(ctx, plan)
	held := most()
	if err != nil {
		return nil, fmt.Errorf("%s, %s: %w", s.name, on.name, err)
	}
	after, share := on.used(), float64(usedHere().CPU-own.CPU)/float64(o.Took)/float64(runtime.NumCPU())
	b.clear()
	r := report.NewRun(s.name, on.name, o)
	r.Memory, r.MemoryBefore = max(held, after.Memory), before.Memory
	if done := o.Requests - o.Failed(); done > 0 && after.CPU > before.CPU {
		r.CPU = (after.CPU - before.CPU) / time.Duration(done)
	}
	b.Runs = append(b.Runs, r)
	for class, said := range o.Examples {
		b.note("%s, %s: %s: %s", s.name, on.name, class, said)
	}
	const much = 0.5
	if share > much {
		b.note("The load generator used most of this machine's CPU in %q, "+
			"so it limits throughput and latency there. CPU per request is unaffected. "+
			"To find the target's capacity, generate the load on another machine.", s.name)
	}
	return r, nil
}

// memory samples a server's memory. The returned function stops sampling and returns the peak.
func (s server) memory(ctx context.Context) func() int64 {
	ctx, stop := context.WithCancel(ctx)
	most := make(chan int64, 1)
	go func() {
		found := int64(0)
		for retry.Sleep(ctx, 250*time.Millisecond) == nil {
			found = max(found, s.used().Memory)
		}
		most <- found
	}()
	return func() int64 {
		stop()
		return <-most
	}
}

// used returns the server's resource usage so far, or zero if it is unavailable.
func (s server) used() peer.Usage {
	if s.usage == nil {
		return peer.Usage{}
	}
	u, _ := s.usage() // the error is ignored, because a dead server already shows up as failed requests
	return u
}

func usedHere() peer.Usage {
	u, _ := peer.UsageOf(os.Getpid()) // zero on systems without /proc
	return u
}

// note adds a note to the report, unless it is already there.
func (b *bench) note(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	for _, there := range b.Notes {
		if there == text {
			return
		}
	}
	b.Notes = append(b.Notes, text)
}

// watch returns a function that shows live progress, or nil if the output is not a terminal.
func (b *bench) watch(s scenario, on server) func(load.Second) {
	if !b.live {
		return nil
	}
	return func(now load.Second) {
		fmt.Fprintf(
			b.out, "\r\x1b[K%s, %s: %s of %s, %d requests/s, %d failed, slowest %s", s.name, on.name, now.At, s.length, now.Requests, now.Failures,
			now.Slowest.Round(time.Microsecond),
		)
	}
}

func (b *bench) clear() {
	if b.live {
		fmt.Fprint(b.out, "\r\x1b[K")
	}
}

// say prints a progress line with the elapsed time.
func (b *bench) say(format string, args ...any) {
	fmt.Fprintf(b.out, "%s  %s\n", time.Since(b.Began).Round(time.Second), fmt.Sprintf(format, args...))
}

// interleave measures the servers in alternating rounds, so that background load on the machine affects all of them equally.
func (b *bench) interleave(ctx context.Context, rounds int, s scenario, subjects []server) error {
	for round := range rounds {
		for i := range subjects {
			if _, err := b.measure(ctx, s, subjects[(i+round)%len(subjects)]); err != nil { // rotate which server goes first
				return err
			}
		}
	}
	return nil
}

var errFailures = errors.New("requests failed")

// finish prints the report, and writes it to dir if that is set. It returns an error if a request failed or the rate was missed.
func (b *bench) finish(dir string) error {
	if err := b.Print(b.out); err != nil {
		return err
	}
	if dir != "" {
		if err := b.Write(dir); err != nil {
			return err
		}
		fmt.Fprintf(b.out, "\nThe report is in %s: %s\n", dir, strings.Join(report.Files, ", "))
	}
	return b.verdict()
}

func (b *bench) verdict() error {
	errs := slices.Clone(b.problems)
	if failures := b.Failures(); len(failures) > 0 {
		var list []string
		for class, n := range failures {
			list = append(list, fmt.Sprintf("%d: %s", n, class))
		}
		errs = append(errs, fmt.Errorf("%w: %s", errFailures, strings.Join(list, "; ")))
	}
	for _, r := range b.Runs {
		const many = 20 // tolerate one late request in 20
		if r.Late > r.Requests/many {
			errs = append(errs, fmt.Errorf("%s, %s: the rate was not reached: %d of %d requests began late; lower -rate, or give more -workers",
				r.Scenario, r.Target, r.Late, r.Requests))
		}
	}
	return errors.Join(errs...)
}
