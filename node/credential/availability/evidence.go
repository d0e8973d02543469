package availability

import (
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// evidenceLifetime is how long a successful call or a probe says something about an upstream.
const evidenceLifetime = time.Hour

const noSuccessSince = "no call has succeeded since this failure: "

// Verdict is what evidence shows about an upstream that does not need attention.
type Verdict struct {
	State       health.State // OK or Unknown
	IsFromProbe bool
	Message     string
	Observed    time.Time // the time of the call or probe that decides, or zero if there is none
}

// Judge follows the latest evidence, of one node or of several that Combine has joined.
//
// A failed call stands until the upstream answers another call, or until probes see an outage end. Neither a list that may have been cached
// nor a probe that has passed all along can show that calls work again.
func Judge(u *raftfsm.Upstream, e health.Evidence, now time.Time) Verdict {
	succeeded := latest(e.Answered, e.Listed)
	// The node that probes does not know of other nodes' calls, so it also probes upstreams that are not idle.
	isProbeLatest := e.Probed.Sub(succeeded) >= idleAfter || e.Recovered.After(succeeded)
	probeDecides := isProbeLatest && now.Sub(e.Probed) < evidenceLifetime
	switch {
	case isUnrefuted(e, e.Failed):
		return Verdict{State: health.Unknown, Observed: e.Failed, Message: noSuccessSince + e.Failure}
	case probeDecides && e.ProbeProblem != "":
		return Verdict{State: health.Unknown, IsFromProbe: true, Observed: e.Probed, Message: "the last probe did not pass: " + e.ProbeProblem}
	case probeDecides:
		return Verdict{
			State: health.OK, IsFromProbe: true, Observed: e.Probed,
			Message: "the server answers a probe without a credential, but only a call can show that it works",
		}
	case now.Sub(succeeded) < evidenceLifetime:
		return Verdict{State: health.OK, Observed: succeeded}
	}
	message := "no call in the last hour"
	if succeeded.IsZero() {
		message = "there has been no call since the node started or the server changed"
	}
	if why := whyNotProbed(u); why != "" {
		message += "; the server is not probed while idle, because " + why
	}
	return Verdict{State: health.Unknown, Message: message}
}

// isUnrefuted reports whether there was a failure at the given time, and the upstream has not been seen to work since.
func isUnrefuted(e health.Evidence, failed time.Time) bool {
	return !failed.IsZero() && !latest(e.Answered, e.Recovered).After(failed)
}

// Combine returns the latest evidence of each kind.
func Combine(a, b health.Evidence) health.Evidence {
	a.Answered = latest(a.Answered, b.Answered)
	a.Listed = latest(a.Listed, b.Listed)
	a.Recovered = latest(a.Recovered, b.Recovered)
	a.WorkedBeforeEdit = latest(a.WorkedBeforeEdit, b.WorkedBeforeEdit)
	if b.Failed.After(a.Failed) {
		a.Failed, a.Failure = b.Failed, b.Failure
	}
	if b.Faulted.After(a.Faulted) {
		a.Faulted, a.Fault = b.Faulted, b.Fault
	}
	if b.Probed.After(a.Probed) {
		a.Probed, a.ProbeProblem = b.Probed, b.ProbeProblem
	}
	return a
}

func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// Evidence returns this node's evidence, by the names of the upstreams for which it has any.
func (t *Tracker) Evidence(view raftfsm.View) map[string]health.Evidence {
	all := map[string]health.Evidence{}
	for u := range view.Upstreams() {
		t.update(u, func(r *record) {
			if r.seen != (health.Evidence{}) {
				all[u.Name] = r.seen
			}
		})
	}
	return all
}
