package availability

import (
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// doubtfulFailures are the failures since the last success that their callers may have caused, with wrong arguments or by using up the
// quota of their own accounts. They count only once a second caller has had one.
type doubtfulFailures struct {
	firstCaller string
	held        int // the number of the first caller's failures
	isConfirmed bool
}

// add notes a failure, and returns how many failures begin to count with it.
func (d *doubtfulFailures) add(caller string) int {
	switch {
	case d.isConfirmed:
		return 1
	case d.held > 0 && caller != d.firstCaller:
		d.isConfirmed = true
		return d.held + 1
	}
	d.firstCaller = caller
	d.held = min(d.held+1, window)
	return 0
}

// FailedFor is Failed for a failure that may concern only its caller.
func (t *Tracker) FailedFor(u *raftfsm.Upstream, caller string, err error, now time.Time) {
	t.update(u, func(r *record) {
		for range r.doubtful.add(caller) {
			r.addFailure(err, now)
		}
		if r.failed == 0 && now.Sub(latest(r.seen.Answered, r.seen.Listed)) >= idleAfter { // no recent success speaks against this failure
			r.noteFailure(err, now)
		}
	})
}
