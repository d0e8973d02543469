package permit

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

var errOtherAccount = errors.New("the session was opened with another credential than the present one")

// Lease records for whom, and with which credential, a session at an upstream was last used. It holds no secret. It yields the permits for
// what the gateway sends in that session between the caller's requests.
type Lease struct {
	authority *Authority
	req       *pipeline.Request
	use       access.CredentialUse
}

// Lease returns a lease for the permit's caller. It returns previous, which may be nil, if that describes the same token and credential.
func (p *Permit) Lease(previous *Lease) *Lease {
	use := p.Source()
	hasSameToken := previous != nil && previous.req.Caller.Token == p.req.Caller.Token &&
		previous.req.Caller.Expires.Equal(p.req.Caller.Expires) && previous.req.Caller.Presented == p.req.Caller.Presented
	if hasSameToken && previous.use.Mark.Generation == use.Mark.Generation {
		return previous
	}
	return &Lease{p.authority, p.req.WithoutMessage(), use}
}

// Request returns a request of the lease's caller, without its message. The caller must not modify it.
func (l *Lease) Request() *pipeline.Request { return l.req }

// HasEnded reports whether the session is of no more use, because its caller, credential or upstream is gone. The expiry of the caller's
// token does not count, since the client continues its session with the next token.
func (l *Lease) HasEnded() bool {
	view := l.authority.cfg.State.Read()
	if l.use.IsRevoked(view) || access.HasMoved(view, l.req.Upstream) {
		return true
	}
	if l.req.Admin {
		return false
	}
	err := l.authority.cfg.Policies.recheck(l.req)
	return errors.Is(err, identity.ErrRevoked) || errors.Is(err, access.ErrNotPermitted) || l.isUserRevoked(view) ||
		view.Revoked(raftfsm.RevokeAgent, l.req.Caller.Agent.Name, l.use.Since)
}

// IsReplacedBy reports whether the changes may concern the lease, and its account or key has been replaced.
func (l *Lease) IsReplacedBy(changes access.Changes) bool {
	return l.mayBeConcernedBy(changes) && l.use.IsReplaced(l.authority.cfg.State.Read(), l.req.Upstream)
}

func (l *Lease) mayBeConcernedBy(changes access.Changes) bool {
	return changes.MayConcern(&Holder{l.authority.cfg.Policies, l.req}, l.use)
}

// HasEndedBy is HasEnded for a lease that the changes may concern, and false for all others.
func (l *Lease) HasEndedBy(changes access.Changes) bool {
	return l.mayBeConcernedBy(changes) && l.HasEnded()
}

func (l *Lease) isUserRevoked(view raftfsm.View) bool {
	return l.req.Caller.User != nil && view.Revoked(raftfsm.RevokeUser, l.req.Caller.User.ID, l.use.Since)
}

// Permit returns a permit for a message in the session, which is authorized and audited under the given method. serves may be nil.
func (l *Lease) Permit(ctx context.Context, method string, serves access.ToolCalls) (*Owned, error) {
	req, err := l.authority.cfg.Policies.refreshGuarded(l.req)
	if err != nil {
		return nil, err
	}
	req.HTTPMethod = method
	o, err := l.issue(ctx, req, &Holder{l.authority.cfg.Policies, req}, l.authority.backgroundTerms(req, l.use, serves))
	if err != nil {
		return nil, err
	}
	return o.begin("")
}

// PermitDelete returns a permit for the session's DELETE and nothing else. It is the only permit that a revoked caller's session gets. It
// is still refused if the credential is revoked, under an emergency stop, and on a stale node.
func (l *Lease) PermitDelete(ctx context.Context) (*Owned, error) {
	req := *l.req
	req.HTTPMethod = http.MethodDelete
	req.Began = time.Now()
	terms := l.authority.backgroundTerms(&req, l.use, nil)
	terms.Permitted = nil
	// A new shared key may end the old key's sessions. A person's new account is not shown in a session of their old one.
	if !req.Upstream.Source().IsFromPerson() {
		terms.Credentials.Mark = raftfsm.AccountMark{}
	}
	o, err := l.issue(ctx, &req, closer{l}, terms)
	if err != nil {
		return nil, err
	}
	o.onlyDelete = true
	return o.begin("")
}

// closer is the access.Holder of a session's DELETE.
type closer struct{ *Lease }

// CheckAccess implements access.Holder. A revoked user's own account counts as a revoked credential.
func (c closer) CheckAccess(time.Duration) (validUntil time.Time, err error) {
	if c.req.Upstream.PerUser() && c.isUserRevoked(c.authority.cfg.State.Read()) {
		err = access.ErrCredentialRevoked
	}
	return validUntil, err
}

// issue finds the present credential, since the one that was last used may have expired. The guard is checked first, so that no token is
// refreshed for a request that would not be sent.
func (l *Lease) issue(ctx context.Context, req *pipeline.Request, holder access.Holder, terms access.Terms) (*Owned, error) {
	cfg := &l.authority.cfg
	o := &Owned{}
	o.authority = l.authority
	o.req = req
	o.use = l.use
	o.progress = &o.own
	o.guard = cfg.Monitor.Guard(ctx, holder, terms)
	_, err := o.guard.Check()
	if u, exists := cfg.State.Read().Upstream(req.Upstream.Name); err == nil && exists {
		o.credential, err = l.authority.localCredential(o.Context(), req, u)
	}
	if err == nil && o.credential.ID != l.use.Grant {
		err = errOtherAccount
	}
	if err == nil { // the account may have been replaced just before the credential was read
		_, err = o.guard.Check()
	}
	if err != nil {
		o.guard.Close()
		return nil, err
	}
	return o, nil
}
