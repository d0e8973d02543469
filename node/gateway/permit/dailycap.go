package permit

import (
	"context"
	"errors"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/node/policy/dailycap"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// checkDailyCaps refuses a call whose cap is spent before it costs anything that others share: the upstream's rate limits, a credential,
// an external check or an approver's attention.
func (d *Authorized) checkDailyCaps() error {
	keys, call := d.dailyCaps()
	if keys == nil {
		return nil
	}
	ctx := d.out.Guard.Context()
	return d.capFailure(ctx, d.authority.cfg.DailyCaps.Check(ctx, keys, call))
}

// chargeDailyCaps takes the call from the daily caps that apply to it. Close gives it back unless BeginSending was called.
func (d *Authorized) chargeDailyCaps(ctx context.Context) (err error) {
	keys, call := d.dailyCaps()
	if keys == nil {
		return nil
	}
	d.permit.own.charge, err = d.authority.cfg.DailyCaps.Take(ctx, keys, call)
	return d.capFailure(ctx, err)
}

// dailyCaps returns the caps towards which the request counts, or nil.
func (d *Authorized) dailyCaps() ([]raftfsm.CapKey, *dailycap.Call) {
	req := d.req
	tool := ""
	if !auditrecord.IsCall(req.Method()) {
		return nil, nil
	}
	if req.Is("tools/call") {
		tool = req.Message.Name
	}
	keys := dailycap.KeysOf(&req.Caller, req.Upstream, tool)
	if keys == nil || req.IsConnectTool() || d.continuesCountedCall() {
		return nil, nil
	}
	return keys, &dailycap.Call{ForwardedCall: forwardedCall(req), Audience: req.Client.Audience, Tool: tool}
}

// capFailure audits and returns the failure for an error of package dailycap, which may be nil.
func (d *Authorized) capFailure(ctx context.Context, err error) error {
	if err == nil || ctx.Err() != nil {
		return err
	}
	if spent, ok := errors.AsType[*dailycap.SpentError](err); ok {
		d.recordOverLimit(mcp.CodeLimited, err)
		e := pipeline.Failure(pipeline.Limited, mcp.CodeLimited, err.Error(), "wait until then, or ask an operator for a higher cap")
		e.RetryAfter = time.Until(spent.Resets)
		return e
	}
	d.recordOverLimit(mcp.CodeStale, err)
	const reason = "the call has a daily cap, and this node cannot reserve more calls at the cluster's leader"
	return pipeline.Failure(pipeline.Stale, mcp.CodeStale, reason, "the call was not made: try again, or call another node")
}

// continuesCountedCall reports whether the request brings input for a call that has been counted. It holds only for continuations that
// cannot be replayed: an upstream's own requestState could start any number of calls.
func (d *Authorized) continuesCountedCall() bool {
	if known := d.req.Approval; known.ID != "" && known.Round > 0 { // findApproval refuses a round that is not the awaited one
		return true
	}
	_, isSuspended := d.authority.cfg.Sealer.Continues(d.req)
	return isSuspended
}

// BeginSending records that the client's own request is about to be written, which makes it count towards the daily caps for good. It
// fails if the client's request has ended meanwhile, and so has given its share of the caps back.
func (p *Permit) BeginSending() error {
	if !p.progress.charge.Spend() {
		return pipeline.ErrClientGone
	}
	return p.Delivery().Begin()
}

// MayUseInCappedCall implements dailycap.Leader.MayUse. The leader does not get a call's arguments, so it asks whether any would do.
func (p *Policies) MayUseInCappedCall(caller identity.Caller, u *raftfsm.Upstream, call *dailycap.Call) bool {
	if !p.MayUseInCall(caller, u, call.ForwardedCall) {
		return false
	}
	if call.Tool == "" {
		return true
	}
	client := pipeline.Client{Era: call.Era, Header: call.Header, RemoteAddr: call.RemoteAddr}
	query := queryFor(&pipeline.Request{Caller: caller, Client: client, Began: time.Now(), Upstream: u}, u, "tools/call", call.Tool)
	if _, isStored := p.State.Read().Tool(u.Name, call.Tool); isStored && !pipeline.DistinguishesCallers(u) {
		return p.Decider.MayList(query)
	}
	// Only the serving node knows the annotations that the upstream has listed for this caller.
	for _, readOnly := range []bool{true, false} {
		for _, destructive := range []bool{false, true} {
			query.Hints = policy.Hints{IsSet: true, ReadOnly: readOnly, Destructive: destructive}
			if p.Decider.MayList(query) {
				return true
			}
		}
	}
	return false
}
