package refresh

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// queueKey groups the credentials that wait for the same conditions, so that the head of a queue never blocks one that could proceed.
type queueKey struct {
	rateLimitKey, tokenURL string
	kind                   tokenKind
	isShared               bool // the credentials are shared accounts
}

// queue holds credentials that are due, and starts their refreshes as the circuit breaker and the rate limiter allow. Credentials for
// which a caller waits go first.
type queue struct {
	key     queueKey
	breaker *breaker
	limiter *limiter
	// lastSlot is when the queue last got a slot from the throttle. Only the goroutine that drains the queue uses it.
	lastSlot time.Time

	// Refresher.mu protects the following.
	awaited    []*raftfsm.Credential
	background []*raftfsm.Credential
	lastUsed   time.Time
	isDraining bool // the queue has a goroutine only while it holds credentials, so that a deleted client leaves none behind
}

func (r *Refresher) queueKeyOf(c *raftfsm.Credential) queueKey {
	key := queueKey{rateLimitKey: r.Endpoint.RateLimitKey(c), tokenURL: c.TokenURL, kind: singleUse, isShared: c.IsSharedAccount()}
	if c.Grant.IsFetched() {
		key.kind = noToken
	} else if r.Endpoint.Profile(c).Reuse.Repeatable() {
		key.kind = reusable
	}
	return key
}

// queueFor returns the credential's queue, and creates it on first use.
func (r *Refresher) queueFor(c *raftfsm.Credential) *queue {
	key := r.queueKeyOf(c)
	r.mu.Lock()
	defer r.mu.Unlock()
	if q, ok := r.queues[key]; ok {
		q.lastUsed = time.Now()
		return q
	}
	r.dropIdleQueues()
	if r.limiters[key.rateLimitKey] == nil {
		r.limiters[key.rateLimitKey] = newLimiter(r.Endpoint.Profile(c).Limits)
	}
	if r.breakers[key.tokenURL] == nil {
		r.breakers[key.tokenURL] = newBreaker(r, key.tokenURL)
	}
	q := &queue{key: key, breaker: r.breakers[key.tokenURL], limiter: r.limiters[key.rateLimitKey], lastUsed: time.Now()}
	r.queues[key] = q
	return q
}

// queueIdleLifetime is how long an unused queue is kept. It is far longer than any pause of a breaker or a limiter.
const queueIdleLifetime = 24 * time.Hour

// dropIdleQueues frees the queues, limiters and breakers that deleted upstreams and clients have left behind. r.mu is held.
func (r *Refresher) dropIdleQueues() {
	maps.DeleteFunc(r.queues, func(_ queueKey, q *queue) bool { return !q.isDraining && time.Since(q.lastUsed) > queueIdleLifetime })
	clear(r.limiters)
	clear(r.breakers)
	for key, q := range r.queues {
		r.limiters[key.rateLimitKey] = q.limiter
		r.breakers[key.tokenURL] = q.breaker
	}
}

// enqueue adds a credential to its queue unless it is already waiting.
func (r *Refresher) enqueue(c *raftfsm.Credential) {
	r.mu.Lock()
	_, queued := r.queued[c.ID]
	r.queued[c.ID] = struct{}{}
	r.mu.Unlock()
	if queued {
		return
	}
	q := r.queueFor(c)
	r.mu.Lock()
	defer r.mu.Unlock()
	list := r.listFor(q, c)
	*list = append(*list, c)
	if !q.isDraining && r.ctx.Err() == nil {
		q.isDraining = true
		r.work.Go(func() { r.drain(r.ctx, q) })
	}
}

// listFor returns the list of q in which c belongs. r.mu is held.
func (r *Refresher) listFor(q *queue, c *raftfsm.Credential) *[]*raftfsm.Credential {
	if r.callers[c.ID] > 0 {
		return &q.awaited
	}
	return &q.background
}

// addCaller notes that a caller waits for a credential, until the returned function is called.
func (r *Refresher) addCaller(credential string) (remove func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.callers[credential]++
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.callers[credential]--
		if r.callers[credential] == 0 {
			delete(r.callers, credential)
		}
	}
}

