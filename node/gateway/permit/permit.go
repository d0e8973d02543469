package permit

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/assertion"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/conceal"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/node/policy/dailycap"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// Permit is the right to send requests to one upstream with one caller's credential. A Permit is issued only after the request has passed
// limits and policies and its audit record is written. It is safe for concurrent use.
type Permit struct {
	authority *Authority
	req       *pipeline.Request
	guard     *access.Guard
	record    audit.Record
	use       access.CredentialUse
	approvers []string // those who have approved the call
	// onlyDelete is set in a permit that outlives its caller's access, and so is good for nothing but ending a session.
	onlyDelete bool
	// progress points to the field own or, in a permit made by Detach, to the original permit's progress.
	progress *progress
	own      progress

	mu         sync.Mutex // protects credential
	credential credential.Credential
}

// progress records whether a request was sent and how old the node's state was at that moment, for the audit log and for error messages.
type progress struct {
	delivery        *pipeline.Delivery
	stalenessMillis atomic.Int64
	lastStatus      atomic.Int32
	refusal         atomic.Pointer[Refusal] // of the last request to the upstream, or nil
	approval        *heldApproval           // nil if the call needs none
	charge          *dailycap.Charge        // nil if no daily cap applies
}

// Permit finds the credential and writes the audit record. If the user must connect an account first, the error has a ConnectPrompt. The
// permit is valid until the request ends or its access is revoked.
//
// foreseeRefusal returns an error if the request would be refused anyway. It runs before any check or person is asked, and isReviewed says
// whether one may be. An approval is found here, but spent only by SpendApproval.
func (d *Authorized) Permit(ctx context.Context, foreseeRefusal func(isReviewed bool) error) (*Permit, error) {
	a := d.authority
	req := d.req
	p := &d.permit
	// A cacheable list is charged to the upstream only now that the cache has not served it.
	if catalog.IsCacheable(req) {
		if err := d.limitUpstream(); err != nil {
			return nil, err
		}
	}
	use := access.CredentialUse{Since: a.cfg.State.Read().Index() + 1}
	held, err := d.findCredential(ctx)
	if err != nil {
		return nil, err
	}
	if err := d.checkTasks(); err != nil {
		d.recordError(err)
		return nil, err
	}
	use.Grant = held.ID
	use.Mark = markOf(req.Upstream, held, use.Since-1)
	use.User = req.Caller.UserID()
	if req.Upstream.Query != "" {
		use.URL = raftfsm.CredentialID(req.Upstream.Name, raftfsm.SubjectURL)
	}
	use.Headers, use.TLS = credential.OriginCredentialIDs(req.Upstream)
	terms := d.out.Guard.Terms()
	terms.Credentials = use
	terms.Credentials.Mark = d.streamMark(use.Mark)
	d.out.Guard.SetTerms(terms)

	if err := d.refuseIfDenied(ctx, held.ID); err != nil {
		return nil, err
	}
	if err := foreseeRefusal(d.needsApproval() || d.hasArgumentChecks()); err != nil {
		d.recordError(err)
		return nil, err
	}
	if err := d.checkArguments(ctx); err != nil {
		return nil, err
	}
	if err := d.applyMasks(ctx, held.ID); err != nil {
		return nil, err
	}
	p.record = d.newRecord(auditrecord.Allowed)
	p.record.Credential = held.ID
	p.record.Generation = held.Generation
	p.own.approval, err = d.findApproval(ctx, held.ID, &p.record)
	if err != nil {
		return nil, err
	}
	if err := d.chargeDailyCaps(ctx); err != nil {
		return nil, err
	}
	if err := d.markCall(ctx); err != nil {
		return nil, err
	}
	d.beginRecording(&p.record)
	_, _ = d.out.Guard.Check() // only to learn whether the call relies on an allowance: Attempt.Authorize refuses it
	// The audit search attributes the time before the record to the gateway, and the rest to the upstream. So take the record's time only
	// after every wait for the leader.
	p.record.Time = time.Now()
	p.record.Stale = d.out.Guard.HasUsedAllowance()
	if err := a.cfg.Auditor.recordUse(ctx, p.record); err != nil {
		return nil, err
	}
	d.out.Outcome.RecordID = p.record.ID
	d.out.Outcome.IsUse = true
	req.AnnounceRecord(p.record.ID)
	p.approvers = d.approvers
	p.authority = a
	p.req = d.req
	p.guard = d.out.Guard
	p.use = use
	p.credential = held
	p.progress = &p.own
	p.own.delivery = &d.out.Delivery
	if p.own.approval != nil && req.Modern {
		d.out.RewriteReply = p.sealContinuation
	}
	return p, nil
}

// Request returns the request that the permit was issued for, in which checks may have masked data.
func (p *Permit) Request() *pipeline.Request { return p.req }

// Context returns a context that is cancelled when the permit is no longer valid. Its cause gives the reason.
func (p *Permit) Context() context.Context { return p.guard.Context() }

