package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/report"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// The sizes that the scenario "scale" compares, in hundreds of resources.
const smallEstate, largeEstate = 2, 20

// benchScale runs the scenario "scale".
func benchScale(ctx context.Context, args []string, out io.Writer) error {
	s := newSuite(out)
	shapes := peer.Shapes()
	f := flag.NewFlagSet("sallyport-bench scale", flag.ContinueOnError)
	choiceFlag(f, "only", &shapes, func(shape peer.Shape) string { return shape.Name }, nil)
	f.IntVar(&s.rounds, "rounds", 3, "number of rounds; each round measures every operation once")
	f.StringVar(&s.callOptions.report, "report", "", "folder for the report")
	if err := s.parse(f, args); err != nil {
		return err
	}
	for _, shape := range shapes {
		if err := s.scale(ctx, shape, s.rounds); err != nil {
			return err
		}
	}
	return s.finish(s.callOptions.report)
}

// scale compares the costs of all operations between a small and a large configuration of one shape.
func (s *suite) scale(ctx context.Context, shape peer.Shape, rounds int) error {
	small, err := s.measureEstate(ctx, shape, smallEstate, rounds)
	if err != nil {
		return err
	}
	large, err := s.measureEstate(ctx, shape, largeEstate, rounds)
	if err != nil {
		return err
	}
	s.Tables = append(s.Tables, scaleTable(shape.Name, small, large))
	return nil
}

// operationCosts holds the costs of each operation in each round, by the operation's name.
type operationCosts map[string][]operationCost

type operationCost struct {
	cpu    time.Duration // of the node and the command together
	output int           // in bytes
}

func (c operationCosts) median(name string) operationCost {
	return slices.SortedFunc(slices.Values(c[name]), func(a, b operationCost) int { return cmp.Compare(a.cpu, b.cpu) })[len(c[name])/2]
}

// estateRun measures the operations of one Estate.
type estateRun struct {
	*peer.Estate
	costs operationCosts
}

func (s *suite) measureEstate(ctx context.Context, shape peer.Shape, hundreds, rounds int) (_ operationCosts, err error) {
	s.say("%s with %d resources", shape.Name, 100*hundreds)
	description, err := generateDescription("json", shape.DescriptionBytes)
	if err != nil {
		return nil, err
	}
	estate, err := peer.StartEstate(ctx, s.sallyport(), shape, hundreds, description)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, estate.Close()) }()
	r := estateRun{estate, operationCosts{}}
	if err := r.populate(ctx); err != nil {
		return nil, err
	}
	for range rounds {
		if err := errors.Join(r.measureRoutes(ctx), r.measurePages(ctx), r.measureForms(ctx), r.measureCommands(ctx)); err != nil {
			return nil, err
		}
	}
	return r.costs, r.measureLastCommands(ctx)
}

// populate applies the resources and uses them. It measures the operations that happen only once.
func (r estateRun) populate(ctx context.Context) error {
	if err := r.measure("the first apply", func() (operationCost, error) { return r.runCommand(ctx, "apply -f FILE") }); err != nil {
		return err
	}
	if err := r.IssueTokens(ctx); err != nil {
		return err
	}
	if err := r.measure("the first list of all tools, until they are recorded", func() (operationCost, error) {
		return r.runUntilLastWrite(ctx, "tools --token-file TOKEN")
	}); err != nil {
		return err
	}
	return r.measure("calls at two nodes, and the edge's departure", func() (operationCost, error) { return operationCost{}, r.AddCalls(ctx) })
}

// awaitLastWrite returns once the node has applied nothing for two seconds.
func (r estateRun) awaitLastWrite(ctx context.Context) error {
	var before float64
	for range retry.ExactTicks(ctx, 2*time.Second) {
		metrics, err := readMetrics(ctx, r.Server)
		applied := metrics["sallyport_raft_applied_index"]
		if err != nil || applied == before {
			return err
		}
		before = applied
	}
	return ctx.Err()
}

// measure records the cost that do returns, with the node's CPU time added.
func (r estateRun) measure(name string, do func() (operationCost, error)) error {
	before, err := r.Scheduling()
	if err != nil {
		return err
	}
	cost, err := do()
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	after, err := r.Scheduling()
	cost.cpu += after.Since(before).CPU
	r.costs[name] = append(r.costs[name], cost)
	return err
}

// scaleTable lists the operations that both sizes have, the most expensive first.
func scaleTable(shape string, small, large operationCosts) *report.Table {
	table := &report.Table{
		Title:   fmt.Sprintf("%s: CPU of node and command, from %d to %d resources", shape, 100*smallEstate, 100*largeEstate),
		Columns: []string{"OPERATION", "SMALL", "LARGE", "CPU GROWTH", "LARGE OUTPUT", "OUTPUT GROWTH"},
	}
	byCPU := func(a, b string) int { return cmp.Compare(large.median(b).cpu, large.median(a).cpu) }
	for _, name := range slices.SortedFunc(maps.Keys(large), byCPU) {
		if small[name] == nil {
			continue
		}
		from, to := small.median(name), large.median(name)
		table.Rows = append(table.Rows, []string{
			name, fmt.Sprintf("%.1f ms", from.cpu.Seconds()*1000), fmt.Sprintf("%.1f ms", to.cpu.Seconds()*1000),
			formatRatio(to.cpu.Seconds(), from.cpu.Seconds()),
			fmt.Sprintf("%.1f kB", float64(to.output)/1000), formatRatio(float64(to.output), float64(from.output)),
		})
	}
	return table
}
