package revocation

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

const (
	// maxInFlight limits the concurrent sends to one destination.
	maxInFlight = 16
	// attemptTimeout limits one attempt to send an event. It is long enough for a slow link and a busy disk, and short enough to notice a dead
	// peer.
	attemptTimeout = 5 * time.Second

	minBackoff = 200 * time.Millisecond
	maxBackoff = 2 * time.Second
)

// sendQueue sends events to one destination: a node, or the current leader. New events are sent immediately. After a failure, the queue
// retries one event at a time with backoff. As soon as one succeeds, it sends all the others that had failed.
type sendQueue struct {
	to     string // the destination's name in log lines
	try    func(context.Context, *delivery) error
	wanted func(*delivery) bool
	log    *slog.Logger
	woken  chan struct{}

	mu            sync.Mutex // protects the following
	fresh, failed []*delivery
	failures      int
	retryAt       time.Time
	down          bool // true while the destination is failing and that has been logged
}

func newSendQueue(to string, try func(context.Context, *delivery) error, wanted func(*delivery) bool, log *slog.Logger) *sendQueue {
	return &sendQueue{to: to, try: try, wanted: wanted, log: log, woken: make(chan struct{}, 1)}
}

func (l *sendQueue) put(d *delivery) {
	l.mu.Lock()
	l.fresh = append(l.fresh, d)
	l.mu.Unlock()
	l.wake()
}

// retryNow resets the backoff, because the destination may be reachable again.
func (l *sendQueue) retryNow() {
	l.mu.Lock()
	l.failures, l.retryAt = 0, time.Time{}
	l.mu.Unlock()
	l.wake()
}

func (l *sendQueue) wake() {
	select {
	case l.woken <- struct{}{}:
	default:
	}
}

// run sends until ctx ends, and returns once no send is in flight.
func (l *sendQueue) run(ctx context.Context) {
	type result struct {
		d   *delivery
		err error
	}
	results := make(chan result)
	inFlight := 0
	for {
		d, pause := l.next(inFlight)
		if d != nil {
			if l.wanted(d) {
				inFlight++
				task.Go(func() {
					attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
					defer cancel()
					results <- result{d, task.Run(func() error { return l.try(attempt, d) })}
				})
			}
			continue
		}
		select {
		case r := <-results:
			inFlight--
			if ctx.Err() == nil {
				l.recordResult(r.d, r.err)
			}
		case <-l.woken:
		case <-time.After(pause):
		case <-ctx.Done():
			for ; inFlight > 0; inFlight-- {
				<-results
			}
			return
		}
	}
}

// next dequeues the delivery to send now, or returns how long to wait.
func (l *sendQueue) next(inFlight int) (d *delivery, pause time.Duration) {
	const long = time.Hour
	l.mu.Lock()
	defer l.mu.Unlock()
	if inFlight >= maxInFlight {
		return nil, long
	}
	if len(l.fresh) > 0 {
		d, l.fresh = l.fresh[0], l.fresh[1:]
		return d, 0
	}
	if len(l.failed) == 0 || (l.failures > 0 && inFlight > 0) {
		return nil, long
	}
	if pause := time.Until(l.retryAt); pause > 0 {
		return nil, pause
	}
	d, l.failed = l.failed[0], l.failed[1:]
	return d, 0
}

func (l *sendQueue) recordResult(d *delivery, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		if l.down {
			l.log.Info("revocations are being delivered again", "at", l.to)
		}
		l.failures = 0
		l.retryAt = time.Time{}
		l.down = false
		return
	}
	if !l.down {
		l.log.Warn("cannot deliver a revocation: retrying", "at", l.to, "revocation", d.event.Revocation.ID, "error", err)
	}
	l.down = true
	l.failed = append(l.failed, d)
	if time.Now().Before(l.retryAt) {
		return // this send overlapped with another that failed, so the backoff has already been extended
	}
	l.failures++
	l.retryAt = time.Now().Add(retry.Delay(minBackoff, maxBackoff, l.failures))
}