// enqueueAwaited is enqueue for a credential that has a caller. It also moves the credential ahead if it is in the background list.
func (r *Refresher) enqueueAwaited(c *raftfsm.Credential) {
	r.enqueue(c)
	q := r.queueFor(c)
	defer q.breaker.update(func() {}) // wakes the head of the queue, which may have to make way
	r.mu.Lock()
	defer r.mu.Unlock()
	if i := slices.IndexFunc(q.background, func(queued *raftfsm.Credential) bool { return queued.ID == c.ID }); i >= 0 {
		q.background = slices.Delete(q.background, i, i+1)
		q.awaited = append(q.awaited, c)
	}
}

// hasCallers reports whether a caller waits for c, and whether one waits for a credential in q.
func (r *Refresher) hasCallers(q *queue, c *raftfsm.Credential) (isAwaited, isQueueAwaited bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.callers[c.ID] > 0, len(q.awaited) > 0
}

// clearQueues empties all queues when this node stops leading.
func (r *Refresher) clearQueues() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, q := range r.queues {
		for _, c := range slices.Concat(q.awaited, q.background) {
			delete(r.queued, c.ID)
		}
		q.awaited, q.background = nil, nil
	}
}

// dequeue returns the next turn, whose credential counts as queued until unqueue is called. If ok is false, the caller must stop draining.
func (r *Refresher) dequeue(q *queue) (w turn, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := &q.awaited
	if len(*list) == 0 {
		list = &q.background
	}
	if len(*list) == 0 {
		q.awaited, q.background = nil, nil
		q.isDraining = false
		return turn{}, false
	}
	c := (*list)[0]
	*list = (*list)[1:]
	return turn{credential: c, kind: q.key.kind, isAwaited: r.callers[c.ID] > 0}, true
}

func (r *Refresher) unqueue(c *raftfsm.Credential) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.queued, c.ID)
}

// requeueIfReordered puts a turn back at the head of its list if callers have come or gone since it was dequeued, and reports whether it
// did.
func (r *Refresher) requeueIfReordered(q *queue, w turn) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	isAwaited := r.callers[w.credential.ID] > 0
	if isAwaited == w.isAwaited && (isAwaited || len(q.awaited) == 0) {
		return false
	}
	r.requeue(q, w.credential)
	return true
}

// requeue puts a dequeued credential back at the head of its list. r.mu is held.
func (r *Refresher) requeue(q *queue, c *raftfsm.Credential) {
	list := r.listFor(q, c)
	*list = slices.Insert(*list, 0, c)
}

// drain starts a refresh for each credential in the queue, until it is empty or ctx ends.
func (r *Refresher) drain(ctx context.Context, q *queue) {
	for ctx.Err() == nil {
		w, ok := r.dequeue(q)
		if !ok {
			return
		}
		if task.Try(func() { r.takeTurn(ctx, q, w) }) != nil {
			r.unqueue(w.credential) // the next scan finds the credential again
		}
	}
}

// takeTurn starts the refresh of a dequeued credential once the circuit breaker allows it, unless it is no longer due or must wait again.
func (r *Refresher) takeTurn(ctx context.Context, q *queue, w turn) {
	isRequeued := false
	w.isWanted = func() bool {
		isRequeued = r.requeueIfReordered(q, w)
		return !isRequeued && r.isStillDue(q, w.credential)
	}
	switch t := q.breaker.awaitTurn(ctx, w); {
	case t != nil:
		r.start(ctx, q, t, w, sync.OnceFunc(func() { r.unqueue(w.credential) }))
	case !isRequeued:
		r.unqueue(w.credential)
	}
}

func (r *Refresher) isStillDue(q *queue, c *raftfsm.Credential) bool {
	now, ok := r.Store.Read().Credential(c.ID)
	isSameGeneration := ok && now.Generation == c.Generation
	return isSameGeneration && r.mayRefresh(now) && r.queueKeyOf(now) == q.key && r.Cluster.Leads()
}

// Force refreshes a credential in the background, ahead of its queue and as a trial if refreshes are paused. It does nothing unless this
// node leads and c is still the current generation.
func (r *Refresher) Force(c *raftfsm.Credential) {
	q := r.queueFor(c)
	requested := time.Now()
	isWanted := func() bool { return time.Since(requested) < sendTimeout && r.isStillDue(q, c) }
	r.work.Go(func() {
		w := turn{credential: c, kind: q.key.kind, isForced: true, isAwaited: true, isWanted: isWanted}
		if t := q.breaker.awaitTurn(r.ctx, w); t != nil {
			r.start(r.ctx, q, t, w, func() {})
		}
	})
}

