// Package permit decides whether a request may go to its upstream. It is the gateway's only source of credentials:
//
//	Authority.Authorize  limits, policies and the redaction of arguments
//	Authorized.Permit    the credential, external checks, approvals, daily caps, marks and the audit record
//	Attempt.Authorize a last check for revocation and stale state, right before the first byte is sent and after SpendApproval
//
// Each step returns the only value that offers the next, so a request cannot be sent without passing all three.
package permit

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/assertion"
	"github.com/sallyport-gateway/sallyport/node/credential/presented"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/check"
	"github.com/sallyport-gateway/sallyport/node/gateway/limit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/node/policy/approval"
	"github.com/sallyport-gateway/sallyport/node/policy/callmark"
	"github.com/sallyport-gateway/sallyport/node/policy/dailycap"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Credentials finds the credential for an upstream.
type Credentials interface {
	Credential(ctx context.Context, u *raftfsm.Upstream, user string) (credential.Credential, error)
	// LocalCredential is like Credential, but does not ask the leader whether an account has just been connected through another node.
	LocalCredential(ctx context.Context, u *raftfsm.Upstream, user string) (credential.Credential, error)
	// IsConnected reports from local state whether a user has nothing to do before an upstream with personal credentials can be used.
	IsConnected(u *raftfsm.Upstream, user string) bool
	// Rejected returns a replacement for a credential that the upstream has refused.
	Rejected(ctx context.Context, u *raftfsm.Upstream, user string, refused credential.Credential) (credential.Credential, error)
	// RecordRejection makes it known to all nodes that the upstream has rejected a user's own credential.
	RecordRejection(ctx context.Context, u *raftfsm.Upstream, user string, refused credential.Credential)
}

// Redactor finds the redaction rules for a caller. It returns nil if none apply.
type Redactor interface {
	For(redaction.Call) *redaction.Rules
	At(raftfsm.View) redaction.Version
}

// Config holds the dependencies of an Authority.
type Config struct {
	State       pipeline.State
	Monitor     *access.Monitor
	Policies    *Policies
	Limiter     *limit.Limiter
	DailyCaps   *dailycap.Blocks
	Marks       *callmark.Memory
	Redactions  Redactor
	Checks      *check.Engine
	Tools       *catalog.Tools
	Credentials Credentials
	Presented   *presented.Cache
	Assertions  *assertion.Cache
	Auditor     *Auditor
	Approvals   Approvals
	Sealer      pipeline.Sealer
	// CatchUp blocks until the local state includes every write committed before the call.
	CatchUp func(context.Context) error
	// IsToolPending reports whether a definition that this node has seen has yet to reach the replicated state.
	IsToolPending func(upstream, tool string) bool
	// ConnectURL returns the page on which a caller's user connects an upstream, or "" if the cluster has no public URL.
	ConnectURL func(upstream string, caller identity.Caller, ask credential.Question) string
	Logger     *slog.Logger
}

// Authority checks requests against limits and policies, and issues a Permit for each that may be sent to its upstream.
type Authority struct {
	cfg        Config
	upstreams  raftfsm.LookupCache[raftfsm.Upstream]
	concealers lru.Cache[string, concealer]
	denials    approval.Denials
	renewals   *renewalBackoff
}

// New returns an Authority.
func New(cfg Config) *Authority {
	return &Authority{
		cfg: cfg, renewals: newRenewalBackoff(),
		concealers: lru.New[string, concealer](lru.Limits{Entries: maxConcealers, TTL: concealerLifetime}),
	}
}

// Authorized is a request that has passed its limits and policies. It may be answered from a cache or by the gateway itself.
// Only the goroutine that serves the request may use it.
type Authorized struct {
	authority *Authority
	received  *pipeline.Request // as it was passed to Authorize
	unchanged *pipeline.Request // as it was authorized, before any step changed its arguments: see forms.go
	req       *pipeline.Request
	bound     pipeline.Request // the storage for the copy that bindVersion makes
	out       *pipeline.Response
	decision  policy.Decision
	approvers []string // who must approve the call, according to policies and checks
	// awaitsMarks is set if a mark that this node lacks could change the decision.
	awaitsMarks bool
	// isToolUnknown is set if ReviewUnknownTool has to decide the call.
	isToolUnknown bool
	checked       check.Outcome
	releases      []func()
	permit        Permit
}

// Authorize checks a request against limits and policies, and redacts its arguments. It also tells the request's guard which later changes,
// such as an emergency stop of the upstream, must end the request. The caller must close the Authorized.
func (a *Authority) Authorize(req *pipeline.Request, out *pipeline.Response) (*Authorized, error) {
	authorized := &Authorized{authority: a, received: req, req: req, out: out}
	if err := authorized.applyRules(); err != nil {
		authorized.Close()
		return nil, err
	}
	return authorized, nil
}

func (d *Authorized) applyRules() error {
	view, err := d.bindVersion()
	if err != nil {
		return err
	}
	d.unchanged = d.req
	if err := d.limitCaller(); err != nil {
		return err
	}
	if err := d.authorize(view); err != nil {
		return err
	}
	if d.awaitsMarks {
		if err := d.authorizeWithAllMarks(); err != nil {
			return err
		}
	}
	if d.req.IsStream() {
		d.bound.ForgetVersions()
	}
	d.out.Guard.SetTerms(d.authority.terms(d.req, d.out))
	if d.req.IsAggregate() { // a request to /mcp has no single upstream; each of its subrequests is checked separately
		return nil
	}
	if err := d.checkDailyCaps(); err != nil {
		return err
	}
	if !catalog.IsCacheable(d.req) { // a list from the cache costs the upstream nothing
		if err := d.limitUpstream(); err != nil {
			return err
		}
	}
	if err := d.prepareInspection(); err != nil {
		return err
	}
	return d.authorizeChangedForm()
}