// Source identifies the credential for the list cache and for leases.
func (p *Permit) Source() access.CredentialUse {
	use := p.use
	use.Mark = p.Mark()
	return use
}

// Identity returns the request's identity, including the generation of the credential.
func (p *Permit) Identity() pipeline.Identity {
	id := p.req.Identity(p.req.Upstream)
	id.Generation = p.Attempt().credential.Generation
	if p.use.URL == "" {
		return id
	}
	// The URL has a secret query. When that is replaced, treat the upstream as a different server.
	if c, ok := p.authority.cfg.State.Read().Credential(p.use.URL); ok {
		id.Upstream.URL += "?" + strconv.FormatUint(c.Generation, 10)
	}
	return id
}

// Delivery returns the record of whether the client's own request has been sent. It is nil in a permit for background work.
func (p *Permit) Delivery() *pipeline.Delivery { return p.progress.delivery }

// NoteStatus records the HTTP status of an upstream's response.
func (p *Permit) NoteStatus(status int) { p.progress.lastStatus.Store(int32(status)) }

// LastStatus returns the status that was last recorded, or 0.
func (p *Permit) LastStatus() int { return int(p.progress.lastStatus.Load()) }

// RecordRepeat audits one more request under the same permit, such as a retry with a renewed credential.
func (p *Permit) RecordRepeat(ctx context.Context) error {
	record := p.record
	record.Time = time.Now()
	record.Generation = p.Attempt().credential.Generation
	return p.authority.cfg.Auditor.recordUse(ctx, record)
}

// Renew replaces the credential that an upstream has refused, and audits the use of the new one.
func (p *Permit) Renew(ctx context.Context, refused Attempt) error {
	a := p.authority
	u := p.req.Upstream
	next, err := a.replaceCredential(ctx, p.req, refused.credential)
	p.noteTokenRefusal(tokenRefusalOf(err))
	switch {
	case errors.As(err, new(*pipeline.Error)): // the exchange of a presented token has failed
		return err
	case errors.Is(err, credential.ErrConnect):
		return p.ConnectRequired(a.explainLink(p.req, err), credential.QuestionOf(err))
	case err != nil:
		a.cfg.Logger.Warn("a server refuses its credential",
			"upstream", u.Name, "credential", refused.credential.ID, "error", withoutRefusal(err))
		if errors.Is(err, cluster.ErrStale) {
			return credentialFailure(p.req, err)
		}
		if errors.Is(err, credential.ErrNoCredential) && u.Grant == raftfsm.GrantAuthorizationCode { // the refresh is paused or interrupted
			return credentialFailure(p.req, err)
		}
		return pipeline.ErrCredentialRefused
	case !a.isCurrent(u):
		return pipeline.ErrCredentialRefused
	}
	p.mu.Lock()
	p.credential = next
	p.mu.Unlock()
	return p.RecordRepeat(ctx)
}

// TakeRefreshed replaces the credential if it has been refreshed since the permit was issued, and audits the use of the new one. Unlike
// Renew it forces no refresh, because an upstream may refuse a stream for other reasons than an expired token.
func (p *Permit) TakeRefreshed(ctx context.Context) bool {
	a := p.authority
	previous := p.Attempt().credential
	next, err := a.localCredential(ctx, p.req, p.req.Upstream)
	if err != nil || next.Equal(previous) || !p.HasSameAccount(p.Mark()) {
		return false
	}
	p.mu.Lock()
	p.credential = next
	p.mu.Unlock()
	return p.RecordRepeat(ctx) == nil
}

// Owned is a permit for work that outlives the client's HTTP request. It watches for revocations on its own, and its owner must close it.
type Owned struct {
	Permit
	hasOwnRecord bool
}

// Detach returns a permit for the same call that does not end with the HTTP request. It shares the audit record.
func (p *Permit) Detach() *Owned {
	detached := p.DetachBeside()
	detached.progress = p.progress
	return detached
}

// DetachBeside is like Detach, for requests that run beside the client's own. Their statuses and refusals do not become the client's.
func (p *Permit) DetachBeside() *Owned {
	detached := p.derive(p.req, p.guard.Terms())
	detached.record = p.record
	return detached
}

// Background returns a permit for work that the gateway starts by itself for the same caller, such as reading a session's GET stream. The
// work is authorized and audited under the given method. It counts against no rate limit, because the request that caused it was counted.
// Background can be called even after p's request has ended. serves may be nil.
func (p *Permit) Background(method string, serves access.ToolCalls) (*Owned, error) {
	a := p.authority
	req, err := a.cfg.Policies.refreshGuarded(p.req.WithoutMessage())
	if err != nil {
		return nil, err
	}
	req.HTTPMethod = method
	background := p.derive(req, a.backgroundTerms(req, p.use, serves))
	return background.begin(p.record.Trace)
}

func (a *Authority) backgroundTerms(req *pipeline.Request, use access.CredentialUse, serves access.ToolCalls) access.Terms {
	return access.Terms{
		Kind: access.Background, Upstream: req.Upstream, Credentials: use, Serves: serves,
		Permitted: a.cfg.Policies.rechecker(req),
	}
}

