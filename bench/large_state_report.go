package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/report"
)

// sizeSample is the state of a sizeRun at one moment. Taking it forces no garbage collection, which would disturb a large node.
type sizeSample struct {
	totals    map[*peer.Gateway]peer.Totals
	applied   float64 // the highest applied index, or 0 if no node runs
	leader    string
	refreshes int
}

func (r *sizeRun) sample(ctx context.Context) sizeSample {
	seen := r.office.Refreshes()
	s := sizeSample{totals: map[*peer.Gateway]peer.Totals{}, leader: "-", refreshes: seen.Accounts + seen.SignIns}
	for _, n := range r.cluster.nodes {
		s.totals[n] = n.Totals()
		metrics, _ := readMetrics(ctx, n.Server) // a stopped node has none
		s.applied = max(s.applied, metrics["sallyport_raft_applied_index"])
		if metrics["sallyport_raft_leader"] == 1 {
			s.leader = n.Name
		}
	}
	return s
}

// phase runs one phase, and reports it even if it has failed.
func (r *sizeRun) phase(ctx context.Context, name string, do func(context.Context) error) error {
	fmt.Fprintf(r.out, "%s %s ... ", time.Now().Format(time.TimeOnly), name)
	before, began := r.sample(ctx), time.Now()
	err := do(ctx)
	took, tally, after := time.Since(began), r.traffic.takeTally(), r.sample(ctx)
	rounded := took.Round(100 * time.Millisecond).String()
	fmt.Fprintf(r.out, "%s, %d requests failed\n", rounded, tally.fails)

	if len(r.Tables) == 0 {
		r.Tables = []*report.Table{{
			Title:   fmt.Sprintf("%d people, of whom %d leave: the load in each phase", r.options.people, r.options.leavers),
			Columns: []string{"PHASE", "TOOK", "WRITES/s", "REFRESHES/s", "RENEWALS/s", "CALLS", "p50/p99", "SLOWEST", "FAILED"},
		}, {
			Title:   "Each node in each phase",
			Columns: []string{"PHASE", "CPU s", "WRITTEN MB", "RSS MB AFTER", "LEADER AFTER"},
		}}
	}
	perSecond := func(count int) string { return fmt.Sprintf("%.0f", float64(count)/took.Seconds()) }
	writes, latency, slowest := "-", "-", "-"
	if before.applied > 0 && after.applied > 0 {
		writes = perSecond(int(after.applied - before.applied))
	}
	if len(tally.calls) > 0 {
		latency, slowest = spread(tally.calls), slices.Max(tally.calls).Round(time.Millisecond).String()
	}
	r.Tables[0].Rows = append(r.Tables[0].Rows, []string{
		name, rounded, writes, perSecond(after.refreshes - before.refreshes), perSecond(tally.renewals),
		fmt.Sprint(len(tally.calls)), latency, slowest, fmt.Sprint(tally.fails),
	})
	var cpu, written, memory []string
	for _, n := range r.cluster.nodes {
		use, _ := n.Usage() // a stopped node uses nothing
		cpu = append(cpu, fmt.Sprintf("%.0f", (after.totals[n].CPU-before.totals[n].CPU).Seconds()))
		written = append(written, fmt.Sprint((after.totals[n].Written-before.totals[n].Written)/megabyte))
		memory = append(memory, fmt.Sprint(use.Memory/megabyte))
	}
	r.Tables[1].Rows = append(r.Tables[1].Rows, []string{
		name, strings.Join(cpu, " / "), strings.Join(written, " / "), strings.Join(memory, " / "), after.leader,
	})
	return err
}

func (r *sizeRun) reportNodes(ctx context.Context) error {
	table := &report.Table{
		Title:   fmt.Sprintf("Each node at the end, with -memory %d", r.options.memoryMB),
		Columns: []string{"NODE", "HEAP+STACKS MB", "PER PERSON", "PEAK RSS MB", "WRITTEN MB", "DATA DIRECTORY MB"},
	}
	for _, n := range r.cluster.nodes {
		s, err := sampleNode(ctx, n)
		if err != nil {
			return fmt.Errorf("inspect %s: %w", n.Name, err)
		}
		totals := n.Totals()
		table.Rows = append(table.Rows, []string{
			n.Name, fmt.Sprint(s.memory / megabyte), fmt.Sprintf("%.1f kB", float64(s.memory)/1000/float64(r.options.people)),
			fmt.Sprint(totals.PeakMemory / megabyte), fmt.Sprint(totals.Written / megabyte), fmt.Sprint(sizeOf(n.Data()) / megabyte),
		})
	}
	r.Tables = append(r.Tables, table)
	return nil
}
