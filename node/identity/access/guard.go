// Package access ends open work when the right to it ends.
//
// Every call, stream and background job has a Guard, and Guard.evaluate lists everything that ends one. The gateway asks the guard in two
// places: permit.Attempt.Authorize before the first byte goes to an upstream, and pipeline.Response.write before each write to a client.
// Work that is idle is ended by the Monitor, which cancels the guard's context.
package access

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Reasons for which a guard ends work, besides the errors of its Holder and of Freshness.
var (
	ErrStopped           = errors.New("access was revoked by an emergency stop")
	ErrCredentialRevoked = errors.New("the credential for the server was revoked")
	ErrAccountReplaced   = errors.New("the account or key for the server was replaced")
	ErrSessionReplaced   = errors.New("the server no longer accepts the session of this stream")
	ErrNotPermitted      = errors.New("access was revoked: no policy permits this stream any more")
	ErrUpstreamChanged   = errors.New("the server was deleted or its configuration has changed")
	ErrSessionDeleted    = errors.New("the client has ended the session")
	ErrDraining          = errors.New("this node is about to stop")
	ErrNodeStopped       = errors.New("this node stopped before the call had finished")
	ErrExpired           = errors.New("the token has expired, and the server has no onStale allowance that would extend it")
	ErrStayedStale       = errors.New("this node could not prove that its state is fresh, so it withholds the response")
)

// ExpiryGrace is how long a tool call that has been sent may outlive its caller's token. Ending the call would not undo its effects, and
// would only lose its result.
const ExpiryGrace = time.Hour

const (
	// freshnessGrace is the age up to which a call is answered without a second freshness check. A fresh node takes as long to end it.
	freshnessGrace = time.Second
	// maxHold is how long a response waits for a stale node to become fresh. The call cannot be repeated elsewhere: its tool may have run.
	maxHold = time.Minute
	// holdPoll is how often a held response checks freshness.
	holdPoll = 20 * time.Millisecond
)

// Holder is the caller or administrator on whose behalf work runs.
type Holder interface {
	// CheckAccess returns an error if the holder's access has been revoked, or has been expired for grace. Otherwise it returns the time of
	// the expiry, or the zero time. That time lies further back than grace only if Partition.IsCutOffSince.
	CheckAccess(grace time.Duration) (validUntil time.Time, err error)
}

// ToolCalls are the tool calls that a piece of work serves.
type ToolCalls interface {
	// MayBeRunning reports whether one of the calls has been sent to its upstream.
	MayBeRunning() bool
}

// Kind decides which changes end a piece of work. Revocations end every kind.
type Kind int

const (
	// Call finishes despite changes of policies and upstreams. On a stale node its response is held back.
	Call Kind = iota
	// Background is open-ended work that the gateway started. It also ends when it is no longer permitted, or its upstream or
	// account changes.
	Background
	// Stream lasts as long as its client likes. It also ends on a stale or draining node, because the client can reopen it elsewhere.
	Stream
)

// Terms lists what a piece of work depends on besides its Holder.
type Terms struct {
	Kind Kind
	// Upstream is subject to emergency stops, and decides the allowance. An upstream without a name stands for all of them. It may be nil.
	Upstream    *raftfsm.Upstream
	Credentials CredentialUse
	// Forwarded is set if another node serves the call and proves its own freshness.
	Forwarded bool
	// Session is the key by which Monitor.EndSession finds the work. It may be empty.
	Session string
	// Serves gives the work ExpiryGrace, and lets it outlast a replaced account, while a tool call may be running. It may be nil.
	Serves ToolCalls
	// OnReplaced, if set, is called in place of ending the work when its account has been replaced. The work must then end itself.
	// It may be called repeatedly, and must not block.
	OnReplaced func()
	// Permitted evaluates the policies again. It is not called for a Call, and may be nil.
	// It is called again at recheckAt, unless that is zero.
	Permitted func() (recheckAt time.Time, err error)
}

func (t *Terms) servesRunningCall() bool { return t.Serves != nil && t.Serves.MayBeRunning() }

func (t *Terms) expiryGrace() time.Duration {
	if t.servesRunningCall() {
		return ExpiryGrace
	}
	return 0
}

