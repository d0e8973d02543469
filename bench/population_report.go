package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/report"
	"github.com/sallyport-gateway/sallyport/bench/watch"
)

// nodeSample is the state of one node after a garbage collection. It is zero for a killed node.
type nodeSample struct {
	use peer.Usage
	// cpuAfterSampling includes the collections that the sample has caused, which use.CPU does not.
	cpuAfterSampling time.Duration
	// memory is the live heap and the stacks, in bytes.
	memory, goroutines int64
	appliedIndex       int64
	audit              peer.AuditSize
}

// populationSample is the state of the cluster and the upstreams at one moment.
type populationSample struct {
	began, ended time.Time
	nodes        []nodeSample
	upstreams    peer.UpstreamCounts
}

func (s populationSample) appliedIndex() (highest int64) {
	for _, n := range s.nodes {
		highest = max(highest, n.appliedIndex)
	}
	return highest
}

func (p *population) sample(ctx context.Context) (s populationSample, err error) {
	s.began = time.Now()
	s.nodes = make([]nodeSample, len(p.cluster.nodes))
	for i, n := range p.cluster.nodes {
		if n == p.killed {
			continue
		}
		s.nodes[i], err = sampleNode(ctx, n)
		if err != nil {
			return s, fmt.Errorf("inspect %s: %w", n.Name, err)
		}
		p.peakMemory = max(p.peakMemory, n.PeakMemory())
	}
	s.upstreams, err = p.office.Counts(ctx)
	s.ended = time.Now()
	return s, err
}

func sampleNode(ctx context.Context, n *peer.Gateway) (s nodeSample, err error) {
	s.use, err = n.Usage()
	if err != nil {
		return s, err
	}
	_, metrics, err := collectGarbage(ctx, n)
	if err != nil {
		return s, err
	}
	s.memory = int64(metrics["go_memstats_heap_alloc_bytes"] + metrics["go_memstats_stack_inuse_bytes"])
	s.goroutines = int64(metrics["go_goroutines"])
	s.appliedIndex = int64(metrics["sallyport_raft_applied_index"])
	after, err := n.Usage()
	if err != nil {
		return s, err
	}
	s.cpuAfterSampling = after.CPU
	s.audit, err = n.AuditSize()
	return s, err
}

// phaseResult is the change that one phase of the scenario made.
type phaseResult struct {
	took          time.Duration
	before, after populationSample
}

// growth sums the change of a figure over the nodes that are alive.
func (r phaseResult) growth(figure func(nodeSample) int64) (sum float64) {
	for i, after := range r.after.nodes {
		if after != (nodeSample{}) {
			sum += float64(figure(after) - figure(r.before.nodes[i]))
		}
	}
	return sum
}

// cpu returns the CPU time that the surviving nodes used between the two samples.
func (r phaseResult) cpu() (sum time.Duration) {
	for i, after := range r.after.nodes {
		if after != (nodeSample{}) {
			sum += after.use.CPU - r.before.nodes[i].cpuAfterSampling
		}
	}
	return sum
}

// elapsed returns the time between the two samples. Unlike took, it includes the wait for profiles.
func (r phaseResult) elapsed() time.Duration { return r.after.began.Sub(r.before.ended) }

// cores returns the nodes' average CPU use.
func (r phaseResult) cores() float64 { return r.cpu().Seconds() / r.elapsed().Seconds() }

// millisecondsAbove returns the CPU time beyond what the idle cluster uses. Heartbeats cost the same for any number of editors, and would
// outweigh the work of a small run.
func (r phaseResult) millisecondsAbove(idle phaseResult) float64 {
	return 1000 * (r.cpu().Seconds() - idle.cores()*r.elapsed().Seconds())
}

// writes returns the number of entries that the Raft log has gained.
func (r phaseResult) writes() float64 {
	return float64(r.after.appliedIndex() - r.before.appliedIndex())
}

// writesAbove returns the writes beyond those of the idle cluster, which refreshes accounts.
func (r phaseResult) writesAbove(idle phaseResult) float64 {
	return r.writes() - idle.writes()*r.after.ended.Sub(r.before.ended).Seconds()/idle.after.ended.Sub(idle.before.ended).Seconds()
}

func (r phaseResult) auditRecords() float64 {
	return r.growth(func(n nodeSample) int64 { return n.audit.Records })
}

func (r phaseResult) upstreamRequests() float64 {
	return float64(r.after.upstreams.Requests - r.before.upstreams.Requests)
}