// begin checks the guard of background work and writes its audit record. It returns o, or closes it on failure.
func (o *Owned) begin(trace string) (*Owned, error) {
	auditor := o.authority.cfg.Auditor
	o.record = auditor.newRecord(o.req, trace, auditrecord.Allowed, policy.Decision{})
	o.record.Credential = o.credential.ID
	o.record.Generation = o.credential.Generation
	_, err := o.guard.Check()
	if err == nil {
		o.record.Stale = o.guard.HasUsedAllowance()
		err = auditor.recordUse(o.Context(), o.record)
	}
	if err != nil {
		o.guard.Close()
		return nil, err
	}
	o.hasOwnRecord = true
	return o, nil
}

func (p *Permit) derive(req *pipeline.Request, terms access.Terms) *Owned {
	o := &Owned{}
	o.authority = p.authority
	o.req = req
	o.use = p.use
	o.credential = p.Attempt().credential
	o.progress = &o.own
	o.guard = p.guard.Fork(&Holder{p.authority.cfg.Policies, req}, terms)
	return o
}

// Close ends the permit.
func (o *Owned) Close() {
	o.guard.Close()
	if o.hasOwnRecord {
		outcome := pipeline.Outcome{RecordID: o.record.ID, IsUse: true, StalenessMillis: o.own.stalenessMillis.Load()}
		outcome.Stale = o.guard.HasUsedAllowance()
		outcome.Refusal = o.describeRefusal(nil)
		if ended := o.guard.Err(); ended != nil {
			outcome.Status = pipeline.BackgroundStatus(o.req, ended)
			outcome.Problem = ended.Error()
		}
		o.authority.cfg.Auditor.RecordOutcome(o.req, &outcome, 0)
	}
}

// Attempt is one HTTP request under a permit. It keeps its own copy of the credential, because another goroutine may renew the permit's
// meanwhile.
type Attempt struct {
	permit     *Permit
	credential credential.Credential
	assertion  *assertion.Token // see AddAssertion
}

// Attempt begins an HTTP request.
func (p *Permit) Attempt() Attempt {
	p.mu.Lock()
	defer p.mu.Unlock()
	return Attempt{permit: p, credential: p.credential}
}

// Authorize checks one last time that the caller is not revoked and the node's state is fresh, and returns the credential. The transport
// calls it once the connection is established, right before it writes the first byte.
func (t *Attempt) Authorize(call *transport.Call) (transport.Authorization, error) {
	if t.permit.onlyDelete && call.Method != http.MethodDelete {
		return transport.Authorization{}, access.ErrNotPermitted
	}
	staleness, err := t.permit.guard.Check()
	if err != nil {
		return transport.Authorization{}, err
	}
	t.permit.progress.stalenessMillis.Store(staleness.Milliseconds())
	authorization := t.sentCredential().Authorization()
	if key := t.credential.AWS; key != nil {
		err = key.Sign(t.permit.req.Upstream.Cloud, call, &authorization)
	}
	return authorization, err
}

const (
	maxConcealers = 10_000
	// concealerLifetime keeps a credential from staying in memory in clear long after its last use, or after its upstream was deleted.
	// It is short because an editor that only lists leaves a concealer of 3 kB for each of its user's accounts.
	concealerLifetime = 15 * time.Second
)

// concealer caches the conceal.Secrets for a credential. The cache compares the credential's values and not its generation number, because
// that number restarts when an upstream is recreated.
type concealer struct {
	credential credential.Credential
	assertion  *assertion.Token
	secrets    *conceal.Secrets
}

// Secrets returns the matcher that masks this attempt's credential if the upstream echoes it in a response.
func (t *Attempt) Secrets() *conceal.Secrets {
	cache := t.permit.authority.concealers
	key := t.credential.ID
	if t.assertion != nil {
		key = t.assertion.Key
	}
	c, ok := cache.Get(key)
	if !ok || !c.credential.Equal(t.credential) || c.assertion != t.assertion {
		secrets := t.credential.Secrets()
		if t.assertion != nil {
			secrets = append(secrets, t.assertion.JWT, t.assertion.Previous)
		}
		c = concealer{t.credential, t.assertion, conceal.New(secrets...)}
		cache.Put(key, c)
	}
	return c.secrets
}

// Sweep frees the expired concealers.
func (a *Authority) Sweep() { a.concealers.DeleteFunc(func(string, concealer) bool { return false }) }

// isCurrent reports whether u is still the upstream's latest configuration. If not, the credential just read may be meant for a new URL,
// and must not be sent to the old one.
func (a *Authority) isCurrent(u *raftfsm.Upstream) bool {
	now, ok := a.upstreams.Find(a.cfg.State.Read(), u.Name, raftfsm.View.Upstream)
	return ok && now.ModifyIndex == u.ModifyIndex
}

func errReconfigured(u *raftfsm.Upstream) error {
	return pipeline.Failure(pipeline.Refused, mcp.CodeUpstream, "the configuration of server "+u.Name+" has just changed", "call again")
}
