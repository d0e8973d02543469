package presented

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/memlimit"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	entryOverhead = 640 // the estimated bytes of an entry and its key, without the sealed token or the failure
	// askTimeout allows for the two token requests of an identity assertion (ID-JAG).
	askTimeout = 45 * time.Second
	// maxMargin is how long before its expiry a token is replaced, so that it does not expire on its way. A short-lived token gets a tenth
	// of its lifetime.
	maxMargin = 30 * time.Second
	// The delay after a failed exchange doubles from minBackoff to maxBackoff.
	minBackoff, maxBackoff = time.Second, 30 * time.Second
	// minReplacementAge keeps an upstream that refuses every token from causing an exchange for each call.
	minReplacementAge = 10 * time.Second
)

// ErrNoAnswer means that no voter could be reached, or that the voter has not accepted the call.
var ErrNoAnswer = errors.New("no voter has exchanged the user's token")

// Cache holds the upstreams' tokens for the bearer tokens that this node serves. They are sealed, and only in memory.
type Cache struct {
	state   keyrings.Source
	keys    credential.Keys
	manager *credential.Manager
	ask     func(context.Context, Request) (Response, error)
	now     func() time.Time
	entries lru.Cache[cacheKey, *entry]
	flights task.Flights[any]
}

type cacheKey struct {
	upstream      string
	configuration uint64
	agent         string
	bearer        [sha256.Size]byte
}

func keyOf(u *raftfsm.Upstream, caller identity.Caller) cacheKey {
	return cacheKey{u.Name, u.ConfigurationIndex(), caller.Agent.Name, caller.Presented.Bearer}
}

func (k cacheKey) binding() crypto.Binding {
	return crypto.Binding{Kind: "presented-token", ID: fmt.Sprintf("%s %x", k.upstream, k.bearer), Generation: k.configuration}
}

// entry is the result of one exchange. It never changes.
type entry struct {
	sealed   map[string][]byte
	failure  *Failure
	failures int // consecutive
	// renewAt is when the token is about to expire, or when the backoff of the failure ends.
	renewAt time.Time
	// keepUntil is set if the token replaces one that the upstream has refused. Another refusal before that time causes no exchange.
	keepUntil time.Time
}

// NewCache returns an empty cache. ask sends a Request to a voter.
func NewCache(state keyrings.Source, keys credential.Keys, m *credential.Manager,
	ask func(context.Context, Request) (Response, error),
) *Cache {
	return &Cache{
		state: state, keys: keys, manager: m, ask: ask, entries: lru.New[cacheKey, *entry](lru.Limits{BytesFunc: memlimit.PresentedTokens.Bytes}),
		now: func() time.Time { return time.Now().Round(0) }, // unlike the monotonic clock, the wall clock runs during a suspend
	}
}

// Credential returns the upstream's credential for a caller to whom Applies applies. The call must have been authorized on this node,
// because a cached token is returned without asking a voter. refused is the credential that the upstream has just refused, or nil. If the
// token has not been exchanged, the error is a *Failure, or wraps ErrNoAnswer.
func (c *Cache) Credential(
	ctx context.Context, u *raftfsm.Upstream, caller identity.Caller, call identity.ForwardedCall, refused *credential.Credential,
) (credential.Credential, error) {
	token, err := c.token(ctx, u, caller, call, func(token crypto.Secret) bool {
		if refused == nil {
			return false
		}
		cached, err := c.manager.CredentialWith(u, caller.UserID(), token)
		return err == nil && cached.Equal(*refused)
	})
	if err != nil {
		return credential.Credential{}, err
	}
	return c.manager.CredentialWith(u, caller.UserID(), token)
}

func (c *Cache) token(
	ctx context.Context, u *raftfsm.Upstream, caller identity.Caller, call identity.ForwardedCall, isRefused func(crypto.Secret) bool,
) (crypto.Secret, error) {
	if !c.now().Before(caller.Expires) {
		return crypto.Secret{}, identity.ErrExpired
	}
	if failure := checkRevoked(c.state.Read(), u, caller); failure != nil {
		return crypto.Secret{}, failure
	}
	key, wasRefused := keyOf(u, caller), false
	old, ok := c.entries.Get(key)
	if ok && c.now().Before(old.renewAt) {
		if old.failure != nil {
			return crypto.Secret{}, old.failure
		}
		token, err := c.keys.OpenHere(old.sealed, key.binding()) // fails once the region's key has been retired
		wasRefused = err == nil && isRefused(token) && !c.now().Before(old.keepUntil)
		if err == nil && !wasRefused {
			return token, nil
		}
	}
	// The exchange continues if the call that started it ends, because other calls may be waiting for it.
	flight := c.flights.DoChan(fmt.Sprint(key), func() (any, error) { return c.replace(key, old, call, caller.Expires, wasRefused) })
	select {
	case result := <-flight:
		if result.Err != nil {
			return crypto.Secret{}, result.Err
		}
		next := result.Val.(*entry)
		if next.failure != nil {
			return crypto.Secret{}, next.failure
		}
		return c.keys.OpenHere(next.sealed, key.binding())
	case <-ctx.Done():
		return crypto.Secret{}, context.Cause(ctx)
	}
}

// replace asks a voter for the successor of old, which may be nil, unless a concurrent call has just done so.
func (c *Cache) replace(key cacheKey, old *entry, call identity.ForwardedCall, bearerExpires time.Time, wasRefused bool) (*entry, error) {
	if current, ok := c.entries.Get(key); ok && current != old {
		return current, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	began := c.now()
	resp, err := c.ask(ctx, Request{Call: call, Configuration: key.configuration, Index: c.state.Read().Index()})
	if errors.Is(err, context.DeadlineExceeded) {
		resp.Failure = &Failure{Kind: Unavailable, Message: "the exchange of the user's token has timed out"}
	} else if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoAnswer, err)
	}
	next, size := &entry{sealed: resp.Sealed, failure: resp.Failure}, entryOverhead
	if resp.Failure == nil {
		next.renewAt = began.Add(resp.Lifetime - min(resp.Lifetime/10, maxMargin))
	} else {
		next.failures = 1
		if old != nil {
			next.failures += old.failures
		}
		next.renewAt = c.now().Add(max(retry.Delay(minBackoff, maxBackoff, next.failures), resp.Failure.RetryAfter))
		size += len(resp.Failure.Message) + len(resp.Failure.Claims) + len(resp.Failure.Refusal)
	}
	if wasRefused {
		next.keepUntil = c.now().Add(minReplacementAge)
	}
	for _, sealed := range resp.Sealed {
		size += len(sealed)
	}
	if ttl := min(bearerExpires.Sub(c.now()), maxLifetime); ttl > 0 {
		c.entries.PutSized(key, next, size, ttl)
	}
	return next, nil
}