// CredentialUse identifies the credentials that were read for a request.
type CredentialUse struct {
	// Grant is the id of the credential that the upstream's grant yields, and URL the id of the secrets in its URL. Either may be empty.
	Grant, URL string
	// Headers and TLS are the ids of the upstream's fixed headers and client key, if it has them.
	Headers, TLS string
	// Since is the first log index at which a revocation affects this use. Earlier ones revoked a predecessor with the same id.
	Since uint64
	// Mark says when the credentials were read for User, who may be empty. It is zero for work that may outlast their replacement.
	Mark raftfsm.AccountMark
	User string
}

// IsReplaced reports whether the upstream would now get another account or key.
func (u CredentialUse) IsReplaced(view raftfsm.View, upstream *raftfsm.Upstream) bool {
	if u.Mark.Index == 0 {
		return false
	}
	current, exists := view.Upstream(upstream.Name)
	return !exists || view.AccountAfter(u.Mark, current, u.User) != raftfsm.AccountKept
}

// IsRevoked reports whether one of the credentials has been revoked since it was read.
func (u CredentialUse) IsRevoked(view raftfsm.View) bool {
	since := u.Since
	if view.Index() < since {
		since = raftfsm.Now // nothing has been applied since, so only pending revocations need a lookup
	}
	isRevoked := func(id string) bool { return id != "" && view.Revoked(raftfsm.RevokeCredential, id, since) }
	return isRevoked(u.Grant) || isRevoked(u.URL) || isRevoked(u.Headers) || isRevoked(u.TLS)
}

// Guard watches one piece of work, from authentication to its last byte. It is safe for concurrent use.
type Guard struct {
	monitor *Monitor
	holder  Holder
	began   time.Time
	ctx     context.Context
	cancel  context.CancelCauseFunc

	usedAllowance atomic.Bool

	mu    sync.Mutex // protects the following
	terms Terms
	ended error
	// The last evaluation holds while the state is at version, and until isDueLocked.
	evaluated  bool
	version    raftfsm.Version
	validUntil time.Time
	recheckAt  time.Time
}

// Context is cancelled when the guard ends the work, with the reason as its cause.
func (g *Guard) Context() context.Context { return g.ctx }

// Fork returns a guard for work that outlives g. Its context has the same values, but does not end with g or with g's parent.
func (g *Guard) Fork(holder Holder, terms Terms) *Guard {
	return g.monitor.Guard(context.WithoutCancel(g.ctx), holder, terms)
}

// CheckOther is Check for other work, which ends at once and so needs no guard of its own. It does not affect g.
func (g *Guard) CheckOther(holder Holder, terms Terms) error {
	other := Guard{monitor: g.monitor, holder: holder, terms: terms}
	if _, err := other.checkFreshness(); err != nil {
		return err
	}
	return other.evaluate(g.monitor.state.Read())
}

// Terms returns the guard's current terms.
func (g *Guard) Terms() Terms {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.terms
}

// SetTerms replaces the terms when more is known about the work.
func (g *Guard) SetTerms(terms Terms) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.terms = terms
	g.evaluated = false
}

// Check returns an error unless the state is fresh and the work is still permitted. It also returns the proven age of the state.
func (g *Guard) Check() (staleness time.Duration, err error) {
	// Freshness comes first, so that the state which is evaluated is at least as new as the proof.
	if staleness, err = g.checkFreshness(); err != nil {
		return staleness, err
	}
	return staleness, g.checkAccess(false)
}

// HasUsedAllowance reports whether a check so far has succeeded only because of an allowance.
func (g *Guard) HasUsedAllowance() bool { return g.usedAllowance.Load() }

// Wait is Check for output to a client. If the node is stale, it holds the response to a call until the node is fresh again.
func (g *Guard) Wait() error {
	if g.Terms().Kind == Stream {
		_, err := g.Check()
		return err
	}
	if time.Since(g.began) >= freshnessGrace {
		if err := g.holdWhileStale(); err != nil {
			return err
		}
	}
	return g.checkAccess(false)
}

// Err returns the reason for which the work has lost access, or nil. A revocation ends several guards one after another, so the parent
// context may end first. Err then evaluates the guard itself, so that the revocation is still reported as the reason.
func (g *Guard) Err() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ended == nil && g.ctx.Err() != nil {
		return g.evaluate(g.monitor.state.Read())
	}
	return g.ended
}

