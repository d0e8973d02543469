package availability

import (
	"context"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// If probes pass although calls failed, only a call can tell whether the cause has gone. The condition then becomes unknown after
	// firstHold without a failure, or after longHold if calls have contradicted the probes before.
	firstHold, longHold = 30 * time.Second, 15 * time.Minute
	maxProbes           = 16 // at a time
	// briskRechecks is how long after a failed call an upstream is probed in every round.
	briskRechecks = 2 * time.Minute
)

// Probe sends a request without a credential to an upstream, and returns the status of the response.
type Probe func(context.Context, *raftfsm.Upstream) (status int, err error)

// Recheck probes the upstreams whose calls fail or that have just had a fault, except those under an emergency stop. It also drops the
// records of deleted upstreams.
//
// mayProbe reports whether this node may probe an upstream that it no longer calls. If it may not, a failure becomes unknown once the
// upstream is idle, because nothing else would ever clear the condition of a node that cannot reach that upstream.
func (t *Tracker) Recheck(ctx context.Context, view raftfsm.View, mayProbe func(*raftfsm.Upstream) bool, probe Probe, now time.Time) {
	var probes task.ErrGroup
	probes.SetLimit(maxProbes)
	for key := range t.records.Range {
		name, _ := key.(string)
		u, ok := view.Upstream(name)
		if !ok {
			t.records.Delete(name)
			continue
		}
		if _, stopped := view.Stopped(name); stopped {
			continue
		}
		var isDue, isOnlyFault bool
		t.update(u, func(r *record) {
			isOnlyFault = !r.hasFailingCalls()
			if isOnlyFault {
				isDue = r.awaitsRepair(u, now) && r.takeRecheck(now.Sub(r.seen.Faulted), now)
			} else {
				isDue = r.beginRecheck(mayProbe(u), now)
			}
		})
		if !isDue {
			continue
		}
		recordResult := (*record).recordProbe
		if isOnlyFault {
			recordResult = (*record).recordProbeOfFault
		}
		probes.Go(func() error {
			status, err := probe(ctx, u)
			t.update(u, func(r *record) { recordResult(r, err == nil && r.isWorkingStatus(status), now) })
			return nil
		})
	}
	_ = probes.Wait() // the goroutines return no errors
}

// beginRecheck reports whether a probe of an upstream with failing calls is due.
func (r *record) beginRecheck(mayProbeIdle bool, now time.Time) bool {
	age := now.Sub(r.lastFailure)
	if age >= idleAfter && !mayProbeIdle {
		r.forgetCalls()
		r.probeFailed = false
		return false
	}
	return r.takeRecheck(age, now)
}

// takeRecheck reports whether the pause since the last probe is over, and notes a probe if so. The pause grows with the age of the failure.
func (r *record) takeRecheck(age time.Duration, now time.Time) bool {
	if age > briskRechecks && now.Sub(r.lastRecheck) < min(age/10, maxPause) {
		return false
	}
	r.lastRecheck = now
	return true
}

// isWorkingStatus reports whether the status of a probe's response can come from a working upstream. Most refusals can, since the probe has
// no credential and may be in the wrong era.
func (r *record) isWorkingStatus(status int) bool {
	if status == http.StatusNotFound || status == http.StatusMethodNotAllowed {
		return r.status != status // if calls meet it too, the URL is wrong
	}
	return status < http.StatusInternalServerError && status != http.StatusTooManyRequests && status/100 != 3
}

func (r *record) recordProbe(passed bool, began time.Time) {
	hold := firstHold
	if r.clearedIdle {
		hold = longHold
	}
	switch {
	case !passed:
		r.probeFailed = true
	case r.probeFailed && r.lastFailure.Before(began):
		r.endOutage(began)
		r.clearedIdle = true
	case began.Sub(r.lastFailure) < hold:
	case r.seen.Answered.After(r.lastFailure):
		r.forgetCalls()
	default:
		r.forgetCalls()
		r.clearedIdle = true
	}
}

// endOutage records a probe that has passed after a failure which probes could see.
func (r *record) endOutage(now time.Time) {
	r.forgetCalls()
	r.probeFailed = false
	r.idle.restart(now)
	r.seen.Probed, r.seen.ProbeProblem = now, ""
	r.seen.Recovered = now
}
