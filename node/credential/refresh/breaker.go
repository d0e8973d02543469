package refresh

import (
	"context"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// tokenKind classifies a token request by what is lost if its response never arrives.
type tokenKind int

const (
	noToken   tokenKind = iota // the client credentials grant, which ignores the breaker
	singleUse                  // the refresh token works once, so after a lost response the user must reconnect
	reusable                   // the refresh token may be sent again
	secondTry                  // the only retry after a lost response, within the provider's grace period
)

// evidence is what a finished request shows about the health of its token endpoint.
type evidence int

const (
	noEvidence      evidence = iota
	endpointWorks            // it issued tokens
	endpointAnswers          // it sent an OAuth error that cost no account, or that says plainly that the token is dead
	endpointRefuses          // it sent another OAuth error, which most servers do for a dead token and a broken one does for all
	endpointFails
)

const (
	// quietPeriod is how long a token response or a probe describes the endpoint.
	quietPeriod = 10 * time.Second
	// firstTrialDelay is how long probes that do not pass hold the first trial back. The probe itself may be what the server cannot handle.
	firstTrialDelay = 10 * time.Second
	// maxReusableDelay is how long an open breaker holds reusable tokens back. After that, their own backoff paces them.
	maxReusableDelay = time.Minute
	// firstPause is how long the circuit breaker blocks requests after it opens. Each failed trial request doubles the pause, up to maxPause.
	// While probes fail, the pause is maxPause.
	firstPause, maxPause = time.Second, 30 * time.Minute
	// An outage that begins without warning costs the single-use tokens in flight, so at most one account in accountsPerRequest may have a
	// request in flight. minInFlight keeps one hanging request from blocking a small endpoint.
	accountsPerRequest, minInFlight = 50, 2
	// maxRefusals is the number of results of the kind endpointRefuses, without a success in between, that count as an outage.
	maxRefusals = 20
)

// breaker is the circuit breaker of one token endpoint. All accounts at that endpoint share it, whatever their upstream and client.
//
// A request without an OAuth response opens it. An open breaker waits for a pause and a probe, and then admits one request as a trial,
// preferring one that risks no account. The probe decides how soon: see trialTime. An OAuth response closes the breaker. While it is
// closed, it probes a quiet endpoint now and then before it sends a single-use token there.
type breaker struct {
	refresher *Refresher
	url       string

	mu          sync.Mutex         // protects the following
	changed     chan struct{}      // closed and replaced to wake the callers of awaitTurn
	inFlight    int                // number of admitted, unfinished requests that carry a single-use refresh token
	waiters     [secondTry + 1]int // number of goroutines in awaitTurn, by the kind of their token, except those that risk a shared account
	awaited     int                // number of those with a single-use token for which a caller waits
	trialActive bool
	epoch       int // counts failures; the result of a request admitted before the latest failure is ignored
	refusals    int // see maxRefusals
	lastAnswer  time.Time
	openedAt    time.Time     // zero while the breaker is closed
	failedAt    time.Time     // when a request last failed
	pause       time.Duration // how long after failedAt the breaker blocks all requests
	triedAt     time.Time     // when a trial last sent a token without getting an answer; zero after an answer
	probe       probeState
}

func newBreaker(r *Refresher, url string) *breaker {
	return &breaker{refresher: r, url: url, changed: make(chan struct{})}
}

// ticket is the circuit breaker's permission to send one request. A nil ticket stands for a request that bypasses the breaker.
type ticket struct {
	breaker  *breaker
	kind     tokenKind
	epoch    int
	trial    bool
	released bool
}

// turn is a request that waits for the circuit breaker.
type turn struct {
	credential *raftfsm.Credential
	kind       tokenKind
	isForced   bool // an operator asked for it, so it waits for neither a pause nor a probe
	isAwaited  bool // a caller waits for it, so it goes before the background refreshes of all queues at this endpoint
	isWanted   func() bool
	since      time.Time // when it began to wait
}

func (w turn) risksSharedAccount() bool { return w.kind == singleUse && w.credential.IsSharedAccount() }

// awaitTurn waits until a request may be sent. It returns nil if ctx ends or the request is no longer wanted.
func (b *breaker) awaitTurn(ctx context.Context, w turn) *ticket {
	w.since = time.Now()
	if w.kind != noToken && !w.risksSharedAccount() {
		b.update(func() { b.waiters[w.kind]++ })
		defer b.update(func() { b.waiters[w.kind]-- })
	}
	if w.kind == singleUse && w.isAwaited {
		b.update(func() { b.awaited++ })
		defer b.update(func() { b.awaited-- })
	}
	for ctx.Err() == nil && w.isWanted() {
		if w.kind == noToken {
			return &ticket{kind: w.kind}
		}
		history := b.refresher.historyOf(b.url)
		var t *ticket
		var changed <-chan struct{}
		task.Locked(&b.mu, func() {
			b.learnFrom(history)
			t = b.tryAdmit(w, history.accounts)
			changed = b.changed
		})
		if t != nil {
			return t
		}
		select {
		case <-changed:
		case <-time.After(pollInterval):
		case <-ctx.Done():
		}
	}
	return nil
}

// tryAdmit returns the permission to send a request if the circuit breaker allows that now, and starts a probe if one is needed. b.mu is
// held.
func (b *breaker) tryAdmit(w turn, accounts int) *ticket {
	t := &ticket{breaker: b, kind: w.kind, epoch: b.epoch}
	switch open := b.isOpen(); {
	case w.kind == reusable && (!open || time.Since(b.openedAt) >= maxReusableDelay):
		return t
	case w.kind == singleUse && b.inFlight >= max(minInFlight, accounts/accountsPerRequest):
		return nil
	case w.risksSharedAccount() && !w.isForced && !b.mayRiskShared(w):
		return nil
	case open || b.probe.result != probePassed:
		if b.trialActive || (!w.isForced && !b.mayTry(w)) {
			return nil
		}
		t.trial = true
		b.trialActive = true
	case w.kind == singleUse && !w.isAwaited && b.awaited > 0:
		return nil
	case !w.isForced && b.needsProbe(w.credential):
		b.startProbe(w.credential)
		return nil
	}
	if w.kind == singleUse {
		b.inFlight++
	}
	return t
}

func (b *breaker) isOpen() bool { return !b.openedAt.IsZero() }

// needsProbe reports whether a closed breaker must wait for a probe before it sends the token of c.
func (b *breaker) needsProbe(c *raftfsm.Credential) bool {
	isQuiet := time.Since(latest(b.lastAnswer, time.UnixMilli(c.ObtainTime))) >= quietPeriod
	return isQuiet && (b.probe.running || time.Since(b.probe.started) >= probeSpacing)
}

// mayTry reports whether a request may be the next trial, and starts a probe if that could change the answer.
func (b *breaker) mayTry(w turn) bool {
	if time.Since(b.failedAt) < b.pause {
		return false
	}
	if b.probe.started.Before(b.failedAt) || !b.probe.isCurrent() || time.Now().Before(b.trialTime()) {
		b.startProbe(w.credential)
		return false
	}
	// A second try is the last chance of its account, so it is a trial only after a passed probe.
	hasPassed := b.probe.result == probePassed
	switch w.kind {
	case secondTry:
		return hasPassed
	case singleUse:
		if w.risksSharedAccount() && b.waiters[singleUse] > 0 {
			return false
		}
		return b.waiters[reusable] == 0 && (!hasPassed || b.waiters[secondTry] == 0)
	}
	return true
}

// trialTime returns the earliest time of the next trial, according to the last probe. Even probes that always fail only delay it.
func (b *breaker) trialTime() time.Time {
	afterPause := b.failedAt.Add(b.pause)
	firstSign := b.probe.since
	if b.isOpen() {
		firstSign = b.openedAt
	}
	switch {
	case b.probe.result == probePassed:
		return afterPause
	case b.probe.result == probeInconclusive:
		return latest(afterPause, firstSign.Add(firstTrialDelay))
	case b.isOpen():
		return latest(b.failedAt, b.triedAt).Add(maxPause)
	}
	return latest(firstSign.Add(firstTrialDelay), b.triedAt.Add(maxPause))
}

// isBlocking reports whether requests will probably be held back for longer than a caller should wait.
func (b *breaker) isBlocking(key queueKey) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if key.kind == singleUse && key.isShared && b.probe.holdsShared() {
		return true
	}
	if b.isOpen() {
		return time.Until(b.trialTime()) > maxRetryWait
	}
	return key.kind == singleUse && time.Until(b.trialTime()) > firstTrialDelay
}

