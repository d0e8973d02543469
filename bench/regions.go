package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sallyport-gateway/sallyport/bench/link"
	"github.com/sallyport-gateway/sallyport/bench/report"
	"github.com/sallyport-gateway/sallyport/cluster"
)

// votersRoundTrip is the greatest distance between voters for which the preset many-regions is meant.
const votersRoundTrip = 150 * time.Millisecond

// regionsRun is one run of the scenario "regions".
type regionsRun struct {
	*suite
	link      *link.Link
	roundTrip time.Duration
	kills     int
}

// benchRegions runs the scenario "regions": clusters whose nodes reach each other over a delayed link.
func benchRegions(ctx context.Context, args []string, out io.Writer) (err error) {
	r := &regionsRun{suite: newSuite(out)}
	type part struct {
		name    string
		measure func(context.Context) (*report.Table, error)
	}
	parts := []part{{"operations", r.countRoundTrips}, {"elections", r.timeElections}}
	f := flag.NewFlagSet("sallyport-bench regions", flag.ContinueOnError)
	choiceFlag(f, "only", &parts, func(p part) string { return p.name }, nil)
	f.IntVar(&r.rounds, "rounds", 5, "how often each operation is timed")
	f.DurationVar(&r.roundTrip, "round-trip", 400*time.Millisecond, "between nodes while operations are timed; raise it on a busy machine")
	f.IntVar(&r.kills, "kills", 20, "how often the leader is killed with each preset")
	f.StringVar(&r.callOptions.report, "report", "", "folder for the report")
	if err := r.parse(f, args); err != nil {
		return err
	}
	switch {
	case r.roundTrip < 10*time.Millisecond || r.roundTrip > time.Second:
		return errors.New("-round-trip must be between 10ms and 1s")
	case r.kills < 1:
		return errors.New("-kills must be at least 1")
	case !link.IsIsolated():
		return link.Isolate(ctx, append([]string{"regions"}, args...), out)
	}
	r.link, err = link.Open(0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.link.Close()) }()
	for _, p := range parts {
		table, err := p.measure(ctx)
		if err != nil {
			return err
		}
		r.Tables = append(r.Tables, table)
	}
	return r.finish(r.callOptions.report)
}

func (r *regionsRun) countRoundTrips(ctx context.Context) (*report.Table, error) {
	r.link.SetDelay(r.roundTrip / 2)
	measure := func(layouts ...layout) ([]map[string]durations, error) {
		return measureLayouts(ctx, r.sallyport(), layouts, func(ctx context.Context, c *edgeCluster) (map[string]durations, error) {
			return c.timeOperations(ctx, r.rounds, func(i int) { r.say("%s: round %d of %d", c.name, i+1, r.rounds) })
		})
	}
	// The baseline is subtracted, so a slow one would make operations look cheap. It therefore runs alone, and its shortest time counts.
	baseline, err := measure(layout{name: "no delay", voters: 1, preset: cluster.ManyRegions})
	if err != nil {
		return nil, err
	}
	took, err := measure(
		layout{name: "one voter", voters: 1, preset: cluster.ManyRegions, peerHost: link.FarAddress},
		layout{name: "three voters", voters: 3, preset: cluster.ManyRegions, peerHost: link.FarAddress},
	)
	if err != nil {
		return nil, err
	}
	table := &report.Table{
		Title:   fmt.Sprintf("Round trips of %s, as the median of %d (least to most)", r.roundTrip, r.rounds),
		Columns: []string{"OPERATION AT AN EDGE", "WITHOUT DELAY", "ONE VOTER", "THREE DISTANT VOTERS"},
	}
	for _, op := range new(edgeRound).operations() {
		work := slices.Min(baseline[0][op.name])
		row := []string{op.name, work.Round(time.Millisecond).String()}
		for _, delayed := range took {
			row = append(row, delayed[op.name].summarize(work, r.roundTrip))
		}
		table.Rows = append(table.Rows, row)
	}
	return table, nil
}

func (r *regionsRun) timeElections(ctx context.Context) (*report.Table, error) {
	r.link.SetDelay(votersRoundTrip / 2)
	layouts := []layout{
		{name: "one-region, no delay", voters: 3, preset: cluster.OneRegion},
		{name: fmt.Sprintf("many-regions, %s apart", votersRoundTrip), voters: 3, preset: cluster.ManyRegions, peerHost: link.FarAddress},
	}
	took, err := measureLayouts(ctx, r.sallyport(), layouts, func(ctx context.Context, c *edgeCluster) (all durations, _ error) {
		for i := range r.kills {
			pause, err := c.replaceLeader(ctx)
			if err != nil {
				return nil, err
			}
			r.say("%s: kill %d of %d stopped writes for %.1f s", c.name, i+1, r.kills, pause.Seconds())
			all = append(all, pause)
		}
		return all, nil
	})
	if err != nil {
		return nil, err
	}
	table := &report.Table{
		Title:   fmt.Sprintf("Time from killing the leader until all other nodes have written, as the median of %d (least to most)", r.kills),
		Columns: []string{"THREE VOTERS AND AN EDGE", "SECONDS"},
	}
	for i, l := range layouts {
		table.Rows = append(table.Rows, []string{l.name, took[i].summarize(0, time.Second)})
	}
	return table, nil
}

// measureLayouts measures a new cluster of each layout, and returns the results in the same order. The clusters mostly wait, so they run
// at the same time.
func measureLayouts[Result any](
	ctx context.Context, program string, layouts []layout, measure func(context.Context, *edgeCluster) (Result, error),
) ([]Result, error) {
	results := make([]Result, len(layouts))
	running, ctx := errgroup.WithContext(ctx)
	for i, l := range layouts {
		running.Go(func() error {
			c := &edgeCluster{layout: l}
			err := c.start(ctx, program)
			if err == nil {
				results[i], err = measure(ctx, c)
			}
			if err := errors.Join(err, c.close()); err != nil {
				return fmt.Errorf("%s: %w", l.name, err)
			}
			return nil
		})
	}
	return results, running.Wait()
}

// durations holds one or more measurements of the same thing.
type durations []time.Duration

func (d durations) median() time.Duration {
	sorted := slices.Sorted(slices.Values(d))
	return (sorted[(len(d)-1)/2] + sorted[len(d)/2]) / 2
}

// summarize returns the median and the range of the time beyond baseline, in multiples of unit.
func (d durations) summarize(baseline, unit time.Duration) string {
	count := func(took time.Duration) float64 { return float64(max(0, took-baseline)) / float64(unit) }
	return fmt.Sprintf("%.1f (%.1f to %.1f)", count(d.median()), count(slices.Min(d)), count(slices.Max(d)))
}
