// Package refresh renews credentials before they expire. It is built around refresh tokens that may be used only once.
//
// Only the leader begins an attempt, with a command that allows one node to send one refresh token once. That node marks the attempt on
// disk, sends the token, stores the response on disk, and delivers the outcome to whichever node leads by then. An outcome is never
// guessed: if it is unknown, the credential becomes uncertain.
//
// schedule.go decides which credentials to refresh, queue.go paces each client's attempts, and throttle.go those of all clients together.
// breaker.go holds them back while a token endpoint fails, judging by probe.go and census.go. attempt.go makes one attempt, delivery.go
// commits its outcome, and uncertain.go retries where the provider's reuse rule allows. times.go and keepalive.go decide when new tokens
// are due. shared.go keeps shared accounts out of outages. drain.go lets a node finish its attempts before it goes.
package refresh

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/credential/outbox"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Store is the replicated state. Apply works only on the leader, and returns when the command is durable and applied on this node.
type Store interface {
	Read() raftfsm.View
	Apply(context.Context, raftfsm.Command) (raftfsm.Result, error)
}

// Cluster connects a Refresher to the other nodes.
type Cluster interface {
	Leads() bool
	// CatchUp returns when this node's state contains every command committed before the call. Commands of earlier leaders that are missing
	// then will never commit. A command that the current leader is still writing may commit later.
	CatchUp(context.Context) error
	// WaitFresh returns once this node has confirmed that its copy of the state is up to date. No secret may leave the node before that.
	WaitFresh(context.Context) error
	// IsReachable reports whether a node is reachable.
	IsReachable(ctx context.Context, node string) bool
	// Complete has the current leader apply the command. After any error other than raftfsm.ErrConflict, ErrNotFound and ErrInvalid, the
	// command may or may not have been committed.
	Complete(context.Context, *raftfsm.CompleteRefresh) error
}

// Sealer encrypts and decrypts the tokens of a credential.
type Sealer interface {
	OpenRefreshToken(*raftfsm.Secret) (crypto.Secret, error)
	// Seal encrypts new tokens, bound to one generation (version) of a credential.
	Seal(c *raftfsm.Credential, generation uint64, access, refreshToken crypto.Secret) (raftfsm.Renewed, error)
	// SealAgain reseals tokens after the upstream's regions or the keys have changed.
	SealAgain(c *raftfsm.Credential, r raftfsm.Renewed) (raftfsm.Renewed, error)
	// Key returns the id of the key that Seal uses now. It is recorded with tokens saved on disk, so that the key is not retired while they
	// need it.
	Key() uint32
}

// Endpoint sends requests to the token endpoint of a credential.
type Endpoint interface {
	// Refresh sends a refresh token at most once: no layer may retry the request or follow a redirect.
	Refresh(ctx context.Context, c *raftfsm.Credential, refreshToken crypto.Secret) (Tokens, *Failure)
	// Probe checks that the token endpoint responds like a working authorization server, without sending a token. It returns nil if so.
	Probe(ctx context.Context, c *raftfsm.Credential) *Failure
	// Fetch obtains and commits the next token of a credential that uses the client credentials grant.
	Fetch(ctx context.Context, c *raftfsm.Credential)
	// InBackoff reports whether Fetch is backing off after a failure.
	InBackoff(c *raftfsm.Credential) bool
	// RateLimitKey identifies the authorization server and client of a credential. Credentials with the same key share a rate limit.
	RateLimitKey(c *raftfsm.Credential) string
	// Profile returns the provider's known behaviour, with the operator's settings applied.
	Profile(*raftfsm.Credential) provider.Profile
	// RevokeTokens revokes tokens that arrived for a credential that no longer exists (RFC 7009).
	RevokeTokens(ctx context.Context, c *raftfsm.Credential, r raftfsm.Renewed) error
}

// Tokens is a successful token response.
type Tokens struct {
	Access crypto.Secret
	// Refresh is empty if the response had none. The old refresh token then stays if the provider's profile says so.
	Refresh crypto.Secret
	Scope   string
	// Expires and RefreshExpires are when Access and the refresh token expire. Each is zero if the server did not say.
	Expires, RefreshExpires time.Time
}

