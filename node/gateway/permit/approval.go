package permit

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy/approval"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Approvals finds and files requests for approval, and spends approvals.
type Approvals interface {
	Match(context.Context, identity.ForwardedToken, identity.Caller, approval.Call, []*raftfsm.Approval) (*raftfsm.Approval, error)
	Request(context.Context, approval.Request) (id string, err error)
	Use(context.Context, approval.Use) error
	Report(context.Context, approval.Report) error
}

// ApprovedError is what Authorized.Permit returns if the call was approved while it waited. The policies may have changed meanwhile, so
// the caller must authorize Request from the start.
type ApprovedError struct{ Request *pipeline.Request }

func (*ApprovedError) Error() string {
	return "the call has been approved and must be authorized again"
}

// approvalStep takes one call through its approval.
type approvalStep struct {
	*Authorized
	call approval.Call
}

func (d *Authorized) needsApproval() bool { return len(d.approvers) > 0 || d.req.Approval.ID != "" }

// hasArgumentChecks reports whether an external check applies to the arguments of the request.
func (d *Authorized) hasArgumentChecks() bool {
	if d.req.Checks.IsEmpty() || !d.req.IsAboutItem() {
		return false
	}
	query := d.req.RedactionQuery()
	query.Arguments = true
	return d.authority.selectChecks(d.req, query) != nil
}

// refuseIfDenied refuses a call that a person has recently denied, whether or not a policy or check would ask again.
func (d *Authorized) refuseIfDenied(ctx context.Context, credential string) error {
	a := d.authority
	req := d.req
	if !req.Is("tools/call") {
		return nil
	}
	denials := a.denials.Of(a.cfg.State.Read(), req.Caller, req.Upstream.Name, req.Message.Name)
	if denials == nil {
		return nil
	}
	s, err := newApprovalStep(d, credential)
	if err != nil {
		return err
	}
	switch denial, err := s.match(ctx, denials...); {
	case err != nil:
		const reason = "a call of this tool was recently denied, and no voter can say whether this is the same call"
		d.recordDenial(mcp.CodeStale, reason+": "+err.Error())
		return pipeline.Failure(pipeline.Stale, mcp.CodeStale, reason, "the call was not made: try again, or call another node")
	case denial != nil:
		return s.denied(denial)
	}
	return nil
}

// findApproval returns the approval that the call must spend, or nil if it needs none. It then completes the audit record.
func (d *Authorized) findApproval(ctx context.Context, credential string, record *audit.Record) (*heldApproval, error) {
	if !d.needsApproval() {
		return nil, nil
	}
	slices.Sort(d.approvers)
	d.approvers = slices.Compact(d.approvers)
	s, err := newApprovalStep(d, credential)
	if err != nil {
		return nil, err
	}
	known := d.req.Approval
	use := approval.Use{
		Token: s.token(), ID: known.ID, Digest: s.call.Digest(d.req.Caller), Round: known.Round, Continuation: continuationOf(known.State),
		Attempt: rand.Text(),
	}
	var a *raftfsm.Approval
	if known.ID != "" {
		a, err = s.findKnown(ctx, use)
	} else {
		a, err = s.findOrAsk(ctx)
	}
	if err != nil {
		return nil, err
	}
	var approvers []string
	for _, decision := range a.Decisions {
		approvers = append(approvers, decision.User)
	}
	use.ID = a.ID
	record.Approval = a.ID
	record.By = strings.Join(approvers, ", ")
	return &heldApproval{use: use}, nil
}