// Close must be called when the work has finished.
func (g *Guard) Close() {
	g.monitor.remove(g)
	g.cancel(nil)
}

// End ends the work for a reason that the guard cannot see by itself.
func (g *Guard) End(reason error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.endLocked(reason)
}

func (g *Guard) endLocked(reason error) {
	if g.ended == nil && g.ctx.Err() == nil {
		g.ended = reason
		g.cancel(reason)
	}
}

func (g *Guard) checkFreshness() (time.Duration, error) {
	terms := g.Terms()
	if terms.Forwarded {
		return 0, nil
	}
	age, err := g.monitor.freshness.Within(0)
	if err == nil {
		return age, nil
	}
	if age, err = g.monitor.freshness.Within(currentAllowance(g.monitor.state.Read(), terms.Upstream)); err == nil {
		g.usedAllowance.Store(true)
	}
	return age, err
}

func (g *Guard) holdWhileStale() error {
	for since := time.Now(); ; {
		if _, err := g.checkFreshness(); err == nil {
			return nil
		}
		if time.Since(since) >= maxHold || g.monitor.isDraining() {
			g.End(ErrStayedStale)
		}
		if err := retry.Sleep(g.ctx, holdPoll); err != nil {
			return err
		}
	}
}

// checkAccess ends the work if evaluate fails. Unless forced, it reuses the last evaluation while the state is unchanged.
func (g *Guard) checkAccess(force bool) error {
	view := g.monitor.state.Read()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ctx.Err() == nil && (force || g.needsEvaluationLocked(view)) {
		g.evaluated = true
		g.version = view.Version()
		if err := task.Run(func() error { return g.evaluate(view) }); err != nil { // a panic must not count as a passed check
			g.endLocked(err)
		}
	}
	if g.ctx.Err() != nil {
		return context.Cause(g.ctx)
	}
	return nil
}

func (g *Guard) needsEvaluationLocked(view raftfsm.View) bool {
	return !g.evaluated || g.version != view.Version() || g.isDueLocked()
}

// isDueLocked reports whether a rule has ended, or the holder has expired and no grace is left. A call that its upstream refuses unread
// loses its grace again.
func (g *Guard) isDueLocked() bool {
	if !g.recheckAt.IsZero() && !time.Now().Before(g.recheckAt) {
		return true
	}
	if g.validUntil.IsZero() {
		return false
	}
	expiredFor := time.Since(g.validUntil)
	return expiredFor >= 0 && expiredFor >= g.terms.expiryGrace()
}

// evaluate is the one list of everything that ends open work, apart from staleness.
func (g *Guard) evaluate(view raftfsm.View) (err error) {
	now := time.Now()
	grace := g.terms.expiryGrace()
	g.validUntil, err = g.holder.CheckAccess(grace)
	if err != nil {
		return err
	}
	terms := &g.terms
	if terms.Upstream != nil {
		if !g.validUntil.IsZero() && now.Sub(g.validUntil) >= grace {
			if currentAllowance(view, terms.Upstream) == 0 {
				return ErrExpired
			}
			g.usedAllowance.Store(true)
		}
		if _, stopped := view.Stopped(terms.Upstream.Name); stopped {
			return ErrStopped
		}
	}
	switch {
	case terms.Credentials.IsRevoked(view):
		return ErrCredentialRevoked
	case terms.Kind == Call:
		return nil
	case terms.Kind == Stream && g.monitor.isDraining():
		return ErrDraining
	case HasMoved(view, terms.Upstream):
		return ErrUpstreamChanged
	}
	if terms.Credentials.IsReplaced(view, terms.Upstream) && !terms.servesRunningCall() {
		if terms.OnReplaced == nil {
			return ErrAccountReplaced
		}
		terms.OnReplaced()
	}
	if terms.Permitted != nil {
		g.recheckAt, err = terms.Permitted()
	}
	return err
}

// HasMoved reports whether an upstream was deleted, or now has another URL or grant.
func HasMoved(view raftfsm.View, u *raftfsm.Upstream) bool {
	if u == nil || u.Name == "" {
		return false
	}
	now, ok := view.Upstream(u.Name)
	return !ok || now.CreateIndex != u.CreateIndex || !now.HasSameURL(u) || now.Grant != u.Grant
}