// Failure describes a request that returned no tokens. The zero value means that the outcome is unknown.
type Failure struct {
	Verdict provider.Verdict
	// Expired is set if the identity provider has ended a sign-in, whatever Verdict is. The user may still have an account.
	Expired bool
	// RefusesUser is set with Expired if the identity provider no longer vouches for the user. IsDemand is set too if it only asks for
	// something that the user can give at a sign-in, or names no reason.
	RefusesUser, IsDemand bool
	// NotSent is set if no byte of the request left this node.
	NotSent bool
	// Answered is set for an OAuth error that is not temporary. It shows that the endpoint works, whatever it means for the token.
	Answered bool
	// Inconclusive is set if the response to a probe may come from a working server that cannot handle probes.
	Inconclusive bool
	// Unavailable is set for the statuses 502 to 504, with which a proxy says that the server behind it is down.
	Unavailable bool
	// Limited is set if the server asked for fewer requests. RetryAfter is the delay that it asked for.
	Limited    bool
	RetryAfter time.Duration
	// Reason is shown to operators and contains no secrets.
	Reason string
	// SharedReason classifies a failure that concerns the upstream's other accounts too. It is empty if this account or node is the cause.
	SharedReason raftfsm.FailureReason
	// Claims is the claims challenge that the server wants in the user's next authorization request, if any.
	Claims string
}

// isUnknown reports whether the server may have consumed the refresh token.
func (f *Failure) isUnknown() bool { return !f.NotSent && f.Verdict == provider.UnknownEffect }

// Step is a point in a token refresh at which fault tests can stop the node.
type Step string

// The steps of a token refresh, in order.
const (
	StepBegin    Step = "begin"    // before BeginRefresh is proposed
	StepBegun    Step = "begun"    // BeginRefresh is committed
	StepMarked   Step = "marked"   // the request is recorded on disk, but not yet sent
	StepAnswered Step = "answered" // the response has arrived
	StepKept     Step = "kept"     // the outcome is on disk
	StepDone     Step = "done"     // the outcome is committed
)

// Config holds the dependencies of a Refresher.
type Config struct {
	Node     string
	Store    Store
	Cluster  Cluster
	Sealer   Sealer
	Endpoint Endpoint
	Outbox   *outbox.Box
	// MustYield reports whether background refreshes should leave the processors to more urgent work. It may be nil.
	MustYield func() bool
	// At is an optional hook for fault tests that is called at each step of a token refresh.
	At     func(step Step, attempt string)
	Logger *slog.Logger
}

// Refresher renews credentials. Each process of a node has one.
type Refresher struct {
	Config
	process  string          // distinguishes this process from earlier ones of the node
	ctx      context.Context // the context of refreshes, which continue when the node loses leadership
	stop     context.CancelFunc
	work     task.Background
	census   census
	throttle throttle
	pauses   atomic.Int32 // no refresh begins while this is not zero

	mu       sync.Mutex          // protects the following, and the lists of the queues
	running  map[string]struct{} // ids of the refreshes that this process has in flight
	queued   map[string]struct{} // ids of credentials that wait in a queue or for their BeginRefresh to commit
	callers  map[string]int      // number of goroutines in Renew, by the id of their credential
	queues   map[queueKey]*queue
	limiters map[string]*limiter // by Endpoint.RateLimitKey
	breakers map[string]*breaker // by token URL
}

// New returns a Refresher. Every node must call Settle once, and the leader must call Run.
func New(c Config, process string) *Refresher {
	if c.At == nil {
		c.At = func(Step, string) {}
	}
	if c.MustYield == nil {
		c.MustYield = func() bool { return false }
	}
	ctx, stop := context.WithCancel(context.Background())
	return &Refresher{
		Config: c, process: process, ctx: ctx, stop: stop, running: map[string]struct{}{}, queued: map[string]struct{}{},
		callers: map[string]int{}, queues: map[queueKey]*queue{}, limiters: map[string]*limiter{}, breakers: map[string]*breaker{},
		throttle: throttle{mustYield: c.MustYield, limit: minSlots},
	}
}

// Close stops new refreshes. It waits for the responses to requests in flight, and leaves them in the on-disk journal for the next start.
func (r *Refresher) Close() {
	r.stop()
	r.work.Wait()
}

// track registers a refresh as running until the returned function is called, so that this process does not abandon it as overdue.
func (r *Refresher) track(attempt string) (untrack func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running[attempt] = struct{}{}
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.running, attempt)
	}
}

func (r *Refresher) isRunning(attempt string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, ok := r.running[attempt]
	return ok
}
