package refresh

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

const (
	// minSlots is the lowest limit of the throttle, and its first. Even a starved leader prepares so many refreshes within maxBeginDelay.
	minSlots = 16
	// slowPreparation is the time for preparing a refresh above which the limit falls. It allows for a commit among distant voters, and
	// leaves a wide margin to maxBeginDelay. Callers' refreshes wait behind the same work, and take about as long.
	slowPreparation = 500 * time.Millisecond
	// limitLifetime is how long a raised limit lasts without being needed. The next backlog may meet a slower leader.
	limitLifetime = time.Minute
	// yieldPause is how long a slot stays empty after each use while refreshes give way. That allows at most 160 refreshes a second.
	yieldPause = 100 * time.Millisecond
)

// throttle limits how many background refreshes are being prepared. All clients and token endpoints share it.
//
// A refresh holds a slot from before BeginRefresh until it is marked on disk. It has returned the slot when it sends its token, so a slow
// token endpoint holds none. Without this limit, a slow leader would begin a whole backlog at once, miss maxBeginDelay, and have to repeat
// those refreshes.
//
// A low limit has a price too, because concurrent refreshes share their writes to disk. So the limit works like TCP's congestion window:
// it grows while it is needed and preparations are quick, and falls when they are slow. While other work needs the processors, only
// minSlots are used, with pauses. Refreshes never stop altogether.
type throttle struct {
	mustYield func() bool

	mu        sync.Mutex // protects the following, and the fields of the slots
	limit     int
	held      int
	waiting   []*slot   // at most one for each queue
	neededAt  time.Time // when more than half of the limit was last in use
	loweredAt time.Time
}

// slot is a place in the throttle, or a request for one. A nil slot stands for a refresh that bypasses the throttle.
type slot struct {
	throttle *throttle
	// since orders the requests. It is when their queue last got a slot, so the queues take turns.
	since      time.Time
	granted    chan struct{} // closed once the slot is held
	grantedAt  time.Time
	isReleased bool
}

// mayBypassThrottle reports whether a refresh begins without a slot. Besides those for which a caller waits, these are the few that must
// not wait once the breaker has admitted them: a trial holds up its whole endpoint, and the probe for a shared account would grow old. The
// client credentials grant has nothing to prepare.
func mayBypassThrottle(w turn, t *ticket) bool {
	return w.isAwaited || t.trial || w.risksSharedAccount() || w.kind == noToken
}

// awaitSlot waits until the throttle lets a background refresh begin. The refresh is at the head of its queue and holds a ticket, which
// a caller may need. So ok is false as soon as a caller waits behind the refresh, and also if the ticket has lost its purpose. The slot is
// nil if the refresh bypasses the throttle, as it does once it has a caller of its own.
func (r *Refresher) awaitSlot(ctx context.Context, q *queue, w turn, t *ticket) (_ *slot, ok bool) {
	if mayBypassThrottle(w, t) {
		return nil, true
	}
	s := r.throttle.request(q.lastSlot)
	for !s.isGranted() {
		changed, isEndpointAwaited := q.breaker.watchCallers()
		isAwaited, isQueueAwaited := r.hasCallers(q, w.credential)
		isInTheWay := isQueueAwaited || (isEndpointAwaited && w.kind == singleUse) // the breaker counts only single-use tokens
		if isAwaited || isInTheWay || t.isRevoked() || ctx.Err() != nil {
			s.release()
			return nil, isAwaited && !t.isRevoked()
		}
		select {
		case <-s.granted:
		case <-changed:
		case <-ctx.Done():
		}
	}
	q.lastSlot = time.Now()
	return s, true
}

// request asks for a slot. The caller must release the slot, whether or not it has been granted.
func (th *throttle) request(since time.Time) *slot {
	s := &slot{throttle: th, since: since, granted: make(chan struct{})}
	th.update(func() { th.waiting = append(th.waiting, s) })
	return s
}

// update changes the throttle under its lock, and then grants the free slots.
func (th *throttle) update(change func()) {
	isYielding := th.mustYield()
	th.mu.Lock()
	defer th.mu.Unlock()
	change()
	if time.Since(th.neededAt) > limitLifetime {
		th.limit = minSlots
	}
	usable := th.limit
	if isYielding {
		usable = minSlots
	}
	for th.held < usable && len(th.waiting) > 0 {
		next := slices.MinFunc(th.waiting, func(a, b *slot) int { return a.since.Compare(b.since) })
		th.stopWaiting(next)
		th.held++
		next.grantedAt = time.Now()
		close(next.granted)
	}
}

func (th *throttle) stopWaiting(s *slot) {
	th.waiting = slices.DeleteFunc(th.waiting, func(other *slot) bool { return other == s })
}

// adapt changes the limit after the holder of s has prepared its refresh. th.mu is held.
func (th *throttle) adapt(s *slot, took time.Duration) {
	switch {
	case took <= slowPreparation && th.held > th.limit/2:
		th.neededAt = time.Now()
		th.limit++
	case took > slowPreparation && !s.grantedAt.Before(th.loweredAt): // refreshes that began under a higher limit do not lower it again
		th.loweredAt = time.Now()
		th.limit = max(minSlots, int(time.Duration(th.limit)*slowPreparation/(2*took)))
	}
}

func (s *slot) isGranted() bool {
	select {
	case <-s.granted:
		return true
	default:
		return false
	}
}

// finish returns the slot of a refresh whose preparation has taken so long.
func (s *slot) finish(took time.Duration) {
	if s == nil {
		return
	}
	th := s.throttle
	isYielding := th.mustYield()
	if !isYielding || took > slowPreparation { // a quick preparation among a few says nothing about a higher limit
		task.Locked(&th.mu, func() { th.adapt(s, took) })
	}
	if isYielding {
		task.AfterFunc(yieldPause, s.release)
		return
	}
	s.release()
}

// release returns a slot, or withdraws the request for it. Further calls do nothing.
func (s *slot) release() {
	if s == nil {
		return
	}
	th := s.throttle
	th.update(func() {
		if s.isGranted() && !s.isReleased {
			th.held--
		}
		s.isReleased = true
		th.stopWaiting(s)
	})
}
