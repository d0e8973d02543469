package main

import (
	"fmt"
	"math"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/report"
)

// rateResult holds the measurements of one workload at one rate.
type rateResult struct {
	workload string
	rate     fixedRate
	costs    []roundCosts // indexed by the following constants
}

const (
	ofProxy = iota
	ofNode
	ofEarlier // present only with -against
)

// add records one round, which has a cost for each server.
func (r *rateResult) add(round []peer.Scheduling) {
	for i, cost := range round {
		r.costs[i] = append(r.costs[i], cost)
	}
}

// mayMissByChance reports whether the goal is missed by less than four standard errors.
func (r *rateResult) mayMissByChance() bool {
	if len(r.costs) <= ofEarlier {
		return false
	}
	ratio, standardError := r.costs[ofNode].relativeTo(r.costs[ofEarlier])
	return ratio > r.rate.goal && ratio-r.rate.goal < 4*standardError
}

// roundCosts holds what one server has used in each round.
type roundCosts []peer.Scheduling

func (c roundCosts) total() (sum peer.Scheduling) {
	for _, round := range c {
		sum = sum.Plus(round)
	}
	return sum
}

// relativeTo returns the ratio of the total CPU times, and the standard error of the rounds' ratios. A median would hide the garbage
// collections, which at low rates fall into few rounds.
func (c roundCosts) relativeTo(other roundCosts) (ratio, standardError float64) {
	var ratios []float64
	for i := range c {
		ratios = append(ratios, float64(c[i].CPU)/float64(other[i].CPU))
	}
	_, standardError = meanAndError(ratios)
	return float64(c.total().CPU) / float64(other.total().CPU), standardError
}

// cells returns the CPU and the wakeups of a call, or of a second if there are no calls.
func (c roundCosts) cells(rate fixedRate) []string {
	units := float64(len(c)) * rate.unitsPerRound()
	sum := c.total()
	return []string{fmt.Sprintf("%.0f us", float64(sum.CPU/time.Microsecond)/units), fmt.Sprintf("%.1f", float64(sum.Wakeups)/units)}
}

func (s *suite) reportRates(results []rateResult) {
	table := &report.Table{
		Title:   "CPU and wakeups of a call at a fixed rate, and of an idle second",
		Columns: []string{"CALL", "RATE", "PROXY", "WAKEUPS", "SALLYPORT", "WAKEUPS"},
	}
	if s.earlier != "" {
		table.Columns = append(table.Columns, "OTHER BUILD", "WAKEUPS", "RATIO", "STANDARD ERROR")
	}
	s.Tables = append(s.Tables, table)
	for _, r := range results {
		row := []string{r.workload, r.rate.String()}
		for _, cost := range r.costs {
			row = append(row, cost.cells(r.rate)...)
		}
		if s.earlier != "" {
			ratio, standardError := r.costs[ofNode].relativeTo(r.costs[ofEarlier])
			row = append(row, fmt.Sprintf("%.3fx", ratio), formatError(standardError))
			s.goal(fmt.Sprintf("%s, rate %s: CPU relative to %s", r.workload, r.rate, s.earlier), "%.3fx", ratio, r.rate.goal, false)
		}
		table.Rows = append(table.Rows, row)
	}
}

// formatError formats a standard error, which a single round does not have.
func formatError(standardError float64) string {
	if math.IsNaN(standardError) {
		return "-"
	}
	return fmt.Sprintf("%.3f", standardError)
}
