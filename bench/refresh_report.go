package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// outcome summarizes the state of the accounts at the end of the scenario "refresh".
type outcome struct {
	inTime, late int
	// states counts the credentials that were not refreshed, by state.
	states map[raftfsm.CredentialState]int
	// waited holds each credential's delay from being due to being refreshed.
	waited []time.Duration
	// spare is the smallest margin between a refresh and the old token's expiry.
	spare time.Duration
}

func outcomeOf(v raftfsm.View, accounts []account) outcome {
	out := outcome{states: map[raftfsm.CredentialState]int{}, spare: time.Duration(1 << 62)}
	for _, a := range accounts {
		c, ok := v.Credential(a.id)
		if !ok || c.Generation < 2 || c.State != raftfsm.CredentialActive {
			if ok {
				out.states[c.State]++
			}
			continue
		}
		renewed := time.UnixMilli(c.ObtainTime)
		out.waited = append(out.waited, renewed.Sub(a.due))
		out.spare = min(out.spare, a.expires.Sub(renewed))
		if renewed.After(a.expires) {
			out.late++
		} else {
			out.inTime++
		}
	}
	return out
}

var errStorm = errors.New("not all credentials were renewed in time, once each")

func (s storm) report(out io.Writer, m leaderStats, met *endpointStats, v raftfsm.View, accounts []account) error {
	o := outcomeOf(v, accounts)
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	row := func(what, format string, args ...any) { fmt.Fprintf(t, "%s\t%s\n", what, fmt.Sprintf(format, args...)) }
	row("renewed before they expired", "%d of %d, in %.0f s", o.inTime, s.credentials, m.took.Seconds())
	row("renewed too late", "%d", o.late)
	row("not renewed", "%d %v", s.credentials-o.inTime-o.late, o.states)
	if len(o.waited) > 0 {
		row("due until renewed, p50 / p99", "%s", spread(o.waited))
		row("least time left", "%.1f s", o.spare.Seconds())
	}
	row("due at once, at most", "%d, the oldest for %.1f s", m.dueAtOnceMax, m.lateByMost.Seconds())
	if met != nil {
		row("requests at the token endpoint", "%d, %d in the busiest second", met.Requests, met.Busiest)
		row("answered 429", "%d", met.Limited)
		row("refresh tokens seen twice", "%d", met.Repeated)
	}
	if len(m.commits) > 0 {
		sum := 0.0
		for _, c := range m.commits {
			sum += c
		}
		row("Raft commits a second", "%.0f, %.0f in the busiest second", sum/float64(len(m.commits)), slices.Max(m.commits))
	}
	row("leader's heap", "%d MB before, %d MB at most, %d MB resident at most", m.heapBefore>>20, m.heapMost>>20, residentMB())
	row("leader's CPU", "%.0f %% of a core", m.cpu)
	if met != nil {
		row("token endpoint's CPU", "%.0f %% of a core", met.CPU)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	if o.inTime != s.credentials || (met != nil && met.Repeated > 0) {
		return errStorm
	}
	return nil
}

// residentMB returns this process's peak resident memory.
func residentMB() int64 {
	var ru syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &ru); err != nil {
		return 0
	}
	return ru.Maxrss >> 10 // Maxrss is in KiB
}
