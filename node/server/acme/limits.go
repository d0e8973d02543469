package acme

import (
	"fmt"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// All nodes share the ACME server's rate limits for one account and one domain. Each node's usage is replicated, so that neither a restart
// nor a leader change resets it.

// A node gets at most maxExtra certificates in extraPeriod, besides renewals that are due.
const (
	maxExtra    = 4
	extraPeriod = 7 * 24 * time.Hour
)

// backoff returns the wait after a number of consecutive failures. It allows four attempts in the first hour.
func backoff(failures int) time.Duration {
	steps := []time.Duration{time.Minute, 5 * time.Minute, 20 * time.Minute, time.Hour, time.Hour, time.Hour, 4 * time.Hour}
	return steps[min(max(failures, 1), len(steps))-1]
}

// backsOff reports whether a new request must wait because of the last failure. A request for another server, or without the failed name,
// need not wait.
func backsOff(o *raftfsm.ACMEOrder, directory string, names []string, now time.Time) bool {
	f := o.Failure
	return now.UnixMilli() < f.RetryTime && o.Directory == directory && (f.Name == "" || slices.Contains(names, f.Name))
}

// renewalDue reports whether the node's certificate is due for renewal.
func renewalDue(o *raftfsm.ACMEOrder, directory string, now time.Time) bool {
	return len(o.Issued.Chain) > 0 && (o.Issued.Directory != directory || now.UnixMilli() >= o.Issued.RenewTime)
}

func recentExtras(o *raftfsm.ACMEOrder, now time.Time) []int64 {
	return slices.DeleteFunc(slices.Clone(o.ExtraTimes), func(t int64) bool { return now.Sub(time.UnixMilli(t)) >= extraPeriod })
}

func checkLimits(o *raftfsm.ACMEOrder, directory string, names []string, now time.Time) error {
	if backsOff(o, directory, names, now) {
		return failureOf(o)
	}
	if recent := recentExtras(o, now); len(recent) >= maxExtra && !renewalDue(o, directory, now) {
		return fmt.Errorf(
			"node %s got %d new certificates within a week: the next is ordered at %s",
			o.Node, len(recent), timestamp(recent[0]+extraPeriod.Milliseconds()),
		)
	}
	return nil
}

func failureOf(o *raftfsm.ACMEOrder) error {
	return fmt.Errorf("%s; no new attempt before %s", o.Failure.Error, timestamp(o.Failure.RetryTime))
}

// failedNames returns the latest validation failure of each domain name. ACME servers count failures by name, so all nodes that share a
// name back off together.
func failedNames(view raftfsm.View, directory string) map[string]raftfsm.ACMEFailure {
	failed := map[string]raftfsm.ACMEFailure{}
	for o := range view.ACMEOrders() {
		if f := o.Failure; f.Name != "" && o.Directory == directory && f.RetryTime > failed[f.Name].RetryTime {
			failed[f.Name] = f
		}
	}
	return failed
}