// Request returns the authorized request, whose arguments may have been redacted.
func (d *Authorized) Request() *pipeline.Request { return d.req }

// Close stops counting the request towards the limits on concurrent requests, and towards daily caps if it was never sent.
func (d *Authorized) Close() {
	d.permit.own.charge.Close()
	for _, release := range d.releases {
		release()
	}
	d.out.Outcome.StalenessMillis = max(d.out.Outcome.StalenessMillis, d.permit.own.stalenessMillis.Load())
	d.out.Outcome.Stale = d.out.Outcome.IsUse && d.out.Guard.HasUsedAllowance()
}

// CheckStored returns an error unless the caller may get a list that was fetched for another request. As for a request to the upstream, the
// token must have the method's scope, the state must be fresh enough, and neither the caller nor the credential may be revoked. The caller
// must have passed Policies.MayUse.
func (a *Authority) CheckStored(guard *access.Guard, req *pipeline.Request, u *raftfsm.Upstream, method string) error {
	if missingScope(&req.Caller, &mcp.Message{Method: method}) != "" {
		return access.ErrNotPermitted
	}
	return guard.CheckOther(&Holder{a.cfg.Policies, req}, access.Terms{Upstream: u, Credentials: CredentialsFor(req, u)})
}

// CredentialsFor names the secrets that an upstream would get for a request now.
func CredentialsFor(req *pipeline.Request, u *raftfsm.Upstream) access.CredentialUse {
	use := access.CredentialUse{Grant: u.CredentialFor(req.Caller.UserID()), Since: raftfsm.Now}
	if u.Query != "" {
		use.URL = raftfsm.CredentialID(u.Name, raftfsm.SubjectURL)
	}
	use.Headers, use.TLS = credential.OriginCredentialIDs(u)
	return use
}

// terms returns the conditions under which the request's guard ends an authorized request. Authorized.Permit adds the credential later.
func (a *Authority) terms(req *pipeline.Request, out *pipeline.Response) access.Terms {
	terms := req.BaseTerms(&out.Delivery)
	terms.Upstream = req.Upstream
	if terms.Kind == access.Stream && !req.IsAggregate() {
		terms.Permitted = a.cfg.Policies.rechecker(req)
	}
	return terms
}

func (d *Authorized) limitCaller() error {
	if d.req.CallerCharged {
		return nil
	}
	defer d.authority.cfg.Limiter.Release(d.req.Client.Slots) // these were reserved for another unit, or under limits that have changed
	for _, key := range callerKeys(&d.req.Caller, unitOf(d.req)) {
		if err := d.take(key); err != nil {
			return err
		}
	}
	return nil
}

// callerKeys returns the counters of a caller's own limits. The user's comes first, so that a call over that limit costs the agent's other
// users nothing. It is zero if there is no user.
func callerKeys(caller *identity.Caller, unit limit.Unit) (keys [2]limit.Key) {
	if caller.User != nil {
		keys[0] = limit.Key{Kind: "user", Name: caller.User.ID, Limits: caller.UserLimits, Unit: unit}
	}
	keys[1] = limit.Key{Kind: "agent", Name: caller.Agent.Name, Limits: caller.Agent.Limits, Unit: unit}
	return keys
}

func (d *Authorized) limitUpstream() error {
	if d.req.UpstreamCharged {
		return nil
	}
	u := d.req.Upstream
	if d.req.Is("tools/call") && len(u.ToolLimits) > 0 {
		tool := d.req.Message.Name
		limits := toolname.Lookup(u.ToolLimits, u.Name, tool)
		if err := d.take(limit.Key{Kind: "tool", Name: raftfsm.ToolID(u.Name, tool), Limits: limits, Unit: limit.Calls}); err != nil {
			return err
		}
	}
	return d.take(limit.Key{Kind: "upstream", Name: u.Name, Limits: u.Limits, Unit: unitOf(d.req)})
}

// take counts the request towards one limit, or refuses it.
func (d *Authorized) take(key limit.Key) error {
	key = withoutDailyCap(key)
	if key.Limits == (raftfsm.Limits{}) {
		return nil
	}
	release, err := d.authority.cfg.Limiter.TakeReserved(key, d.req.Client.Slots, time.Now())
	if err != nil {
		d.recordOverLimit(mcp.CodeLimited, err)
		e := pipeline.Failure(pipeline.Limited, mcp.CodeLimited, err.Error(), "call less often, or ask an operator for a higher limit")
		if exceeded, ok := errors.AsType[*limit.RateError](err); ok {
			e.RetryAfter = exceeded.Wait
		}
		return e
	}
	d.releases = append(d.releases, release)
	return nil
}

// withoutDailyCap returns the key under which the Limiter counts. It does not count days, and a change of the cap must not reset it.
func withoutDailyCap(key limit.Key) limit.Key {
	key.Limits.PerDay = 0
	return key
}

func unitOf(req *pipeline.Request) limit.Unit {
	switch {
	case req.IsStream():
		return limit.Streams
	case req.Message == nil, req.Message.Kind == mcp.Notification:
		return limit.Notifications
	case req.Message.Kind == mcp.Response:
		return limit.Responses
	}
	return limit.Calls
}
