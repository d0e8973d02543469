package upstream

import (
	"fmt"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// breakerThreshold is the number of consecutive connection failures after which requests to an upstream fail at once, without being
	// tried.
	breakerThreshold   = 5
	minPause, maxPause = time.Second, time.Minute
	// After a pause, one trial request tests the upstream. trialTimeout is how long other requests keep being refused while that request
	// runs, since its tool may be slow.
	trialTimeout = 5 * time.Second
)

// breaker is a circuit breaker: it fails requests at once while an upstream refuses connections. Otherwise each request would wait for the
// same failure, and all would arrive together when the upstream returns. Only failures to connect count, because a timeout or a 504 may be
// due to a single tool.
type breaker struct {
	mu       sync.Mutex // protects the circuits' fields
	circuits lru.Cache[pipeline.UpstreamVersion, *circuit]
}

type circuit struct {
	failures              int
	lastError             error
	since                 time.Time // the time of the first of the consecutive failures
	pauseUntil, trialEnds time.Time
}

// openCircuitError is the breaker's refusal of a request.
type openCircuitError struct{ error }

func (e openCircuitError) Unwrap() error { return e.error }

func (e openCircuitError) About(name string) string { return pipeline.About(name, e.error) }

// IsOutage implements availability.Outage. A pause can outlast the outage, and a refusal after a probe has passed must not be taken for a
// failure that probes cannot see.
func (openCircuitError) IsOutage() bool { return true }

func newBreaker() *breaker {
	return &breaker{circuits: lru.New[pipeline.UpstreamVersion, *circuit](lru.Limits{Entries: maxUpstreams, Idle: time.Hour})}
}

// CheckReachable returns the error that a request to the upstream would get at once, because recent requests could not connect.
func (c *Client) CheckReachable(u *raftfsm.Upstream) error {
	return c.breaker.check(pipeline.VersionOf(u), time.Now(), false)
}

// allow returns an error if requests to the upstream are being refused after repeated failures. After each pause it lets one trial request
// through.
func (b *breaker) allow(key pipeline.UpstreamVersion, now time.Time) error {
	return b.check(key, now, true)
}

func (b *breaker) check(key pipeline.UpstreamVersion, now time.Time, willSend bool) error {
	c, ok := b.circuits.Get(key)
	if !ok {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case c.failures < breakerThreshold:
	case now.Before(c.pauseUntil) || now.Before(c.trialEnds):
		predicate := fmt.Sprintf(
			"has been unreachable for %s (%v); the gateway tries again within %s",
			now.Sub(c.since).Round(time.Second), c.lastError, max(c.pauseUntil.Sub(now).Round(time.Second), time.Second),
		)
		return openCircuitError{pipeline.NewFault(predicate, c.lastError)}
	case willSend:
		c.trialEnds = now.Add(trialTimeout)
	}
	return nil
}

// record notes the outcome of a request that allow let through. A success resets the failure count, a failure to connect increases it, and
// other errors leave it unchanged.
func (b *breaker) record(key pipeline.UpstreamVersion, err error, failedToConnect bool, now time.Time) {
	if err == nil {
		b.circuits.Delete(key)
		return
	}
	c := b.circuits.GetOrPut(key, func() *circuit { return &circuit{} })
	b.mu.Lock()
	defer b.mu.Unlock()
	c.trialEnds = time.Time{}
	if !failedToConnect {
		return
	}
	if c.failures == 0 {
		c.since = now
	}
	c.failures, c.lastError = c.failures+1, pipeline.WithoutAddress(err)
	if c.failures >= breakerThreshold {
		c.pauseUntil = now.Add(retry.Delay(minPause, maxPause, c.failures-breakerThreshold+1))
	}
}
