package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sallyport-gateway/sallyport/bench/corpus"
	"github.com/sallyport-gateway/sallyport/bench/link"
	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/report"
	"github.com/sallyport-gateway/sallyport/internal/load"
)

const (
	linkRoundTrip = 80 * time.Millisecond
	// maxLossyLatencyRatio is the goal for large results over HTTP/3, beside release 0.8.0.
	maxLossyLatencyRatio = 0.92
)

// linkCase is a load over the slow link. It is a row of the table of latencies.
type linkCase struct {
	name, protocol string
	lossPercent    int
	calls          scenario
	goal           float64 // for the mean latency relative to the program that -against names, or 0
}

func linkCases() []linkCase {
	// Losses are random, so a median needs many calls. The link has no limit on bandwidth, so its connections do not slow each other down.
	result := workload{shape: corpus.Records, bytes: 200_000, framing: peer.InChunks}.scenario(0)
	result.connections = 8
	result.workers = 8
	result.calls = 3
	event := result
	event.request = workload{shape: corpus.Records, bytes: 200_000, framing: peer.AsEvent}.scenario(0).request
	small := workload{}.scenario(0)
	small.connections = 1
	small.workers = 16
	small.calls = 10
	upload := scenario{connections: 1, workers: 1, calls: 3, request: load.Request{
		Method: "tools/call", Tool: "echo", Arguments: `{"file":` + string(corpus.Result(corpus.Records, 1_000_000)) + `}`,
	}}
	return []linkCase{
		{name: "200kB-h3", protocol: "h3", lossPercent: 1, calls: result, goal: maxLossyLatencyRatio},
		{name: "200kB-event-h3", protocol: "h3", lossPercent: 1, calls: event, goal: maxLossyLatencyRatio},
		{name: "200kB-h2", protocol: "h2", lossPercent: 1, calls: result},
		{name: "upload-h3", protocol: "h3", calls: upload},
		{name: "upload-h2", protocol: "h2", calls: upload},
		{name: "400B-h3", protocol: "h3", lossPercent: 1, calls: small},
		{name: "400B-h2", protocol: "h2", lossPercent: 1, calls: small},
	}
}

// benchLinks runs the scenario "links": the node against the reverse proxy, over a slow link.
func benchLinks(ctx context.Context, args []string, out io.Writer) error {
	s, cases := newSuite(out), linkCases()
	f := flag.NewFlagSet("sallyport-bench links", flag.ContinueOnError)
	choiceFlag(f, "only", &cases, func(c linkCase) string { return c.name }, nil)
	s.againstFlag(f)
	f.IntVar(&s.rounds, "rounds", s.rounds, "number of rounds; each round measures both targets once")
	f.StringVar(&s.callOptions.report, "report", "", "folder for the report")
	withProfiles := f.Bool("profiles", false, "with -report, also write a CPU and an allocation profile of each row")
	f.DurationVar(&s.length, "length", 0, "how long a round may last; it also ends after its number of calls (default: 1m)")
	congestion := f.String("congestion", "bbr", "TCP's congestion control, such as reno or cubic")
	if err := s.parse(f, args); err != nil {
		return err
	}
	if *withProfiles && s.callOptions.report == "" {
		return errors.New("-profiles needs -report")
	}
	if !link.IsIsolated() {
		return link.Isolate(ctx, append([]string{"links"}, args...), out)
	}
	if err := s.links(ctx, cases, *congestion, *withProfiles); err != nil {
		return err
	}
	return s.finishAndJudge(s.callOptions.report)
}