// phase runs one phase, and reports the state after it even if it has failed.
func (p *population) phase(ctx context.Context, name string, do func() error) (phaseResult, error) {
	fmt.Fprintf(p.out, "%s ... ", name)
	saveProfiles := p.startProfiles(ctx, name)
	began := time.Now()
	failure := do()
	r := phaseResult{took: time.Since(began), before: p.last}
	fmt.Fprintln(p.out, r.took.Round(100*time.Millisecond))
	err := saveProfiles()
	if err == nil {
		r.after, err = p.sample(ctx)
	}
	if err == nil {
		p.last = r.after
		p.addPhaseRow(name, r)
	}
	if err := errors.Join(failure, err); err != nil {
		return r, fmt.Errorf("phase %s: %w", name, err)
	}
	return r, nil
}

// watchedPhase is phase for one that keeps the nodes busy. It samples their staleness meanwhile.
func (p *population) watchedPhase(ctx context.Context, name string, do func() error) (phaseResult, error) {
	alive := slices.DeleteFunc(slices.Clone(p.cluster.nodes), func(n *peer.Gateway) bool { return n == p.killed })
	return p.phase(ctx, name, func() error {
		seen, err := watch.During(ctx, watch.Plan{Nodes: dataDirsOf(alive), Interval: time.Second}, do)
		p.staleness = max(p.staleness, seen.Staleness)
		for _, failure := range seen.Failures {
			p.crowd.noteFailure(errors.New(failure))
		}
		return err
	})
}

// megabyte is also the unit of -memory.
const megabyte = 1_000_000

func (p *population) addPhaseRow(name string, r phaseResult) {
	if len(p.Tables) == 0 {
		const title = "%d editors and %d upstreams, %d of them with accounts, %s sizes: nodes 1 / 2 / 3 after each phase"
		p.Tables = append(p.Tables, &report.Table{
			Title: fmt.Sprintf(title, p.options.editors, p.options.upstreams, p.options.accounts, p.options.sizes),
			Columns: []string{
				"PHASE", "TOOK", "CPU s", "RSS MB", "HEAP+STACKS MB", "GOROUTINES", "FILES",
				"UPSTREAM REQUESTS", "STREAMS", "SESSIONS", "AUDIT RECORDS", "LOG ENTRIES",
			},
		})
	}
	eachNode := func(figure func(before, after nodeSample) int64) string {
		figures := slices.Repeat([]string{"-"}, len(r.after.nodes))
		for i, after := range r.after.nodes {
			if after != (nodeSample{}) {
				figures[i] = fmt.Sprint(figure(r.before.nodes[i], after))
			}
		}
		return strings.Join(figures, " / ")
	}
	p.Tables[0].Rows = append(p.Tables[0].Rows, []string{
		name, r.took.Round(100 * time.Millisecond).String(),
		eachNode(func(before, after nodeSample) int64 {
			return int64((after.use.CPU - before.use.CPU).Round(time.Second).Seconds())
		}),
		eachNode(func(_, n nodeSample) int64 { return n.use.Memory / megabyte }),
		eachNode(func(_, n nodeSample) int64 { return n.memory / megabyte }),
		eachNode(func(_, n nodeSample) int64 { return n.goroutines }),
		eachNode(func(_, n nodeSample) int64 { return int64(n.use.Files) }),
		fmt.Sprintf("%.0f", r.upstreamRequests()), fmt.Sprint(r.after.upstreams.Streams), fmt.Sprint(r.after.upstreams.Sessions),
		fmt.Sprintf("%.0f", r.auditRecords()), fmt.Sprintf("%.0f", r.writes()),
	})
}

func (p *population) reportLatency(alone, inCrowd time.Duration) {
	p.note("A caller's median latency was %s on the empty cluster, and %s among the editors.",
		alone.Round(time.Microsecond), inCrowd.Round(time.Microsecond))
	p.ceiling("a caller's median latency, relative to the empty cluster", float64(inCrowd)/float64(alone), 1.5, 2, "x")
}

func (p *population) reportTotals() {
	p.goal("no node goes stale: highest staleness", "%.1f s", p.staleness.Seconds(), p.maxStaleness.Seconds(), false)
	p.ceiling(fmt.Sprintf("incomplete lists, of %d", p.crowd.lists.Load()), float64(p.crowd.partialLists.Load()), 0, 0, "")
	p.ceiling("sessions reported as lost", float64(p.crowd.lostSessions.Load()), 0, 0, "")
	p.ceiling("peak RSS of any node", float64(p.peakMemory)/megabyte, float64(cmp.Or(p.options.memoryMB, defaultMemoryMB)), 0, " MB")
}
