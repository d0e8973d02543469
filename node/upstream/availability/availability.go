// Package availability derives the health of each upstream from the outcomes of this node's calls. While calls fail, it probes the
// upstream without a credential, so that the condition clears even if callers have given up.
package availability

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	window = 20 // the number of recent calls that count
	// An upstream fails after failingStreak consecutive failures. It gets a warning if at least half of the recent calls failed, and at
	// least minFailures. Fewer failures may be due to one caller or one tool.
	failingStreak, minFailures = 5, 3
	// successLifetime is how long a successful call shows that an upstream works.
	successLifetime = time.Hour
	// If probes pass although calls failed, only a call can tell whether the cause has gone. The condition then becomes unknown after
	// firstHold without a failure, or after longHold if calls have contradicted the probes before.
	firstHold, longHold = 30 * time.Second, 15 * time.Minute
	maxProbes           = 16 // at a time
)

// Tracker holds the recent outcomes of every upstream. The zero value is ready for use.
type Tracker struct {
	records sync.Map // upstream name to *record
}

type record struct {
	index uint64 // the version of the upstream's configuration (its ModifyIndex)

	mu          sync.Mutex // protects the following
	failed      uint32     // one bit for each recent call, with the newest lowest
	calls       int        // the number of valid bits
	lastSuccess time.Time
	lastFailure time.Time
	reason      string // why the last failed call failed
	status      int    // the HTTP status with which the upstream failed that call, or 0
	probeFailed bool   // a probe has seen the current failure, or would have
	hasOutage   bool   // the last failed call was an Outage
	clearedIdle bool   // the last failure was cleared without a successful call
	doubtful    doubtfulFailures
}

func (t *Tracker) find(u *raftfsm.Upstream) (*record, bool) {
	stored, _ := t.records.Load(u.Name)
	r, ok := stored.(*record)
	return r, ok && r.index == u.ModifyIndex
}

// update changes the record of an upstream. A new configuration starts afresh, and late calls with an older one are ignored.
func (t *Tracker) update(u *raftfsm.Upstream, change func(*record)) {
	r, ok := t.find(u)
	if !ok {
		if r != nil && r.index > u.ModifyIndex {
			return
		}
		if r != nil {
			t.records.CompareAndDelete(u.Name, r)
		}
		stored, _ := t.records.LoadOrStore(u.Name, &record{index: u.ModifyIndex})
		r, _ = stored.(*record)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	change(r)
}

func (r *record) add(failed uint32) {
	r.failed = (r.failed<<1 | failed) & (1<<window - 1)
	r.calls = min(r.calls+1, window)
}

func (r *record) forgetCalls() {
	r.failed, r.calls = 0, 0
	r.doubtful = doubtfulFailures{}
}

func (r *record) isFailing() bool {
	streak := bits.TrailingZeros32(^r.failed)
	return streak >= failingStreak || ((r.clearedIdle || r.hasOutage) && streak > 0)
}

// Succeeded records a call that the upstream answered. A response that may come from a cache counts only if no recent call has failed.
func (t *Tracker) Succeeded(u *raftfsm.Upstream, mayBeCached bool, now time.Time) {
	t.update(u, func(r *record) {
		if mayBeCached && (r.failed != 0 || r.clearedIdle) {
			return
		}
		if r.isFailing() { // an outage has ended, which is different from calls that fail now and then
			r.forgetCalls()
		}
		if !mayBeCached {
			r.doubtful = doubtfulFailures{}
		}
		r.add(0)
		r.lastSuccess = now
		r.probeFailed = false
		r.clearedIdle = false
	})
}

// StatusError is the failure of a call that an upstream has answered with an HTTP status instead of an MCP message.
type StatusError interface{ UpstreamStatus() int }

// Outage is the failure of a call with which an upstream has reported that all calls fail. Probes fail too while that lasts.
type Outage interface{ IsOutage() bool }

// Failed records a failed call. The text of err must contain no secret.
func (t *Tracker) Failed(u *raftfsm.Upstream, err error, now time.Time) {
	t.update(u, func(r *record) { r.addFailure(err, now) })
}

func (r *record) addFailure(err error, now time.Time) {
	op, isNetwork := errors.AsType[*net.OpError](err)
	var status int
	if response := StatusError(nil); errors.As(err, &response) {
		status = response.UpstreamStatus()
	}
	var outage Outage
	isOutage := errors.As(err, &outage) && outage.IsOutage()
	r.add(1)
	r.hasOutage = isOutage
	r.probeFailed = r.probeFailed || isOutage
	r.status = status
	r.lastFailure = now
	r.reason = err.Error()
	r.probeFailed = r.probeFailed || (isNetwork && op.Op == "dial")
}

// state returns what the recent calls show, with a message unless that is OK. The caller holds r.mu.
func (r *record) state(now time.Time) (health.State, string) {
	failures := bits.OnesCount32(r.failed)
	switch {
	case r.isFailing():
		return health.Failing, fmt.Sprintf("%d of the last %d calls failed: %s", failures, r.calls, r.reason)
	case failures >= minFailures && 2*failures >= r.calls:
		return health.Warning, fmt.Sprintf("%d of the last %d calls failed: %s", failures, r.calls, r.reason)
	case now.Sub(r.lastSuccess) < successLifetime:
		return health.OK, ""
	case now.Sub(r.lastFailure) < successLifetime:
		return health.Unknown, "no call has succeeded since this failure: " + r.reason
	case r.lastSuccess.IsZero() && r.lastFailure.IsZero():
		return health.Unknown, "no call since the node started or the upstream changed"
	}
	return health.Unknown, "no call in the last hour"
}

// Condition returns the condition of an upstream.
func (t *Tracker) Condition(u *raftfsm.Upstream, now time.Time) health.Condition {
	r, ok := t.find(u)
	if !ok {
		r = &record{}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	c := health.Condition{Kind: health.Upstream, Subject: u.Name}
	c.State, c.Message = r.state(now)
	switch {
	case c.NeedsAttention():
		c.Remedy = "Check the upstream, its spec.url and the network. `sallyport audit search --kind outcome --upstream " + u.Name +
			"` shows each failure."
	case c.State == health.Unknown:
		c.Remedy = "Make a call, or use Test on the upstream's page in the console."
	}
	return c
}

// Probe sends a request without a credential to an upstream, and returns the status of the response.
type Probe func(context.Context, *raftfsm.Upstream) (status int, err error)

// Recheck probes the upstreams that need attention, except those under an emergency stop. It also drops the records of deleted upstreams.
func (t *Tracker) Recheck(ctx context.Context, view raftfsm.View, probe Probe, now time.Time) {
	var probes task.ErrGroup
	probes.SetLimit(maxProbes)
	for key := range t.records.Range {
		name, _ := key.(string)
		u, ok := view.Upstream(name)
		if !ok {
			t.records.Delete(name)
			continue
		}
		if _, stopped := view.Stopped(name); stopped || !t.Condition(u, now).NeedsAttention() {
			continue
		}
		probes.Go(func() error {
			status, err := probe(ctx, u)
			t.update(u, func(r *record) { r.recordProbe(err == nil && r.isWorkingStatus(status), now) })
			return nil
		})
	}
	_ = probes.Wait() // the goroutines return no errors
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
		r.forgetCalls()
		r.probeFailed = false
		r.clearedIdle = true
		r.lastSuccess = began
	case began.Sub(r.lastFailure) < hold:
	case r.lastSuccess.After(r.lastFailure):
		r.forgetCalls()
	default:
		r.forgetCalls()
		r.clearedIdle = true
		r.lastSuccess = time.Time{}
	}
}