// learnFrom updates the breaker from the replicated state. A refresh that an earlier leader lost or left in flight opens the breaker, so
// that a change of leader during an outage disconnects no further account. Tokens from a later sign-in or connection close it. b.mu is
// held.
func (b *breaker) learnFrom(h endpointHistory) {
	if h.lastLost.After(latest(b.lastAnswer, b.failedAt)) {
		b.recordFailure(h.lastLost)
	}
	// Tokens that arrived within sendTimeout of a failure may have been requested before it.
	if h.lastIssued.After(b.lastAnswer) && (!b.isOpen() || h.lastIssued.Sub(b.failedAt) > sendTimeout) {
		b.refusals = 0
		b.recordAnswer(h.lastIssued)
	}
}

func (b *breaker) recordFailure(at time.Time) {
	if !b.isOpen() {
		b.openedAt = at
	}
	b.failedAt = at
	b.pause = min(max(firstPause, 2*b.pause), maxPause)
	b.epoch++
}

func (b *breaker) recordAnswer(at time.Time) {
	if p := &b.probe; p.result != probePassed && !at.Before(p.since) {
		p.usual = p.result
		p.result = probePassed
		p.failures = 0
		p.next = time.Now()
	}
	b.lastAnswer = at
	b.openedAt = time.Time{}
	b.triedAt = time.Time{}
	b.pause = 0
}

