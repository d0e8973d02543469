package main

import (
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

// The goals of the comparison: this build is no dearer than the other, within the noise that README.md states.
const (
	maxRatio     = 1.06 // for one kind of call
	maxMeanRatio = 1.02 // for the mean of all kinds
	// minKindsForMean is the number of kinds from which their mean is precise enough for its goal.
	minKindsForMean = 10
)

// comparison holds the results beside another build.
type comparison struct {
	table  *report.Table // nil until it has a row
	ratios []float64     // one for each row
}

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
		ratios, err := cpuRatios(ctx, s.rounds, maxRatio, calls, current[i], earlier[i])
		if err != nil {
			s.problems = append(s.problems, fmt.Errorf("compare %s, %s with %s: %w", calls.name, current[i].name, s.earlier, err))
			continue
		}
		s.reportComparison(calls, current[i].name, ratios)
	}
}

// reportComparison adds the rounds' ratios to the table of the comparison, and judges their mean.
func (s *suite) reportComparison(calls scenario, way string, ratios []float64) {
	c := &s.comparison
	if c.table == nil {
		c.table = &report.Table{Title: "CPU per call, relative to " + s.earlier}
		c.table.Columns = []string{"CALL", "ERA", "WAY", "RATIO", "STANDARD ERROR"}
		s.Tables = append(s.Tables, c.table)
	}
	mean, standardError := meanAndError(ratios)
	c.ratios = append(c.ratios, mean)
	s.goal(fmt.Sprintf("%s, %s: CPU relative to %s", calls.name, way, s.earlier), "%.3fx", mean, maxRatio, false)
	errorText := formatError(standardError)
	if len(ratios) > 1 {
		s.Goals[len(s.Goals)-1].Figure += " ± " + errorText
	}
	c.table.Rows = append(c.table.Rows, []string{calls.name, calls.era(), way, fmt.Sprintf("%.3fx", mean), errorText})
}

// judgeAllCalls adds the goal for the mean of the compared calls. It finds a general slowdown that each call's own margin would hide.
func (s *suite) judgeAllCalls() {
	ratios := s.comparison.ratios
	if len(ratios) < minKindsForMean {
		return
	}
	mean, _ := meanAndError(ratios)
	s.goal(fmt.Sprintf("the mean of these %d calls: CPU relative to %s", len(ratios), s.earlier), "%.3fx", mean, maxMeanRatio, false)
}

// needsAnotherRound reports whether a comparison goes on. Among dozens of calls, chance alone would make one miss its goal after the
// planned rounds. So a comparison continues while its mean is within four standard errors of the goal, for up to five times as long.
func needsAnotherRound(ratios []float64, planned int, goal float64) bool {
	if len(ratios) < planned {
		return true
	}
	mean, standardError := meanAndError(ratios)
	return math.Abs(mean-goal) < 4*standardError && len(ratios) < 5*planned
}

// cpuRatios gives two servers the same calls, and returns the first one's CPU time relative to the second one's for each round.
func cpuRatios(ctx context.Context, rounds int, goal float64, calls scenario, of, to server) (ratios []float64, err error) {
	of.kept, to.kept = new(load.Kept), new(load.Kept)
	defer of.kept.Close()
	defer to.kept.Close()
	pair := []server{of, to}
	turn, err := warmUp(ctx, calls, pair)
	if err != nil {
		return nil, err
	}
	for needsAnotherRound(ratios, rounds, goal) {
		spent, err := takeTurns(ctx, turn, pair)
		if err != nil {
			return nil, err
		}
		ratios = append(ratios, float64(spent[0])/float64(spent[1]))
	}
	return ratios, nil
}

// takeTurns runs one round, and returns the CPU time of each server. That time is read around the whole round, so that it includes the work
// that a server does after its turn.
func takeTurns(ctx context.Context, turn scenario, servers []server) ([]time.Duration, error) {
	spent := make([]time.Duration, len(servers))
	for i, on := range servers {
		spent[i] = -on.used().CPU
	}
	for range turnsPerRound {
		for _, i := range rand.Perm(len(servers)) {
			if _, err := runWithoutFailures(ctx, turn, servers[i]); err != nil {
				return nil, err
			}
		}
	}
	for i, on := range servers {
		spent[i] += on.used().CPU
		if spent[i] <= 0 {
			return nil, errNoCPUTime
		}
	}
	return spent, nil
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
	for range retry.ExactTicks(ctx, interval) {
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
