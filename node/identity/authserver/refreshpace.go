package authserver

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// refreshInterval is the pace to which a loop is slowed, and also the longest delay. It leaves room within five seconds, the default
	// timeout of Python's httpx.
	refreshInterval = 2 * time.Second
	// freeRounds is how many rounds can follow each other without a delay.
	freeRounds = 30
	// maxRoundRequests is how many requests with the same token count as one round, because each parallel call of a client may refresh.
	// Any further request counts as a round of its own: its client loops without ever storing the new token.
	maxRoundRequests = 256
	// maxWaiting is how many refreshes are delayed at a time. A forwarded one occupies one of the 1,000 streams between two nodes, which
	// other requests need too.
	maxWaiting = 500
	// maxPaces bounds the pacer's memory. A client in a loop is always among the most recent.
	maxPaces = 16 << 10
)

// paceRefresh delays a client that refreshes in a loop, because each refresh is an entry in the Raft log. A refusal would sign the user
// out. It must be called before the token is spent, so that a client which gives up waiting loses nothing.
func (s *Server) paceRefresh(ctx context.Context, a *raftfsm.Authorization, tokenHash []byte) error {
	if !isCurrentToken(a, tokenHash) {
		return nil
	}
	delay, isNewLoop := s.refreshes.reserve(a.ID, tokenHash, s.now())
	if delay == 0 {
		return nil
	}
	if isNewLoop {
		s.log.Warn("slowing down a client that refreshes its token in a loop",
			"authorization", a.ID, "client", shortClientID(a.Client), "name", a.ClientName, "user", a.User)
	}
	defer s.refreshes.waiting.Add(-1)
	if s.refreshes.waiting.Add(1) > maxWaiting {
		return nil
	}
	s.metrics.delayed.Inc()
	if err := s.sleep(ctx, delay); err != nil {
		return fmt.Errorf("delay the refresh of authorization %s: %w", a.ID, err)
	}
	return nil
}

// isCurrentToken reports whether a refresh token is unspent, or the most recently spent one. Only those can sustain a loop. Delaying an
// older token could push it past its grace period, which would revoke the authorization. Counting an unknown token would let anyone who
// has read the authorization's id in a log slow its client down.
func isCurrentToken(a *raftfsm.Authorization, hash []byte) bool {
	i := slices.IndexFunc(a.RefreshTokens, func(t raftfsm.RefreshToken) bool { return bytes.Equal(t.Hash, hash) })
	if i < 0 {
		return false
	}
	spent := a.RefreshTokens[i].SpentTime
	return spent == 0 || !slices.ContainsFunc(a.RefreshTokens, func(t raftfsm.RefreshToken) bool { return t.SpentTime > spent })
}

// refreshPacer keeps a leaky bucket for each authorization. The buckets are not replicated, so a new leader begins with empty ones.
type refreshPacer struct {
	waiting atomic.Int32

	mu    sync.Mutex // protects the values of paces
	paces lru.Cache[string, *pace]
}

type pace struct {
	drained    time.Time // when the bucket will be empty; each round adds refreshInterval
	wasDelayed bool      // since the bucket was last empty

	// The latest round. All of its requests wait until release, or a loop could go on through the one that did not wait.
	tokenHash []byte
	requests  int
	release   time.Time
}

func newRefreshPacer() *refreshPacer {
	const idle = (freeRounds + 1) * refreshInterval // even a full bucket is empty by then
	return &refreshPacer{paces: lru.New[string, *pace](lru.Limits{Entries: maxPaces, Idle: idle})}
}

// reserve counts a refresh, and returns for how long it must wait.
func (r *refreshPacer) reserve(authorization string, tokenHash []byte, now time.Time) (delay time.Duration, isNewLoop bool) {
	const capacity = freeRounds * refreshInterval
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.paces.GetOrPut(authorization, func() *pace { return new(pace) })
	if !bytes.Equal(p.tokenHash, tokenHash) {
		p.tokenHash = tokenHash
		p.requests = 0
	}
	p.requests++
	if p.requests == 1 || p.requests > maxRoundRequests {
		level := max(p.drained.Sub(now), 0)
		if level == 0 {
			p.wasDelayed = false
		}
		// A full bucket overflows instead of building a queue, which keeps the delay short however many requests are waiting.
		p.drained = now.Add(min(level, capacity) + refreshInterval)
		p.release = p.drained.Add(-capacity)
	}
	delay = max(p.release.Sub(now), 0)
	isNewLoop = delay > 0 && !p.wasDelayed
	if isNewLoop {
		p.wasDelayed = true
	}
	return delay, isNewLoop
}
