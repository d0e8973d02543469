package load

import (
	"cmp"
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
)

const (
	// lateAfter is how far behind its schedule a request counts as late.
	lateAfter = time.Millisecond
	// catchUpTime is how long after the end of a load its overdue requests are still sent.
	catchUpTime = time.Second
	// interruptGrace is how long the requests in flight are awaited after an interrupt.
	interruptGrace = 2 * time.Second
	// failurePause avoids a busy loop against a target that fails at once.
	failurePause = 10 * time.Millisecond
)

// run is the shared state of a running Plan.
type run struct {
	Plan
	began   time.Time
	claimed atomic.Int64 // the number of requests that workers have taken from the schedule
	tally   tally
}

// generate makes a plan's requests on open connections.
func generate(ctx context.Context, p Plan, connections []Conn) *Outcome {
	r := &run{Plan: p, began: time.Now()}
	r.Length = cmp.Or(p.Length, math.MaxInt64)
	r.Total = cmp.Or(p.Total, math.MaxInt64)
	r.Calls = cmp.Or(p.Calls, math.MaxInt64)
	r.Timeout = cmp.Or(p.Timeout, time.Minute)
	r.tally.outcome = Outcome{Latency: NewHistogram(), Failures: map[string]int64{}, Examples: map[string]string{}}

	// Requests outlive ctx, so that an interrupt does not fail the ones that are about to be answered.
	inFlight, abandon := context.WithCancelCause(context.WithoutCancel(ctx))
	defer abandon(nil)
	var workers, background sync.WaitGroup
	for i := range r.Workers {
		workers.Go(func() { r.work(ctx, inFlight, connections[i%len(connections)]) })
	}
	background.Go(func() { r.watch(inFlight) })
	background.Go(func() {
		workers.Wait()
		abandon(nil)
	})
	select {
	case <-inFlight.Done():
	case <-ctx.Done():
	}
	stopped := time.Since(r.began)
	_ = retry.Sleep(inFlight, interruptGrace) // returns as soon as the workers have finished
	abandon(errAbandoned)
	background.Wait()

	out := &r.tally.outcome
	out.Took = max(min(stopped, r.Length), r.tally.lastSuccess.Sub(r.began))
	if r.Rate > 0 { // the last request's interval counts in full, or the result would exceed the rate
		out.Took = max(out.Took, min(r.dueAfter(out.Requests), r.Length))
	}
	overdue := int64(r.Rate * min(stopped-catchUpTime, r.Length).Seconds())
	out.Unsent = max(0, min(overdue, r.Total)-out.Requests)
	return out
}

// work makes requests until the plan or ctx ends. Each request is cancelled when inFlight ends.
func (r *run) work(ctx, inFlight context.Context, c Conn) {
	for range r.Calls {
		due, isLate, ok := r.awaitTurn(ctx)
		if !ok {
			return
		}
		err := r.request(inFlight, c)
		r.tally.add(due, isLate, err)
		if err != nil && r.Rate == 0 {
			_ = retry.Sleep(ctx, failurePause) // the error only means that ctx has ended, which awaitTurn checks
		}
	}
}

// awaitTurn waits until the next request is due. ok is false if there is none.
func (r *run) awaitTurn(ctx context.Context) (due time.Time, isLate, ok bool) {
	index := r.claimed.Add(1) - 1
	elapsed := time.Since(r.began)
	if index >= r.Total || ctx.Err() != nil || elapsed-catchUpTime >= r.Length {
		return due, false, false
	}
	offset := elapsed
	if r.Rate > 0 {
		offset = r.dueAfter(index)
	}
	if wait := min(offset, r.Length) - elapsed; wait > 0 && retry.Sleep(ctx, wait) != nil {
		return due, false, false
	}
	return r.began.Add(offset), elapsed-offset > lateAfter, offset < r.Length
}

// dueAfter returns how long after the start a request is due under a Rate.
func (r *run) dueAfter(index int64) time.Duration {
	return time.Duration(float64(index) * float64(time.Second) / r.Rate)
}

func (r *run) request(ctx context.Context, c Conn) error {
	ctx, cancel := context.WithTimeoutCause(ctx, r.Timeout, errTimeout)
	defer cancel()
	if err := c.Do(ctx); err != nil {
		return cmp.Or(context.Cause(ctx), err) // each HTTP version reports a cancellation in its own way
	}
	return nil
}

// watch samples the counters every second, until ctx ends.
func (r *run) watch(ctx context.Context) {
	for range retry.ExactTicks(ctx, time.Second) {
		second := r.tally.endSecond(time.Since(r.began).Round(time.Second))
		if r.Watch != nil {
			r.Watch(second)
		}
	}
}