func newApprovalStep(d *Authorized, credential string) (approvalStep, error) {
	req := d.req
	u := d.req.Upstream
	sent, err := approval.Canonical(req.Message.Arguments)
	unredacted, unredactedErr := approval.Canonical(d.received.Message.Arguments)
	var members string
	if other := req.Message.OtherParams(); other != nil && err == nil {
		members, err = approval.Canonical(other)
	}
	if err := cmp.Or(err, unredactedErr); err != nil {
		return approvalStep{}, d.Deny(err.Error(), "call with simpler arguments")
	}
	var account string // a user who connects again keeps the credential's id, but may choose another account
	if c, ok := d.authority.cfg.State.Read().Credential(credential); ok {
		account = c.Account
	}
	headers := req.VisibleCaller(u).Headers
	rest := sha256.Sum256(fmt.Appendf(nil, "%x %q %s", headers, account, unredacted))
	call := approval.Call{
		Upstream: u.Name, UpstreamIndex: u.ConfigurationIndex(), Credential: credential, Tool: req.Message.Name, Arguments: sent,
		Members: members, Context: rest[:],
	}
	for _, form := range []string{unredacted, sent} {
		call.Forms = append(call.Forms, sha256.Sum256(fmt.Appendf(nil, "%x %s", headers, approval.WithPlainFloats(form))))
	}
	return approvalStep{d, call}, nil
}

func (s approvalStep) token() identity.ForwardedToken {
	return identity.NewForwardedToken(s.req.Client.Header, s.req.Client.Audience)
}

func (s approvalStep) match(ctx context.Context, candidates ...*raftfsm.Approval) (*raftfsm.Approval, error) {
	return s.authority.cfg.Approvals.Match(ctx, s.token(), s.req.Caller, s.call, candidates)
}

// findKnown returns the approval for which the call has waited, or with which it continues.
func (s approvalStep) findKnown(ctx context.Context, use approval.Use) (a *raftfsm.Approval, err error) {
	cfg := &s.authority.cfg
	isUsable := func() (ok bool) {
		view := cfg.State.Read()
		a, ok = view.Approval(use.ID)
		return ok && approval.IsUsable(view, a, use, time.Now()) && containsAll(a.Approvers, s.approvers)
	}
	if !isUsable() { // the last round may have run on another node
		if err := cfg.CatchUp(ctx); err != nil || !isUsable() {
			return nil, s.fail(use.ID, cmp.Or(err, approval.ErrNotUsable))
		}
	}
	if a, err = s.match(ctx, a); a == nil {
		return nil, s.fail(use.ID, cmp.Or(err, approval.ErrNotUsable))
	}
	return a, nil
}

// findOrAsk returns the approval that the call may try to spend. If there is none, it asks for one and waits.
func (s approvalStep) findOrAsk(ctx context.Context) (*raftfsm.Approval, error) {
	cfg := &s.authority.cfg
	req := s.req
	view := cfg.State.Read()
	now := time.Now()
	switch {
	case len(s.call.Arguments)+len(s.call.Members) > approval.MaxArguments:
		return nil, s.Deny(approval.ErrTooLarge.Error(), "call with shorter arguments")
	case len(s.call.Tool) > approval.MaxName: // a rule with a pattern lets the agent choose the name, which the webhook repeats
		return nil, s.Deny("the tool's name is too long to show to an approver", "use a name that tools/list shows")
	}
	switch a, err := s.match(ctx, approval.Open(view, req.Caller, s.call, s.approvers, now)...); {
	case err != nil:
		return nil, s.fail("", err)
	case a != nil && a.State == raftfsm.ApprovalApproved:
		return a, nil
	case a != nil:
		// The client may have heard of the decision from a node that is ahead of this one. After a failure, the local state decides.
		_ = cfg.CatchUp(ctx)
		return nil, s.await(ctx, a.ID)
	}
	if problem := s.whyNobodyCanApprove(view); problem != "" {
		needs := "the call needs " + policytext.DescribeApprovers(s.approvers)
		if s.decision.EarlierCall() != nil {
			return nil, s.denyAfterEarlierCall(needs + ", but " + problem + ", so it is refused")
		}
		return nil, s.Deny(needs+", but "+problem, "ask an operator of this gateway")
	}
	if err := approval.CheckLimits(view, req.Caller.Agent.Name, req.Caller.UserID(), now); err != nil {
		return nil, s.fail("", err)
	}
	filing := context.WithoutCancel(ctx) // an agent that hangs up must not leave a request without its audit record
	id, err := cfg.Approvals.Request(filing, approval.Request{
		Token: s.token(), Call: s.call, Policies: s.askedBy(), Approvers: s.approvers, After: s.visibleEarlierCall(),
	})
	if err != nil {
		return nil, s.fail("", err)
	}
	asked := s.newRecord(auditrecord.Asked)
	asked.Approval = id
	asked.Reason = "the call needs " + policytext.DescribeApprovers(s.approvers)
	if err := cfg.Auditor.recordUse(filing, asked); err != nil {
		return nil, err
	}
	s.out.Outcome.RecordID = asked.ID
	req.AnnounceRecord(asked.ID)
	return nil, s.await(ctx, id)
}

