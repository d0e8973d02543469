package assertion

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/keys/signing"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// renewBefore is the validity that an assertion has left when it is sent, as long as a voter can be reached. Otherwise the assertion is
	// used until only minRemaining is left.
	renewBefore, minRemaining = 2 * time.Minute, 10 * time.Second
	// activeFor is how long after its last request a caller's assertion is renewed in the background.
	activeFor     = lifetime
	renewInterval = 10 * time.Second
	askTimeout    = 10 * time.Second
	maxRenewals   = 32 // concurrent
	maxCached     = 100_000
)

// Token is an assertion. It never changes.
type Token struct {
	JWT crypto.Secret
	// Previous is the assertion that this one has replaced, if any. It is still valid for a while, and the upstream may remember it.
	Previous crypto.Secret
	// Key is the same for the successive assertions of one caller and recipient.
	Key string

	expires    time.Time
	signingKey string
}

// Cache holds the assertions of the callers that this node serves, in memory.
type Cache struct {
	state   keyrings.Source
	ask     func(context.Context, Request) (Response, error)
	entries lru.Cache[cacheKey, *entry]
}

// cacheKey holds whatever determines the claims, and not the caller's token: a client that refreshes its token keeps its assertion.
type cacheKey struct {
	issuer, upstream, agent, user, audience string
	agentCreated                            int64
	details                                 [sha256.Size]byte // digest of the workload, or of the delegation chain and the optional claims
}

type entry struct {
	audience string
	asking   chan struct{} // a lock, held during a request to a voter

	mu          sync.Mutex // protects the following
	token       *Token
	call        identity.ForwardedCall // the latest one, unless its token has expired and that of an earlier one has not
	callExpires time.Time              // of the token in call, or zero
	used        time.Time              // zero once a voter has refused, so that the assertion is not renewed any more
	failure     error                  // of the last request to a voter
	asked       time.Time              // when that request ended
}

// NewCache returns an empty cache. ask sends a Request to a voter.
func NewCache(state keyrings.Source, ask func(context.Context, Request) (Response, error)) *Cache {
	return &Cache{state, ask, lru.New[cacheKey, *entry](lru.Limits{Entries: maxCached})}
}

// Get returns an assertion about the caller for a recipient. The call must have been authorized on this node, because a cached assertion is
// returned unchecked.
func (c *Cache) Get(ctx context.Context, to Recipient, caller identity.Caller, call identity.ForwardedCall) (*Token, error) {
	view := c.state.Read()
	if view.AssertionIssuer() == "" {
		return nil, ErrNoIssuer
	}
	e := c.entryFor(view, to, caller, call)
	now := time.Now()
	var token *Token
	var wasActive bool
	task.Locked(&e.mu, func() {
		if e.token != nil && signing.Assertions.Find(view, e.token.signingKey) == nil { // the key was withdrawn, or is not replicated yet
			e.token = &Token{JWT: e.token.JWT} // it counts as expired, but becomes the next token's Previous
		}
		token, wasActive = e.token, now.Sub(e.used) < activeFor
		e.used = now
		if !hasExpired(caller.Expires, now) || hasExpired(e.callExpires, now) {
			e.call, e.callExpires = call, caller.Expires
		}
	})
	if token.lasts(renewBefore) || (wasActive && token.lasts(minRemaining)) { // Run is trying to renew it
		return token, nil
	}
	token, err := c.renew(ctx, e)
	if token.lasts(minRemaining) {
		return token, nil
	}
	return nil, err
}

func (c *Cache) entryFor(view raftfsm.View, to Recipient, caller identity.Caller, call identity.ForwardedCall) *entry {
	if call.Admin { // the assertion names no person, even if the request has the administrator's own account
		caller.User = nil
	}
	key := cacheKey{
		issuer: view.AssertionIssuer(), upstream: call.Upstream, agent: caller.Agent.Name, user: caller.UserID(), audience: to.Audience,
		agentCreated: creationOf(caller.Agent), details: detailsOf(caller, to.Claims),
	}
	if e, ok := c.entries.Get(key); ok {
		return e
	}
	e := &entry{audience: to.Audience, asking: make(chan struct{}, 1), call: call, callExpires: caller.Expires, used: time.Now()}
	return c.entries.GetOrPut(key, func() *entry { return e })
}

