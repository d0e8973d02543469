package permit

import (
	"context"
	"crypto/sha256"
	"errors"
	"sync"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/node/policy/approval"
)

// heldApproval is an approval that a permit may spend, once, however often its call is resent.
type heldApproval struct {
	use approval.Use

	mu         sync.Mutex // protects the following, and is held while the leader is asked
	wasTried   bool
	mayBeSpent bool
	failure    error
}

// SpendApproval spends the call's approval at the leader, if the call needs one and has not spent it yet. It is the last step before the
// upstream gets the call.
func (p *Permit) SpendApproval(ctx context.Context) error {
	held := p.progress.approval
	if held == nil {
		return nil
	}
	held.mu.Lock()
	defer held.mu.Unlock()
	if held.wasTried {
		return held.failure
	}
	if _, err := p.guard.Check(); err != nil {
		return err
	}
	if err := context.Cause(ctx); err != nil {
		return err
	}
	a := p.authority
	err := a.cfg.Approvals.Use(ctx, held.use)
	held.wasTried = true
	held.mayBeSpent = !errors.Is(err, approval.ErrNotUsable)
	if err == nil {
		return nil
	}
	var reason string
	reason, held.failure = a.approvalFailure(p.req, err)
	record := a.cfg.Auditor.newRecord(p.req, p.record.Trace, auditrecord.Denied, policy.Decision{})
	record.Approval = held.use.ID
	a.cfg.Auditor.appendDenial(audit.DeniedCaller{Kind: auditrecord.KindUse, Agent: record.Agent}, record, reason)
	return held.failure
}

// sealContinuation gives a reply that asks for input the requestState with which the call can continue, and commits that the call awaits
// this state.
func (p *Permit) sealContinuation(reply []byte) ([]byte, error) {
	cfg := &p.authority.cfg
	use := p.progress.approval.use
	reply, state, err := cfg.Sealer.SealApproval(p.req, pipeline.ApprovalRound{ID: use.ID, Round: use.Round + 1}, reply)
	if state == "" || err != nil {
		return reply, err
	}
	report := approval.Report{ID: use.ID, Attempt: use.Attempt, Outcome: approval.AwaitsInput, Continuation: continuationOf(state)}
	if err := cfg.Approvals.Report(p.Context(), report); err != nil {
		const reason = "the server asks for input, but the cluster's leader could not record that the approved call continues"
		e := pipeline.GatewayFailure(pipeline.Stale, mcp.CodeStale, reason)
		e.Err = err
		return nil, e
	}
	return reply, nil
}

func continuationOf(state string) []byte {
	if state == "" {
		return nil
	}
	sum := sha256.Sum256([]byte(state))
	return sum[:]
}

// ReportOutcome tells the leader, in the background, what became of a call that has spent an approval. failure is the error with which
// the call has ended. If there is no report, the outcome stays unknown.
func (p *Permit) ReportOutcome(out *pipeline.Response, failure error) {
	held := p.progress.approval
	if held == nil {
		return
	}
	report := approval.Report{ID: held.use.ID, Attempt: held.use.Attempt}
	switch status := out.Outcome.Status; {
	case !p.Delivery().Settle() && held.use.Round == 0:
		report.Outcome = approval.NotSent
	case failure != nil, !out.HasReplied(), status == pipeline.InputRequired:
		return
	case status == pipeline.RPCError, status == pipeline.ToolError:
		report.Outcome = approval.Failed
	default:
		report.Outcome = approval.Succeeded
	}
	cfg := &p.authority.cfg
	task.Go(func() {
		held.mu.Lock()
		mayBeSpent := held.mayBeSpent
		held.mu.Unlock()
		if !mayBeSpent {
			return
		}
		if err := cfg.Approvals.Report(context.Background(), report); err != nil && !errors.Is(err, approval.ErrNotUsable) {
			cfg.Logger.Warn("the outcome of an approved call could not be recorded", "approval", report.ID, "error", err)
		}
	})
}
