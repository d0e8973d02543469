package availability

import (
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A fault is a failure that is the upstream's own: no connection, a timeout, a status of 5xx or a failed test. A missing endpoint and
// the refusal of the credential that all callers share count too, because every call then fails. A single fault is shown to
// administrators, but must wake nobody. So it stays out of the node's condition, from which the metrics and the webhook follow, and is only
// part of the evidence. Only the evidence of all nodes can tell whether a call has succeeded since.

// Fault records a fault. It does not count as a failed call, which is the job of Failed. The text of err must contain no secret.
func (t *Tracker) Fault(u *raftfsm.Upstream, err error, now time.Time) {
	t.update(u, func(r *record) {
		r.noteFailure(err, now)
		r.seen.Faulted, r.seen.Fault = now, r.seen.Failure
	})
}

// HasFault reports whether the latest evidence is a fault.
func HasFault(e health.Evidence) bool {
	return isUnrefuted(e, e.Faulted) && !e.WorkedBeforeEdit.After(e.Faulted)
}

// successor returns the record for a new configuration, which starts afresh. Only a fault remains while the address is the same, because
// an edit such as a new limit repairs nothing. r may be nil.
func (r *record) successor(u *raftfsm.Upstream) *record {
	next := &record{index: u.ModifyIndex, created: u.CreateIndex, url: u.URL}
	if r == nil || r.created != next.created || r.url != next.url {
		return next
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	next.seen.Faulted, next.seen.Fault = r.seen.Faulted, r.seen.Fault
	next.seen.WorkedBeforeEdit = latest(r.seen.WorkedBeforeEdit, latest(r.seen.Answered, r.seen.Recovered))
	return next
}

// FaultCondition returns the warning about the fault in an upstream's evidence.
func FaultCondition(u *raftfsm.Upstream, e health.Evidence) health.Condition {
	return health.Condition{
		Kind: health.Upstream, Subject: u.Name, State: health.Warning, Since: e.Faulted.UTC(), Message: noSuccessSince + e.Fault,
		Remedy: "Check the server, its spec.url and the network. " + adviceToCall(u),
	}
}

// awaitsRepair reports whether probes should look for the end of a fault that is too isolated for a condition. Idle probes take over later.
func (r *record) awaitsRepair(u *raftfsm.Upstream, now time.Time) bool {
	return HasFault(r.seen) && now.Sub(r.seen.Faulted) < idleAfter && whyNotProbed(u) == ""
}

// recordProbeOfFault clears a fault that probes could see, once they pass. It never makes the condition worse.
func (r *record) recordProbeOfFault(passed bool, began time.Time) {
	switch {
	case !HasFault(r.seen): // a call has succeeded meanwhile
		return
	case !passed:
		r.probeFailed = true
	case r.probeFailed && r.seen.Faulted.Before(began):
		r.endOutage(began)
	}
}