// allLinks runs the scenario "links", which needs a process of its own, and adds its report to the suite's.
func (s *suite) allLinks(ctx context.Context) (err error) {
	dir, err := os.MkdirTemp("", "sallyport-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	args := []string{"-report", dir, "-rounds", strconv.Itoa(s.rounds), "-program", s.sallyport(), "-against", s.earlier}
	failure := benchLinks(ctx, args, io.Discard)
	if err := s.Include(dir); err != nil { // many machines allow no network namespaces
		s.note("Slow links were not measured, so their goals were not checked: %v.", cmp.Or(failure, err))
		return nil
	}
	return failure
}

func (s *suite) links(ctx context.Context, cases []linkCase, congestion string, withProfiles bool) (err error) {
	path, err := link.Open(linkRoundTrip / 2)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, path.Close()) }()
	if err := path.SetCongestionControl(congestion); err != nil {
		s.note("TCP used this system's default congestion control, because %s is not available: %v.", congestion, err)
	}
	upstream, err := peer.Upstream(peer.Plain)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, upstream.Close()) }()
	g, err := peer.StartGatewayWith(ctx, peer.Options{OnAllAddresses: true}, s.sallyport(), upstream)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, g.Close()) }()
	proxy, err := peer.Reverse(peer.Options{OnAllAddresses: true}, upstream)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, proxy.Close()) }()
	table := &report.Table{
		Title:   fmt.Sprintf("Latency with a round trip of %s, as median / 90th percentile", linkRoundTrip),
		Columns: []string{"CALL", "LOSS", "SALLYPORT", "PROXY", "RATIO"},
	}
	s.Tables = append(s.Tables, table)
	for _, c := range cases {
		path.SetLoss(c.lossPercent)
		node, baseline := c.overLink(g.Server), c.overLink(proxy)
		c.calls.name, c.calls.length = "slow link, "+c.name, cmp.Or(s.length, time.Minute)
		if err := s.measureLink(ctx, c, node, baseline, withProfiles); err != nil {
			return err
		}
		table.Rows = append(table.Rows, s.linkRow(c, node, baseline))
		if s.earlier != "" && c.goal != 0 {
			if err := s.compareLink(ctx, c, node, upstream); err != nil {
				return fmt.Errorf("compare %s with %s: %w", c.calls.name, s.earlier, err)
			}
		}
	}
	return nil
}

func (c linkCase) overLink(to *peer.Server) server {
	subject := subjectOf(to, c.protocol)
	subject.targets[0].Host = link.FarAddress
	return subject
}

// settleTime is how long a connection is used before it is measured under loss. A new connection has a large congestion window until it has
// lost some packets, and would be twice as fast as one that a client has kept open.
const settleTime = 5 * time.Second

func (s *suite) measureLink(ctx context.Context, c linkCase, node, baseline server, withProfiles bool) error {
	node.kept, baseline.kept = new(load.Kept), new(load.Kept)
	defer node.kept.Close()
	defer baseline.kept.Close()
	both, timed := []server{node, baseline}, c.calls
	timed.calls, timed.length = 0, settleTime
	if c.lossPercent > 0 {
		if _, err := meanLatencies(ctx, timed, both); err != nil {
			return fmt.Errorf("%s: %w", timed.name, err)
		}
	}
	if err := s.interleave(ctx, s.rounds, c.calls, both); err != nil || !withProfiles {
		return err
	}
	timed.name += ", profiled"
	spent, err := s.spend(ctx, timed, node)
	if err != nil {
		return err
	}
	return spent.save(s.callOptions.report, "link-"+c.name)
}

// compareLink judges a node's latency beside that of the program that -against names. It compares means, because a latency is close to a
// whole number of round trips, between which a median jumps.
func (s *suite) compareLink(ctx context.Context, c linkCase, node server, upstream *peer.Server) (err error) {
	g, err := peer.StartGatewayWith(ctx, peer.Options{OnAllAddresses: true}, s.earlier, upstream)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, g.Close()) }()
	earlier := c.overLink(g.Server)
	node.kept, earlier.kept = new(load.Kept), new(load.Kept)
	defer node.kept.Close()
	defer earlier.kept.Close()
	both, timed := []server{node, earlier}, c.calls
	timed.calls, timed.length = 0, settleTime
	if _, err := meanLatencies(ctx, timed, both); err != nil {
		return err
	}
	var ratios []float64
	for needsAnotherRound(ratios, s.rounds, c.goal) {
		latencies, err := meanLatencies(ctx, timed, both)
		if err != nil {
			return err
		}
		ratios = append(ratios, latencies[0]/latencies[1])
	}
	s.ratioGoal(c.calls.name+": mean latency", ratios, c.goal)
	return nil
}

// meanLatencies loads the servers at the same time, which the link allows, and returns the mean latency of each.
func meanLatencies(ctx context.Context, calls scenario, servers []server) ([]float64, error) {
	var running errgroup.Group
	means := make([]float64, len(servers))
	for i, on := range servers {
		running.Go(func() error {
			o, err := runWithoutFailures(ctx, calls, on)
			if err == nil {
				means[i] = o.Latency.Mean()
			}
			return err
		})
	}
	return means, running.Wait()
}

// linkRow returns the figures of a case that has been measured.
func (s *suite) linkRow(c linkCase, node, baseline server) []string {
	latencies := func(of server) string {
		at := func(percent float64) float64 { return s.Median(c.calls.name, of.name, report.Latency(percent)) / 1e3 }
		return fmt.Sprintf("%.0f / %.0f ms", at(50), at(90))
	}
	ratio := s.Ratio(c.calls.name, node.name, baseline.name, report.Latency(50))
	return []string{c.name, fmt.Sprint(c.lossPercent, "%"), latencies(node), latencies(baseline), fmt.Sprintf(times, ratio)}
}
