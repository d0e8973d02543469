package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/report"
	"github.com/sallyport-gateway/sallyport/bench/watch"
)

// burstResult is what one burst did to one cluster.
type burstResult struct {
	burst
	watch.Result
	program           string
	processors, count int
	took              time.Duration
	cpu               time.Duration // of the leader
	elections         int           // the growth of Raft's term
	failed            error
}

func (b *busy) reportBursts() {
	if len(b.current) == 0 {
		return
	}
	table := &report.Table{
		Title: "Bursts at the leader of three voters, with the median / longest time of requests on new connections",
		Columns: []string{
			"BURST", "PROCESSORS", "PROGRAM", "TOOK", "ELECTIONS", "STALENESS", "/readyz", "REVOKE --wait", "CPU EACH", "CPU RATIO",
		},
	}
	b.Tables = append(b.Tables, table)
	for i, r := range b.current {
		if r.failed != nil {
			b.problems = append(b.problems, fmt.Errorf("%s with GOMAXPROCS=%d: %w", r.name, r.processors, r.failed))
		}
		if b.earlier == "" {
			table.Rows = append(table.Rows, r.row("-"))
			continue
		}
		other := b.other[i]
		table.Rows = append(table.Rows, r.row(formatRatio(r.cpu.Seconds(), other.cpu.Seconds())), other.row("-"))
		if other.failed != nil {
			b.note("%s, %s with GOMAXPROCS=%d: %v", b.earlier, r.name, r.processors, other.failed)
		}
	}
	b.addGoals()
}

func (b *busy) addGoals() {
	worst := worstOf(b.current)
	b.ceiling("most elections in a burst", float64(worst.elections), 0, 0, "")
	b.goal("highest staleness", "%.1f s", worst.staleness.Seconds(), 3, false)
	if b.earlier != "" {
		other := worstOf(b.other)
		b.goal("longest /readyz, relative to "+b.earlier, times, worst.ready.Seconds()/other.ready.Seconds(), 1, false)
		b.goal("longest revoke --wait, relative to "+b.earlier, times, worst.revoke.Seconds()/other.revoke.Seconds(), 1, false)
	}
}

// extremes holds the highest figures of several bursts.
type extremes struct {
	elections                int
	staleness, ready, revoke time.Duration
}

func worstOf(results []burstResult) (worst extremes) {
	for _, r := range results {
		worst.elections = max(worst.elections, r.elections)
		worst.staleness = max(worst.staleness, r.Staleness)
		worst.ready = slices.Max(append([]time.Duration{worst.ready}, r.Ready...))
		worst.revoke = slices.Max(append([]time.Duration{worst.revoke}, r.Revoke...))
	}
	return worst
}

func (r burstResult) row(cpuRatio string) []string {
	return []string{
		fmt.Sprint(r.count, " ", r.name), fmt.Sprint(r.processors), r.program, fmt.Sprintf("%.1f s", r.took.Seconds()),
		fmt.Sprint(r.elections), fmt.Sprintf("%.1f s", r.Staleness.Seconds()), medianAndLongest(r.Ready), medianAndLongest(r.Revoke),
		fmt.Sprintf("%.2f ms", r.cpu.Seconds()*1000/float64(r.count)), cpuRatio,
	}
}

func medianAndLongest(times []time.Duration) string {
	if len(times) == 0 {
		return "-"
	}
	slices.Sort(times)
	return fmt.Sprintf("%d / %d ms", times[len(times)/2].Milliseconds(), times[len(times)-1].Milliseconds())
}
