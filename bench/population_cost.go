package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/report"
)

// editorCost is what one more editor costs all nodes together.
type editorCost struct {
	startMilliseconds, startRequests, startRecords float64
	idleKilobytes, idleGoroutines, idleStreams     float64
	// idleCores is the CPU use of the whole cluster while all editors are idle.
	idleCores float64
}

// costOf divides the phases among the editors. What an editor holds is measured after the idle phase, when its start has settled.
func costOf(editors float64, start, settle, idle phaseResult) editorCost {
	started := phaseResult{before: start.before, after: settle.after}
	held := phaseResult{before: start.before, after: idle.after}
	return editorCost{
		startMilliseconds: (start.millisecondsAbove(idle) + settle.millisecondsAbove(idle)) / editors,
		startRequests:     started.upstreamRequests() / editors,
		startRecords:      started.auditRecords() / editors,
		idleKilobytes:     held.growth(func(n nodeSample) int64 { return n.memory }) / 1000 / editors,
		idleGoroutines:    held.growth(func(n nodeSample) int64 { return n.goroutines }) / editors,
		idleStreams:       float64(held.after.upstreams.Streams-held.before.upstreams.Streams) / editors,
		idleCores:         idle.cores(),
	}
}

func (p *population) reportEditorCost(start, settle, idle phaseResult) {
	editors := float64(p.options.editors)
	p.cost = costOf(editors, start, settle, idle)
	p.ceiling("heap and stacks of an idle editor", p.cost.idleKilobytes, 150, 0, " kB")
	p.ceiling("goroutines of an idle editor", p.cost.idleGoroutines, 6, 1, "")
	p.ceiling("upstream streams of an idle editor", p.cost.idleStreams, 0, 1, "")
	p.ceiling("upstream requests for an editor's start", p.cost.startRequests, 20, 1, "")
	p.ceiling("audit records for an editor's start", p.cost.startRecords, 20, 1, "")
	name := fmt.Sprintf("audit records of an editor in an idle hour, extrapolated from %s", idle.elapsed().Round(time.Second))
	p.ceiling(name, idle.auditRecords()/editors/idle.elapsed().Hours(), 15, 1, "")
	auditBytes := phaseResult{before: start.before, after: settle.after}.growth(func(n nodeSample) int64 { return n.audit.Bytes })
	p.note("An editor's start took %.0f ms of CPU, and wrote %.0f bytes of audit log before compression.",
		p.cost.startMilliseconds, auditBytes/editors)
	p.note("With all editors idle, the nodes used %.2f cores together.", p.cost.idleCores)
	if p.options.isCapable {
		p.note("The editors declared roots and elicitation. Upstreams received the callers' roots %d times.", idle.after.upstreams.Roots)
	}
}

// compareEditorCost repeats the run with the program that -against names, and reports an editor's cost in both.
func (p *population) compareEditorCost(ctx context.Context) error {
	other := &population{suite: newSuite(p.out), options: p.options}
	other.program = p.earlier
	other.maxRecovery = max(2*p.recovery, time.Minute) // an overloaded cluster may never recover
	if p.callOptions.report != "" {                    // profiles cost CPU, so both programs must write them
		other.callOptions.report = filepath.Join(p.callOptions.report, "against")
	}
	if err := prepare(other.callOptions.report); err != nil {
		return err
	}
	fmt.Fprintf(p.out, "\nWith %s:\n", p.earlier)
	err := other.run(ctx, other.measurePhases)
	for _, phases := range other.Tables {
		phases.Title = "The same with " + p.earlier
		p.Tables = append(p.Tables, phases)
	}
	if err != nil && (other.recovery == 0 || ctx.Err() != nil) {
		return fmt.Errorf("with %s: %w", p.earlier, err)
	}
	if err := errors.Join(err, other.crowd.verdict()); err != nil {
		p.note("With %s: %v", p.earlier, err)
	}
	p.Tables = append(p.Tables, p.costTable(other))
	return nil
}

func (p *population) costTable(other *population) *report.Table {
	current, earlier := p.cost, other.cost
	row := func(name, format string, of, to float64) []string {
		return []string{name, fmt.Sprintf(format, of), fmt.Sprintf(format, to), formatRatio(of, to)}
	}
	recovery := row("wait for the killed node's editors", "%.1f s", p.recovery.Seconds(), other.recovery.Seconds())
	if other.hasGivenUp {
		recovery[2], recovery[3] = "not back after "+recovery[2], "-"
	}
	table := &report.Table{
		Title:   "An editor's cost, compared with " + p.earlier,
		Columns: []string{"FIGURE", "THIS PROGRAM", "THE OTHER", "RATIO"},
		Rows: [][]string{
			row("start: CPU", "%.0f ms", current.startMilliseconds, earlier.startMilliseconds),
			row("start: upstream requests", "%.1f", current.startRequests, earlier.startRequests),
			row("start: audit records", "%.1f", current.startRecords, earlier.startRecords),
			row("idle: heap and stacks", "%.0f kB", current.idleKilobytes, earlier.idleKilobytes),
			row("idle: goroutines", "%.1f", current.idleGoroutines, earlier.idleGoroutines),
			row("idle: upstream streams", "%.2f", current.idleStreams, earlier.idleStreams),
			row("idle: CPU of the whole cluster", "%.3f cores", current.idleCores, earlier.idleCores),
			recovery,
			row("highest staleness", "%.1f s", p.staleness.Seconds(), other.staleness.Seconds()),
		},
	}
	if of, to := p.sessionCost, other.sessionCost; p.options.sessions > 0 {
		table.Rows = append(table.Rows,
			row("session: median latency of its first call", "%.2f ms", 1000*of.firstLatency.Seconds(), 1000*to.firstLatency.Seconds()),
			row("session: median latency of a later call", "%.2f ms", 1000*of.laterLatency.Seconds(), 1000*to.laterLatency.Seconds()),
			row("session: heap and stacks", "%.0f kB", of.kilobytes, to.kilobytes),
		)
	}
	return table
}
