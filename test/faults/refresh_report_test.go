//go:build faults

package faults

import (
	"fmt"
	"strings"
	"text/tabwriter"
)

// Summary formats the run's statistics as a table.
func (r *RefreshRun) Summary() string {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	row := func(name, format string, args ...any) { fmt.Fprintf(w, "%s\t%s\n", name, fmt.Sprintf(format, args...)) }
	faults := r.placer.faults()
	rotated, reused := r.hub.as.counts()
	active, usable, looks := r.watcher.shares()
	restarts := 0
	for _, n := range r.Nodes {
		restarts += n.started - 1
	}
	kinds, places, reasons := NewTally(), NewTally(), NewTally()
	for _, h := range faults {
		kinds.Add(string(h.Kind))
		places.Add(string(h.Place))
	}
	states := NewTally()
	for _, l := range r.watcher.losses() {
		states.Add(l.credential.State)
		reasons.Add(l.credential.Problem)
	}
	row("cluster", "%d voters on %s, %s", r.Voters, r.Network.Describe(), r.Disks.Describe())
	row("seed", "%d (FAULTS_SEED), %s of faults", r.Seed, r.Length)
	row("users", "%d, connected in %s; %d connections in all", r.users, tenth(r.connected), r.people.connections())
	row("faults", "%d: %s", len(faults), kinds)
	row("places", "%s", places)
	row("places that nothing came to", "%s", r.placer.missed)
	row("restarts", "%d", restarts)
	row("refreshes", "%d answered by the authorization server, %d values presented", rotated, r.hub.recorder.countTokens())
	row("active credentials", "at least %.1f%%, %.1f%% on average of %d looks", active.least, active.mean, looks)
	row("with an access token", "at least %.1f%%, %.1f%% on average", usable.least, usable.mean)
	row("reported as lost", "%s", states)
	for _, reason := range reasons.Lines() {
		row("because", "%s", reason)
	}
	row("connecting failed", "%s", r.people.trouble)
	row("delivered by a deposed leader", "%d", deliveredLate(faults, r.hub.recorder.timesPresented))
	row("came to rest in", "%s", tenth(r.settled))
	row("presented twice", "%d; the server saw %d again", len(r.hub.recorder.listReused()), reused)
	_ = w.Flush() // Flush cannot fail, because it writes to a strings.Builder.
	return text.String()
}
