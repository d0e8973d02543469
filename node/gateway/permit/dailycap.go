package permit

import (
	"context"
	"errors"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/dailycap"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// chargeDailyCaps takes the call from the daily caps that apply to it. Close gives it back unless BeginSending was called.
func (d *Authorized) chargeDailyCaps(ctx context.Context) (err error) {
	req, tool := d.req, ""
	if !audit.IsCall(req.Method()) {
		return nil
	}
	if req.Is("tools/call") {
		tool = req.Message.Name
	}
	keys := dailycap.KeysOf(&req.Caller, req.Upstream, tool)
	if keys == nil || d.continuesCountedCall() {
		return nil
	}
	call := &dailycap.Call{Call: assertionCall(req), Audience: req.Client.Audience, Tool: tool}
	if d.permit.own.charge, err = d.authority.cfg.DailyCaps.Take(ctx, keys, call); err == nil || ctx.Err() != nil {
		return err
	}
	d.recordOverLimit(err)
	if _, isSpent := errors.AsType[*dailycap.SpentError](err); isSpent {
		return pipeline.Failure(pipeline.Limited, mcp.CodeLimited, err.Error(), "wait until then, or ask an operator for a higher cap")
	}
	const reason = "the call has a daily cap, and this node cannot reserve more calls at the cluster's leader"
	return pipeline.Failure(pipeline.Stale, mcp.CodeStale, reason, "the call was not made: try again, or call another node")
}

// continuesCountedCall reports whether the request brings input for a call that has been counted. It holds only for continuations that
// cannot be replayed: an upstream's own requestState could start any number of calls.
func (d *Authorized) continuesCountedCall() bool {
	if held := d.permit.own.approval; held != nil && held.use.Round > 0 {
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
	p.SetSent(true)
	return nil
}