func hasExpired(expires, now time.Time) bool { return !expires.IsZero() && !now.Before(expires) }

func detailsOf(caller identity.Caller, wanted raftfsm.Assertion) (digest [sha256.Size]byte) {
	if caller.Workload != nil {
		copy(digest[:], caller.Workload.SubjectKey())
		return digest
	}
	if len(caller.Act) == 0 && !wanted.Email && !wanted.Groups {
		return digest
	}
	c := claimsOf(caller, wanted)
	return sha256.Sum256(fmt.Appendf(nil, "%q%q%q%t", caller.Act, c.Email, c.Groups, c.Groups == nil))
}

// lasts reports whether the assertion is valid for longer than d. t may be nil.
func (t *Token) lasts(d time.Duration) bool { return t != nil && time.Until(t.expires) > d }

// renew asks a voter, unless a concurrent request has just done so. On failure it returns the old assertion, if any, beside the error.
func (c *Cache) renew(ctx context.Context, e *entry) (*Token, error) {
	began := time.Now()
	select {
	case e.asking <- struct{}{}:
		defer func() { <-e.asking }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	e.mu.Lock()
	old := e.token
	call := e.call
	failure := e.failure
	asked := e.asked
	e.mu.Unlock()
	switch {
	case old.lasts(renewBefore + 2*renewInterval):
		return old, nil
	case failure != nil && asked.After(began):
		return old, failure
	}
	asking, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	// Count the lifetime from before the request, on the wall clock, which unlike the monotonic clock runs during a suspend.
	expires := time.Now().Round(0).Add(lifetime - time.Second)
	resp, err := c.ask(asking, Request{Call: call, Audience: e.audience, Index: c.state.Read().Index()})
	if err != nil && ctx.Err() != nil {
		return old, context.Cause(ctx)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.failure, e.asked = err, time.Now()
	if err != nil {
		if errors.Is(err, cluster.ErrRefused) {
			e.used = time.Time{}
		}
		return old, err
	}
	e.setToken(resp, expires)
	return e.token, nil
}

// setToken replaces the entry's assertion. The caller holds e.mu.
func (e *entry) setToken(resp Response, expires time.Time) {
	old := e.token
	e.token = &Token{JWT: crypto.SecretString(resp.JWT), Key: fmt.Sprintf("%p", e), expires: expires}
	if signed, err := jose.ParseSignedCompact(resp.JWT, []jose.SignatureAlgorithm{jose.ES256}); err == nil {
		e.token.signingKey = signed.Signatures[0].Protected.KeyID
	}
	if old != nil {
		e.token.Previous = old.JWT
	}
}

// Run renews the assertions of active callers ahead of their expiry, and drops expired ones, until ctx ends.
func (c *Cache) Run(ctx context.Context) {
	health.ReportJob(ctx, nil)
	for range retry.Ticks(ctx, renewInterval) {
		var due []*entry
		c.entries.DeleteFunc(func(_ cacheKey, e *entry) bool {
			e.mu.Lock()
			defer e.mu.Unlock()
			isActive := time.Since(e.used) < activeFor
			if isActive && e.token != nil && !e.token.lasts(renewBefore+2*renewInterval) {
				due = append(due, e)
			}
			return !isActive && !e.token.lasts(0)
		})
		var renewals task.ErrGroup
		renewals.SetLimit(maxRenewals)
		for _, e := range due {
			renewals.Go(func() error {
				_, _ = c.renew(ctx, e) // the next tick tries again, and the caller gets the error once the assertion has expired
				return nil
			})
		}
		_ = renewals.Wait()
	}
}
