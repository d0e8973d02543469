package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/report"
	"github.com/sallyport-gateway/sallyport/internal/load"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// The speed of a shared machine changes from one second to the next by more than two builds differ. So within each round of a comparison,
// the programs take many short turns.
const (
	turnLength    = 80 * time.Millisecond
	turnsPerRound = 20
)

// maxCPURatio is the goal for a call: it is no dearer than in the last release, within the precision of the comparison.
const maxCPURatio = 1.03

// maxSessionCPURatio is the goal for a small call in a session at /mcp, while the last release is 0.6.0.
const maxSessionCPURatio = 0.90

var errNoCPUTime = errors.New("the nodes' CPU time cannot be read: run the comparison on Linux")

func (s *suite) againstFlag(f *flag.FlagSet) {
	f.StringVar(&s.earlier, "against", "", "path of another sallyport binary, such as the last release, to compare with")
}

// startEarlier starts a node of the program that -against names. Without that flag, it returns no node.
func (s *suite) startEarlier(ctx context.Context) (nodes []server, stop func() error, err error) {
	if s.earlier == "" {
		return nil, func() error { return nil }, nil
	}
	o := s.callOptions
	o.program = s.earlier
	return o.start(ctx, s.bench, []string{"sallyport"})
}

// compareWithEarlier reports the CPU per call of current[i] relative to earlier[i], for each element of earlier. A failure does not
// stop the other measurements, but fails the benchmark at its end.
func (s *suite) compareWithEarlier(ctx context.Context, calls scenario, current, earlier []server) {
	for i := range earlier {
		ratios, err := cpuRatios(ctx, s.rounds, calls, current[i], earlier[i])
		if err != nil {
			s.problems = append(s.problems, fmt.Errorf("compare %s, %s with %s: %w", calls.name, current[i].name, s.earlier, err))
			continue
		}
		s.reportComparison(calls, current[i].name, ratios)
	}
}

// reportComparison adds the rounds' ratios to the table of the comparison, and judges their mean.
func (s *suite) reportComparison(calls scenario, way string, ratios []float64) {
	if s.comparison == nil {
		s.comparison = &report.Table{Title: "CPU per call, relative to " + s.earlier}
		s.comparison.Columns = []string{"CALL", "ERA", "WAY", "RATIO", "STANDARD ERROR"}
		s.Tables = append(s.Tables, s.comparison)
	}
	mean, standardError := meanAndError(ratios)
	limit := cmp.Or(calls.cpuGoal, maxCPURatio)
	s.goal(fmt.Sprintf("%s, %s: CPU relative to %s", calls.name, way, s.earlier), "%.3fx", mean, limit, false)
	if mean-min(limit, 1) < 3*standardError {
		s.explainMiss("the difference is below three standard errors, so repeat the run")
	}
	errorText := "-"
	if len(ratios) > 1 {
		errorText = fmt.Sprintf("%.3f", standardError)
		s.Goals[len(s.Goals)-1].Figure += " ± " + errorText
	}
	s.comparison.Rows = append(s.comparison.Rows, []string{calls.name, calls.era(), way, fmt.Sprintf("%.3fx", mean), errorText})
}

// cpuRatios gives two servers the same calls, and returns the first one's CPU time relative to the second one's for each round.
func cpuRatios(ctx context.Context, rounds int, calls scenario, of, to server) (ratios []float64, err error) {
	of.kept, to.kept = new(load.Kept), new(load.Kept)
	defer of.kept.Close()
	defer to.kept.Close()
	pair := []server{of, to}
	turn, err := warmUp(ctx, calls, pair)
	if err != nil {
		return nil, err
	}
	for range rounds {
		// CPU time is read around the whole round, so that it includes the work that a server does after its turn.
		ofBefore, toBefore := of.used().CPU, to.used().CPU
		for range turnsPerRound {
			for _, i := range rand.Perm(len(pair)) {
				if _, err := runWithoutFailures(ctx, turn, pair[i]); err != nil {
					return nil, err
				}
			}
		}
		ofSpent, toSpent := of.used().CPU-ofBefore, to.used().CPU-toBefore
		if ofSpent <= 0 || toSpent <= 0 {
			return nil, errNoCPUTime
		}
		ratios = append(ratios, float64(ofSpent)/float64(toSpent))
	}
	return ratios, nil
}

// warmUp runs the calls on each server, and returns a scenario with a fixed number of them that takes about turnLength.
func warmUp(ctx context.Context, calls scenario, servers []server) (turn scenario, err error) {
	turn = calls
	for _, on := range servers {
		if err := awaitIdle(ctx, on); err != nil {
			return turn, err
		}
		o, err := runWithoutFailures(ctx, calls, on)
		if err != nil {
			return turn, err
		}
		turn.calls = max(1, o.Requests*int64(turnLength)/int64(o.Took)/int64(calls.workers))
	}
	turn.length = time.Minute // reached only if a server hangs
	return turn, nil
}

// awaitIdle waits until a server has finished the work of its setup, such as storing tools, which would count as the cost of calls.
func awaitIdle(ctx context.Context, on server) error {
	const interval, patience = 250 * time.Millisecond, time.Minute
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	before := on.used().CPU
	for range retry.Ticks(ctx, interval) {
		now := on.used().CPU
		if now-before < interval/20 {
			return nil
		}
		before = now
	}
	return fmt.Errorf("wait until the node is idle: %w", ctx.Err())
}

func runWithoutFailures(ctx context.Context, calls scenario, on server) (*load.Outcome, error) {
	o, err := load.Run(ctx, calls.plan(on))
	switch {
	case err != nil:
		return nil, err
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case o.Failed() > 0:
		return nil, fmt.Errorf("%w: %v", errFailures, o.Examples)
	case o.Requests == 0, o.Requests < calls.calls*int64(calls.workers):
		return nil, fmt.Errorf("%w: no response within %s", errFailures, calls.length)
	}
	return o, nil
}

// meanAndError returns the mean of values and its standard error, which is NaN for a single value.
func meanAndError(values []float64) (mean, standardError float64) {
	n := float64(len(values))
	for _, v := range values {
		mean += v / n
	}
	var squares float64
	for _, v := range values {
		squares += (v - mean) * (v - mean)
	}
	return mean, math.Sqrt(squares / (n - 1) / n)
}
