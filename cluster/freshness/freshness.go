// Package freshness tracks how old a node's copy of the replicated state can be, so that a node that is cut off stops serving calls.
//
// A freshness check asks the leader for its commit index and waits until the local state has reached it. An allowance is the time for
// which the onStale setting lets a node keep serving after its last successful check. The boot clock is a monotonic clock that keeps
// running while the machine is suspended.
package freshness

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// ErrStale means that the leader has not confirmed this node's state recently enough, so the node must not serve calls.
var ErrStale = errors.New("the state of this node may be older than allowed")

// maxClockStep is how far the wall clock may drift from the boot clock between two checks. NTP slews far less. A larger step may mean that
// the machine was restored from an image, and then its other clocks cannot be trusted either.
const maxClockStep = 2 * time.Second

// check records when a successful freshness check began. The check showed that the local state had every write committed before that time.
type check struct {
	boot  time.Duration // the boot clock at the start of the check
	wall  time.Time
	epoch uint64
	// resumed is set if the check was made before the node restarted. However recent it is, it then permits only the calls that onStale allows
	// while the node is cut off.
	resumed bool
}

// Tracker knows the maximum age of this node's state. One background check at a time serves all readers.
type Tracker struct {
	bound time.Duration
	boot  func() time.Duration
	wall  func() time.Time
	last  atomic.Pointer[check]
	// epoch is incremented at the start and end of DuringRollback, so it is odd while the state is being replaced by an older one. A check is
	// valid only while epoch is even and unchanged since the check began.
	epoch       atomic.Uint64
	invalidated atomic.Bool
	hasKeptUp   atomic.Bool // see IsCatchingUp
	// lastErr is the error of the last check, or nil if it succeeded.
	lastErr atomic.Pointer[error]
}

// New returns a Tracker that counts as stale until its first successful check. boot is usually BootClock().
func New(bound time.Duration, boot func() time.Duration) *Tracker {
	return &Tracker{bound: bound, boot: boot, wall: func() time.Time { return time.Now().Round(0) }}
}

// Bound returns how old the state may be before Check fails. It is the value of --max-staleness.
func (f *Tracker) Bound() time.Duration { return f.bound }

// Staleness returns the age of the last successful check. ok is false if there is none, or if it has been invalidated.
func (f *Tracker) Staleness() (age time.Duration, ok bool) { return f.ageOf(f.last.Load()) }

func (f *Tracker) ageOf(p *check) (age time.Duration, ok bool) {
	if p == nil || f.invalidated.Load() {
		return 0, false
	}
	age = f.boot() - p.boot
	drift := f.wall().Sub(p.wall) - age
	clockJumped := age < 0 || drift > maxClockStep || drift < -maxClockStep
	if p.epoch != f.epoch.Load() || p.epoch%2 != 0 || clockJumped {
		return age, false
	}
	return age, true
}

// DuringRollback runs restore, which may replace the state with an older one. It invalidates all checks that began before restore returns.
func (f *Tracker) DuringRollback(restore func() error) error {
	f.epoch.Add(1)
	defer f.epoch.Add(1)
	return restore()
}

// Invalidate makes the state count as stale forever, so that a node that must stop serves no more calls.
func (f *Tracker) Invalidate() { f.invalidated.Store(true) }

// Discard forgets the last successful check. Until the next one, the node serves no calls, not even those that onStale allows.
func (f *Tracker) Discard() { f.last.Store(nil) }

// IsOverdue reports whether the periodic check with the leader is late or has been failing.
func (f *Tracker) IsOverdue() bool {
	const roundTrip = time.Second
	p := f.last.Load()
	age, ok := f.ageOf(p)
	return !ok || p.resumed || age > f.bound/5+roundTrip
}

// IsCatchingUp reports whether the node has yet to complete a freshness check within half of the staleness bound. While checks take
// longer, the result of one can expire before the next one ends, so the node would serve calls only now and then.
func (f *Tracker) IsCatchingUp() bool { return !f.hasKeptUp.Load() }

// Wait blocks until Check succeeds or ctx ends.
func (f *Tracker) Wait(ctx context.Context) error {
	const every = 20 * time.Millisecond
	for {
		err := f.Check()
		if err == nil {
			return nil
		}
		if stopped := retry.Sleep(ctx, every); stopped != nil {
			return fmt.Errorf("%w: %w", err, stopped)
		}
	}
}

// LastError returns the error of the last check, or nil if it succeeded. The error may contain addresses of other nodes.
func (f *Tracker) LastError() error {
	if err := f.lastErr.Load(); err != nil {
		return *err
	}
	return nil
}

// Check returns nil if the state is at most as old as the bound, else an error that wraps ErrStale.
func (f *Tracker) Check() error {
	_, err := f.Within(0)
	return err
}

// Within is like Check, but accepts a state up to the age allowed if that is more than Bound. It also returns how old the state can be.
func (f *Tracker) Within(allowed time.Duration) (age time.Duration, err error) {
	p := f.last.Load()
	age, ok := f.ageOf(p)
	if ok && !p.resumed {
		allowed = max(allowed, f.bound)
	}
	if !ok || allowed == 0 {
		return age, fmt.Errorf("%w: not confirmed by a leader since the node started or its clock was set, or the node is stopping", ErrStale)
	}
	if age > allowed {
		return age, fmt.Errorf("%w: last confirmed by a leader %s ago, the limit is %s", ErrStale, age.Round(time.Millisecond), allowed)
	}
	return age, nil
}

// Poll runs freshness checks until ctx ends. prove must return nil only once the state includes everything committed before it was called.
// A failed check is retried quickly, since a new leader may appear at any moment.
func (f *Tracker) Poll(ctx context.Context, prove func(context.Context) error, log *slog.Logger) {
	const retryAfter = 100 * time.Millisecond
	failing := false
	for {
		began := check{boot: f.boot(), wall: f.wall(), epoch: f.epoch.Load()}
		bounded, cancel := context.WithTimeout(ctx, f.bound)
		err := prove(bounded)
		cancel()
		pause := retryAfter
		switch {
		case err == nil:
			if f.boot()-began.boot <= f.bound/2 {
				f.hasKeptUp.Store(true)
			}
			f.last.Store(&began)
			age, ok := f.Staleness()
			if !ok {
				break // the check is already invalid, for example because the state was rolled back during it
			}
			left := f.bound/5 - age // the proof has been ageing since the check began
			pause = max(min(left, retry.UntilBeat(f.bound/5)), retryAfter)
			f.lastErr.Store(nil)
			if failing {
				log.Info("state is proved fresh again")
			}
			failing = false
		case ctx.Err() != nil:
			return
		default:
			f.lastErr.Store(&err)
			if !failing && f.last.Load() != nil {
				log.Warn("cannot prove that the state is fresh", "error", err)
				failing = true
			}
		}
		if retry.Sleep(ctx, pause) != nil {
			return
		}
	}
}