func containsAll(list, wanted []string) bool {
	return !slices.ContainsFunc(wanted, func(s string) bool { return !slices.Contains(list, s) })
}

func (s approvalStep) whyNobodyCanApprove(view raftfsm.View) string {
	for _, approver := range s.approvers {
		role, exists := view.Role(approver)
		switch {
		case approver == policytext.ApproverUser && s.req.Caller.User == nil:
			return "this token acts for no user"
		case approver != policytext.ApproverUser && (!exists || len(role.Users)+len(role.Groups) == 0):
			return "role " + approver + " has no users or groups"
		}
	}
	if approval.URL(view, "") == "" {
		return "approvers have no page, because spec.publicURL of the Cluster resource is not set"
	}
	return ""
}

// approvalFailure returns the error for a request or a use that the leader has refused or could not commit, and the reason to audit.
func (a *Authority) approvalFailure(req *pipeline.Request, err error) (reason string, _ error) {
	switch {
	case errors.Is(err, approval.ErrNotUsable):
		return err.Error(), notMade(err.Error(), "If an identical call has not already used it, repeat the call to ask for a new approval.")
	case errors.Is(err, approval.ErrInvalid):
		return err.Error(), notMade(err.Error(), "Repeat the call.")
	}
	a.cfg.Logger.Warn("a call that needs approval was refused", "upstream", req.Upstream.Name, "error", err)
	reason = "the call needs approval, which the cluster's leader could not record"
	if errors.Is(err, cluster.ErrOldNode) {
		reason = "the call needs approval, which works only once every node has been upgraded"
	}
	e := pipeline.Failure(pipeline.Stale, mcp.CodeStale, reason, "the call was not made: try again")
	e.Err = err
	return reason, e
}

// fail audits and returns the failure for an error of package approval.
func (s approvalStep) fail(id string, err error) error {
	if errors.Is(err, approval.ErrTooMany) {
		s.recordOverLimit(mcp.CodeLimited, err)
		return forModel(pipeline.Limited, mcp.CodeLimited, "The call was not made: "+err.Error()+". Wait until those are decided or expire.")
	}
	reason, failure := s.authority.approvalFailure(s.req, err)
	s.recordRefusal(pipeline.CodeIfDisclosed(s.req, failure), id, reason)
	return failure
}

func (s approvalStep) denied(a *raftfsm.Approval) error {
	reason := cmp.Or(a.Decisions[len(a.Decisions)-1].Reason, "no reason was given")
	return s.refuse(a.ID, fmt.Sprintf("an approver denied it (%s)", reason), "Do not repeat it.")
}

// refuse audits that an approval does not let the call through, and returns the error for the model.
func (s approvalStep) refuse(id, reason, advice string) error {
	s.recordRefusal(mcp.CodeDenied, id, reason)
	return notMade(reason, advice)
}

func (s approvalStep) recordRefusal(code int, id, reason string) {
	record := s.newDenial(code)
	record.Approval = id
	s.appendDenial(record, reason)
}

func notMade(reason, advice string) error {
	return forModel(pipeline.Denied, mcp.CodeDenied, "The call was not made: "+reason+". "+advice)
}

// forModel returns an error that is sent as a failed tool result, because many clients do not show JSON-RPC errors to the model.
func forModel(status pipeline.Status, code int, text string) *pipeline.Error {
	return &pipeline.Error{Status: status, Code: code, Message: text, IsForModel: true}
}