// start waits for the rate limiter and the throttle, and then refreshes in the background. It calls done once the refresh has begun, or
// will not. A refresh that has to make way returns to its queue instead.
func (r *Refresher) start(ctx context.Context, q *queue, t *ticket, w turn, done func()) {
	c := w.credential
	release, err := q.limiter.acquire(ctx)
	if err != nil {
		return
	}
	s, ok := r.awaitSlot(ctx, q, w, t)
	if !ok {
		release()
		t.release()
		task.Locked(&r.mu, func() { r.requeue(q, c) })
		return
	}
	r.work.Go(func() {
		defer done()
		defer release()
		if q.key.kind == noToken {
			r.Endpoint.Fetch(ctx, c)
			return
		}
		// Free the concurrency slot after the deadline, so that a refresh whose outcome cannot be committed does not hold up other
		// credentials.
		defer task.AfterFunc(deadline, release).Stop()
		// The credential leaves the queue as soon as its refresh has begun, so that a request for yet another refresh is not dropped as a
		// duplicate.
		a := r.newAttempt(q, t, c)
		a.slot = s
		a.run(ctx, done)
	})
}

const (
	// defaultPerSecond and defaultConcurrent limit the refreshes at providers that document no limits. The concurrency also bounds how many
	// refresh tokens can be lost when a node dies with requests in flight.
	defaultPerSecond  = 450
	defaultConcurrent = 64
	minPerSecond      = 1
	// maxSharedPause bounds how long one Retry-After holds up a client's other credentials, because many servers count per user.
	maxSharedPause = time.Minute
	// maxStoreBackoff bounds the delay between retries while the cluster cannot commit commands.
	maxStoreBackoff = 15 * time.Second
)

// limiter bounds the rate and concurrency of one client's requests to one authorization server.
type limiter struct {
	slots   chan struct{}
	rate    *rate.Limiter
	maxRate rate.Limit

	mu           sync.Mutex // protects the following
	pausedUntil  time.Time
	storeBackoff retry.Backoff
}

func newLimiter(limits provider.Limits) *limiter {
	maxRate := rate.Limit(cmp.Or(limits.PerSecond, defaultPerSecond))
	return &limiter{
		slots: make(chan struct{}, cmp.Or(limits.Concurrent, defaultConcurrent)), maxRate: maxRate,
		rate: rate.NewLimiter(maxRate, max(1, int(maxRate/20))), storeBackoff: retry.Backoff{Min: time.Second, Max: maxStoreBackoff},
	}
}

// acquire waits for a free slot, the end of any pause, and the rate limit. It fails only if ctx ends.
func (l *limiter) acquire(ctx context.Context) (release func(), err error) {
	select {
	case l.slots <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	l.mu.Lock()
	wait := time.Until(l.pausedUntil)
	l.mu.Unlock()
	if err := cmp.Or(retry.Sleep(ctx, wait), l.rate.Wait(ctx)); err != nil {
		<-l.slots
		return nil, err
	}
	return sync.OnceFunc(func() { <-l.slots }), nil
}

// slowDown pauses and lowers the rate if the server asked for fewer requests.
func (l *limiter) slowDown(f *Failure) {
	if !f.Limited {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if now.After(l.pausedUntil) { // requests that were in flight when the pause began do not lower the rate again
		l.rate.SetLimit(max(minPerSecond, l.rate.Limit()*7/10))
	}
	l.pausedUntil = latest(l.pausedUntil, now.Add(min(max(f.RetryAfter, 100*time.Millisecond), maxSharedPause)))
}

// speedUp raises a lowered rate a little after each success.
func (l *limiter) speedUp() {
	if current := l.rate.Limit(); current < l.maxRate {
		l.rate.SetLimit(min(l.maxRate, current+current/500+0.05))
	}
}

// beginFailed pauses with backoff after BeginRefresh could not be committed. Failures during a pause count as one.
func (l *limiter) beginFailed() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); !now.Before(l.pausedUntil) {
		l.pausedUntil = now.Add(l.storeBackoff.Next())
	}
}

func (l *limiter) beginSucceeded() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.storeBackoff.Reset()
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
