// Package availability derives the health of each upstream from the outcomes of this node's calls. While calls fail, it probes the
// upstream without a credential, so that the condition clears even if callers have given up. It also probes idle upstreams, so that an
// outage is known before the next call.
package availability

import (
	"errors"
	"fmt"
	"math/bits"
	"net"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	window = 20 // the number of recent calls that count
	// An upstream fails after failingStreak consecutive failures. It gets a warning if at least half of the recent calls failed, and at
	// least minFailures. Fewer failures may be due to one caller or one tool.
	failingStreak, minFailures = 5, 3
)

// Tracker holds the recent outcomes of every upstream. The zero value is ready for use.
type Tracker struct {
	records sync.Map // upstream name to *record
}

type record struct {
	index   uint64 // the version of the upstream's configuration (its ModifyIndex)
	created uint64 // its CreateIndex
	url     string

	mu          sync.Mutex // protects the following
	failed      uint32     // one bit for each recent call, with the newest lowest
	calls       int        // the number of valid bits
	lastFailure time.Time
	lastRecheck time.Time
	reason      string // why the last failed call failed
	status      int    // the HTTP status with which the upstream failed that call, or 0
	probeFailed bool   // a probe has seen the current failure, or would have
	hasOutage   bool   // the last failed call was an Outage
	clearedIdle bool   // the last failure was cleared without a successful call
	doubtful    doubtfulFailures
	seen        health.Evidence
	idle        idleProbes
}

func (t *Tracker) find(u *raftfsm.Upstream) (*record, bool) {
	stored, _ := t.records.Load(u.Name)
	r, ok := stored.(*record)
	return r, ok && r.index == u.ModifyIndex
}

// update changes the record of an upstream. A new configuration gets a new record, and late calls with an older one are ignored.
func (t *Tracker) update(u *raftfsm.Upstream, change func(*record)) {
	r, ok := t.find(u)
	if !ok {
		if r != nil && r.index > u.ModifyIndex {
			return
		}
		next := r.successor(u)
		if r != nil {
			t.records.CompareAndSwap(u.Name, r, next)
		}
		stored, _ := t.records.LoadOrStore(u.Name, next)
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

// hasFailingCalls reports whether enough of the recent calls have failed for a warning at least.
func (r *record) hasFailingCalls() bool {
	failures := bits.OnesCount32(r.failed)
	return r.isFailing() || (failures >= minFailures && 2*failures >= r.calls)
}

// Succeeded records a call that the upstream answered. A response that may come from a cache counts only if nothing has failed lately.
func (t *Tracker) Succeeded(u *raftfsm.Upstream, mayBeCached bool, now time.Time) {
	t.update(u, func(r *record) {
		if mayBeCached && (r.failed != 0 || r.clearedIdle || r.idle.misses > 0) {
			return
		}
		if r.isFailing() { // an outage has ended, which is different from calls that fail now and then
			r.forgetCalls()
		}
		if mayBeCached {
			r.seen.Listed = now
		} else {
			r.doubtful = doubtfulFailures{}
			r.seen = health.Evidence{Answered: now}
			r.idle.restart(now)
		}
		r.add(0)
		r.probeFailed = false
		r.clearedIdle = false
	})
}

// StatusError is the failure of a call that an upstream has answered with an HTTP status instead of an MCP message.
type StatusError interface{ UpstreamStatus() int }

// Outage is the failure of a call which shows that all calls fail. Probes fail too while that lasts.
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
	r.noteFailure(err, now)
	r.reason = r.seen.Failure
	r.probeFailed = r.probeFailed || (isNetwork && op.Op == "dial")
}

// Doubt records a failure that makes the state unknown, but never raises an alert. The text of err must contain no secret.
func (t *Tracker) Doubt(u *raftfsm.Upstream, err error, now time.Time) {
	t.update(u, func(r *record) { r.noteFailure(err, now) })
}

func (r *record) noteFailure(err error, now time.Time) {
	r.seen.Failed, r.seen.Failure = now, health.Printable(err.Error())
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
	switch {
	case r.hasFailingCalls():
		c.State = health.Warning
		if r.isFailing() || r.idle.isFailing() {
			c.State = health.Failing
		}
		c.Message = fmt.Sprintf("%d of the last %d calls failed: %s", bits.OnesCount32(r.failed), r.calls, r.reason)
		c.Remedy = "Check " + u.Name + ", its spec.url and the network. `sallyport audit search --kind outcome --server " + u.Name +
			"` shows each failure."
	case r.idle.isFailing():
		c.State = health.Failing
		c.Message = "probes fail: " + r.seen.ProbeProblem
		c.Remedy = "Check the server, its spec.url and the network, or delete it if it is gone. A probe notices a repair within five minutes."
	default:
		verdict := Judge(u, r.seen, now)
		c.State, c.Message = verdict.State, verdict.Message
		if c.State == health.Unknown {
			c.Remedy = adviceToCall(u)
		}
	}
	return c
}

// adviceToCall says how to find out whether an upstream works.
func adviceToCall(u *raftfsm.Upstream) string {
	if u.IsREST() { // Test lists the tools, for which a REST API is not asked
		return "Make a call to " + u.Name + ", or use Try a tool on its page in the console."
	}
	return "Make a call to " + u.Name + ", or use Test on its page in the console."
}