// recordResult updates the breaker with the result of a request that it admitted.
func (b *breaker) recordResult(e evidence) {
	log := b.refresher.Logger
	switch e {
	case endpointWorks:
		b.refusals = 0
	case endpointRefuses:
		b.refusals++
	}
	switch {
	case e == endpointFails, e == endpointRefuses && b.refusals >= maxRefusals:
		b.recordFailure(time.Now())
		log.Warn("paused token refreshes until the token endpoint works again", "endpoint", b.url, "retryIn", b.pause)
	case e != noEvidence && b.refusals < maxRefusals:
		if b.isOpen() {
			log.Info("resumed token refreshes", "endpoint", b.url)
		}
		b.recordAnswer(time.Now())
	}
}

// update changes the breaker under its lock and wakes the callers of awaitTurn.
func (b *breaker) update(change func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change()
	close(b.changed)
	b.changed = make(chan struct{})
}

// watchCallers reports whether the refresh for a caller waits for the breaker. The channel is closed when that may have changed, and when
// a caller joins a queue at this endpoint.
func (b *breaker) watchCallers() (changed <-chan struct{}, isAwaited bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.changed, b.awaited > 0
}

// finish tells the circuit breaker the result of the request. A reusable token that keeps failing is more likely a broken account than a
// broken endpoint, so only its first failure counts.
func (t *ticket) finish(c *raftfsm.Credential, f *Failure) {
	if t == nil {
		return
	}
	e := noEvidence
	isLoss := f != nil && f.isUnknown() && (t.kind != reusable || c.Failures == 0)
	switch {
	case f == nil:
		e = endpointWorks
	case f.Answered && isLoss:
		e = endpointRefuses
	case f.Answered:
		e = endpointAnswers
	case isLoss:
		e = endpointFails
	}
	t.end(e, f == nil || !f.NotSent)
}

// release returns a ticket whose request was not sent. It does nothing after finish.
func (t *ticket) release() { t.end(noEvidence, false) }

func (t *ticket) end(e evidence, wasSent bool) {
	if t == nil || t.released {
		return
	}
	t.released = true
	b := t.breaker
	b.update(func() {
		if t.kind == singleUse {
			b.inFlight--
		}
		if t.trial {
			b.trialActive = false
		}
		if t.trial && t.kind == singleUse && wasSent {
			b.triedAt = time.Now()
		}
		if t.epoch == b.epoch {
			b.recordResult(e)
		}
	})
}

// isRevoked reports whether a single-use token must be held back because the endpoint has failed since the breaker admitted the request.
func (t *ticket) isRevoked() bool {
	if t == nil || t.kind != singleUse {
		return false
	}
	t.breaker.mu.Lock()
	defer t.breaker.mu.Unlock()
	return t.epoch != t.breaker.epoch
}
