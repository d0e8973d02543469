//go:build faults

package faults

import (
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// Summary formats the run's statistics as a table.
func (r *Run) Summary() string {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	row := func(name, format string, args ...any) { fmt.Fprintf(w, "%s\t%s\n", name, fmt.Sprintf(format, args...)) }
	calls, arrived := r.oracle.Counts()
	longest, ended := r.load.progress.stall()
	restarts := 0
	for _, n := range r.Nodes {
		restarts += n.started - 1
	}
	confirmedOnes, committedOnes := 0, 0
	endings := r.oracle.Revocations()
	for _, e := range endings {
		if e.Confirmed > 0 {
			confirmedOnes++
		}
		if e.Committed > 0 {
			committedOnes++
		}
	}

	row("cluster", "%d voters and %d edges on %s, %s", r.Voters, r.Edges, r.Network.Describe(), r.Disks.Describe())
	row("seed", "%d (FAULTS_SEED), %s of faults", r.Seed, r.Length)
	row("formed, recovered in", "%s, %s", tenth(r.formed), tenth(r.healed))
	row("faults", "%d of %d planned: %s", r.nemesis.total(), r.planned, r.nemesis.done)
	row("restarts", "%d", restarts)
	row("writes", "%s", r.load.writes)
	row("longest without a write", "%s, until %.1fs", tenth(longest), ended.Seconds())
	row("linearizable reads", "%s", r.load.reads)
	row("local reads", "%s", r.load.locals)
	row("tool calls", "%d, %d reached the upstream; callers were told: %s", calls, arrived, r.agents.calls)
	row(
		"revocations", "%s; of %d tokens %d were confirmed, %d known to be committed", r.agents.revocations, len(endings), confirmedOnes,
		committedOnes,
	)
	row("revoke --wait took", "%s", r.agents.took.String())
	row("uses in audit logs", "%d", r.uses)
	for _, odd := range []*Tally{r.load.odd, r.agents.odd} {
		for _, text := range odd.Lines() {
			row("odd answer", "%s", text)
		}
	}
	verdict := func(name, sort string, of string) {
		result := "held"
		if n := r.Findings.Count(sort); n > 0 {
			result = fmt.Sprintf("BROKEN, %d times", n)
		}
		row(name, "%s (%s)", result, of)
	}
	verdict("linearizable", "not linearizable", fmt.Sprintf("%d registers, porcupine: %s", r.keys, r.checked))
	verdict("bounded staleness", "reads against the rules", maxStaleness.String())
	verdict("one effect per request", "refused repetition of a write that took effect", "repetitions under one id")
	if r.compared {
		verdict("replicas the same", "replicas differ", fmt.Sprintf("%d nodes", len(r.Nodes)))
	} else {
		row("replicas the same", "NOT CHECKED, the cluster has not recovered")
	}
	verdict("at most one run", "calls that ran twice or without warning", r.oracle.describeFailures())
	verdict("revoked is refused", "revoked tokens accepted", fmt.Sprintf("%d tokens", len(endings)))
	verdict("and by the audit", "checks that contradict the audit", fmt.Sprintf("%d uses", r.uses))
	_ = w.Flush() // Flush cannot fail, because it writes to a strings.Builder.
	return text.String()
}

func tenth(d time.Duration) time.Duration { return d.Round(100 * time.Millisecond) }

// total is how many faults have happened.
func (n *nemesis) total() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.log)
}

// String formats the quantiles of the durations.
func (d *durations) String() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.all) == 0 {
		return "never"
	}
	slices.Sort(d.all)
	at := func(q float64) time.Duration { return d.all[int(q*float64(len(d.all)-1))].Round(10 * time.Millisecond) }
	return fmt.Sprintf("p50 %s, p90 %s, longest %s", at(0.5), at(0.9), at(1))
}
