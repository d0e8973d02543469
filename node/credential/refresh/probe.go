package refresh

import (
	"context"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	probeTimeout                       = 5 * time.Second
	minProbeInterval, maxProbeInterval = time.Second, 10 * time.Second
	// probeSpacing is the least time between two probes of an endpoint that shows no sign of failing, and the most between two of one that
	// limits requests. Probes count against such limits, which can be low: the token handler of the MCP TypeScript SDK allows 50 requests in
	// 15 minutes (src/server/auth/handlers/token.ts).
	probeSpacing = 5 * time.Minute
)

// probeResult is what a probe shows about a token endpoint.
type probeResult int

const (
	probePassed       probeResult = iota // or no probe has failed since the endpoint last answered a refresh
	probeInconclusive                    // a failing server responds like this, but so do some working servers and their firewalls
	probeFailed
)

// probeState is protected by the mutex of its breaker.
type probeState struct {
	running  bool
	result   probeResult
	started  time.Time // when the last finished probe started
	finished time.Time // when it finished
	next     time.Time // the earliest start of the next probe
	failures int       // consecutive probes that did not pass
	since    time.Time // when the first of those started
	// usual is the result that probes had when the endpoint last answered a refresh. A closed breaker accepts it like a passed probe.
	usual probeResult
	// isUnavailable is Failure.Unavailable of the last probe. Unlike result, only the next probe changes it.
	isUnavailable bool
	// lastUnavailable is when a probe last set isUnavailable.
	lastUnavailable time.Time
	// hasEverPassed shows that the endpoint can handle probes when it works.
	hasEverPassed bool
}

// isCurrent reports whether the last probe still describes the endpoint.
func (p *probeState) isCurrent() bool { return time.Since(p.next) < quietPeriod }

// startProbe probes in the background with the connection settings of c, unless the last probe was too recent. b.mu is held.
func (b *breaker) startProbe(c *raftfsm.Credential) {
	r := b.refresher
	p := &b.probe
	started := time.Now()
	if p.running || started.Before(p.next) {
		return
	}
	if !p.isCurrent() { // an old failure must not count towards firstTrialDelay
		p.result, p.failures = probePassed, 0
	}
	p.running = true
	r.work.Go(func() {
		ctx, cancel := context.WithTimeout(r.ctx, probeTimeout)
		defer cancel()
		var failure *Failure
		if err := task.Try(func() { failure = r.Endpoint.Probe(ctx, c) }); err != nil {
			failure = &Failure{Reason: err.Error()}
		}
		b.update(func() { b.recordProbe(started, failure) })
	})
}

func (b *breaker) recordProbe(started time.Time, failure *Failure) {
	p := &b.probe
	p.running = false
	p.started = started
	p.finished = time.Now()
	p.isUnavailable = failure != nil && failure.Unavailable
	if p.isUnavailable {
		p.lastUnavailable = p.finished
	}
	p.next = time.Now().Add(minProbeInterval)
	switch {
	case failure == nil:
		p.result, p.usual = probePassed, probePassed
		p.hasEverPassed = true
	case failure.Inconclusive:
		p.result = probeInconclusive
	default:
		p.result = probeFailed
	}
	if failure == nil || (!b.isOpen() && (p.result == p.usual || b.lastAnswer.After(started))) {
		p.result, p.failures = probePassed, 0
		return
	}
	p.failures++
	if p.failures == 1 {
		p.since = started
		b.refresher.Logger.Warn("a token endpoint failed a probe; refreshes are delayed", "endpoint", b.url, "reason", failure.Reason)
	}
	longest := maxProbeInterval
	if failure.Limited {
		longest = probeSpacing
	}
	p.next = time.Now().Add(max(retry.Delay(2*minProbeInterval, longest, p.failures), min(failure.RetryAfter, probeSpacing)))
}
