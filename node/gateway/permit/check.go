package permit

import (
	"context"
	"slices"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/credential/assertion"
	"github.com/sallyport-gateway/sallyport/node/gateway/check"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/node/policy/approval"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// checkArguments sends the request's redacted arguments and its input to the external checks that apply. If one asks for an approval, the
// approver of that check is added to d.approvers.
func (d *Authorized) checkArguments(ctx context.Context) error {
	a := d.authority
	req := d.req
	if req.Checks.IsEmpty() || req.Message == nil || req.IsOwnResponse {
		return nil
	}
	query := req.RedactionQuery()
	query.Arguments = true
	selected := a.selectChecks(req, query)
	if selected == nil {
		return nil
	}
	payload, hasPayload := clientPayload(req)
	if !hasPayload {
		return nil
	}
	call := a.checkCall(req, query, d.out.Outcome.Trace, payload)
	call.MayAsk = req.Is("tools/call")
	outcome, err := d.checkForms(ctx, selected, *call)
	d.checked = outcome
	if err != nil {
		d.recordError(err)
		return err
	}
	if _, err := d.out.Guard.Check(); err != nil { // the services may have taken seconds
		return err
	}
	if outcome.Refusal != nil {
		d.recordError(outcome.Refusal)
		return outcome.Refusal
	}
	d.approvers = append(slices.Clip(d.approvers), outcome.Approvers...)
	return nil
}

// askedBy names the policies and checks that ask for an approval.
func (d *Authorized) askedBy() []string {
	var names []string
	if d.decision.NeedsApproval() {
		names = d.decision.Policies
	}
	names = slices.Concat(names, d.checked.Asking)
	return names[:min(len(names), approval.MaxAskers)]
}

// clientPayload returns the data that a message takes to the upstream. hasPayload is false if the message is not subject to checks.
func clientPayload(req *pipeline.Request) (payload check.Payload, hasPayload bool) {
	m := req.Message
	if m.Kind == mcp.Response {
		payload.Input = responseAsInput(m)
		return payload, payload.Input != nil
	}
	// An extension method has no arguments member either.
	if (m.Item() == "" && !req.IsTaskRequest() && !req.Is("tools/call")) || req.Is("completion/complete") {
		payload.Arguments = m.Params()
	} else {
		payload.Arguments = m.Arguments
		payload.Other = m.OtherParams()
	}
	if m.HasInput {
		params := m.ParamMembers()
		payload.Input = params.Get("inputResponses")
	}
	return payload, req.IsAboutItem() && (!req.IsTaskRequest() || !payload.IsEmpty())
}

// responseAsInput gives a session-based client's response the form of inputResponses. It returns nil for the empty response to a ping.
func responseAsInput(m *mcp.Message) jsontext.Value {
	switch {
	case m.Error != nil:
		return mcp.Object{{Name: "error", Value: m.Error}}.JSON()
	case string(m.Result) == "{}":
		return nil
	}
	return mcp.Object{{Name: "response", Value: m.Result}}.JSON()
}

// CheckInput is checkArguments for input that the gateway has collected from a session-based client while the call was running. An approval
// that the call has received still counts, but no new one can be requested. It returns the input that the upstream may get.
func (p *Permit) CheckInput(ctx context.Context, inputResponses jsontext.Value) (jsontext.Value, error) {
	masks, err := p.runInputChecks(ctx, inputResponses)
	if masks != nil && err == nil {
		inputResponses, _, err = masks.Arguments(inputResponses)
	}
	return inputResponses, err
}

// runInputChecks audits the decisions on a client's input, and returns the rules that mask what the checks hide, or nil.
func (p *Permit) runInputChecks(ctx context.Context, inputResponses jsontext.Value) (*redaction.Rules, error) {
	a := p.authority
	query := p.req.RedactionQuery()
	query.Arguments = true
	selected := a.selectChecks(p.req, query)
	if selected == nil || inputResponses == nil {
		return nil, nil
	}
	call := a.checkCall(p.req, query, p.record.Trace, check.Payload{Input: inputResponses})
	if p.req.Message != nil {
		call.Arguments = p.req.Message.Arguments
		call.MayAsk = p.req.Is("tools/call")
	}
	outcome := a.cfg.Checks.Run(ctx, selected, call)
	if outcome.Refusal == nil && !containsAll(p.approvers, outcome.Approvers) {
		outcome.Refusal = &check.Error{Message: "a check asks for an approval, which a call cannot get once it is running"}
	}
	record := a.cfg.Auditor.newRecord(p.req, p.record.Trace, auditrecord.Allowed, policy.Decision{})
	record.Method = "response"
	record.Checks = outcome.Notes
	if outcome.Refusal == nil {
		return redaction.MaskLiterals(outcome.Hide), a.cfg.Auditor.recordUse(ctx, record)
	}
	record.Decision = auditrecord.Denied
	a.cfg.Auditor.appendDenial(audit.DeniedCaller{Kind: auditrecord.KindUse, Agent: record.Agent}, record, outcome.Refusal.Error())
	return nil, outcome.Refusal
}

// CheckedResponse returns the response to the upstream's request id: the client's response m with the checks' masks, or an error if the
// checks refuse it.
func (p *Permit) CheckedResponse(ctx context.Context, id jsontext.Value, m *mcp.Message) []byte {
	masks, err := p.runInputChecks(ctx, responseAsInput(m))
	if masks != nil && err == nil {
		m, _, err = maskResponse(masks, m)
	}
	if err != nil {
		return mcp.WithheldResponse(id)
	}
	return mcp.ResponseTo(id, m)
}

// HasChecks reports whether an external check applies to the data that query describes.
func (p *Permit) HasChecks(req *pipeline.Request, query redaction.Call) bool {
	return p.authority.hasChecks(req, query)
}

func (a *Authority) hasChecks(req *pipeline.Request, query redaction.Call) bool {
	return (!req.Checks.IsEmpty() || query.Version == redaction.Version{}) && a.selectChecks(req, query) != nil
}

// CheckResult sends a redacted result or error to the external checks that query selects, and notes their decisions in outcome. req is the
// request that the result answers, which on a resumed stream is not the permit's. The caller must apply masks, unless that is nil.
func (p *Permit) CheckResult(
	req *pipeline.Request, query redaction.Call, payload check.Payload, outcome *pipeline.Outcome,
) (masks *redaction.Rules, _ error) {
	a := p.authority
	selected := a.selectChecks(req, query)
	if selected == nil {
		return nil, nil
	}
	decided := a.cfg.Checks.Run(p.Context(), selected, a.checkCall(req, query, outcome.Trace, payload))
	outcome.AddChecks(decided.Notes)
	if err := p.guard.Wait(); err != nil { // the services may have taken seconds
		return nil, err
	}
	if decided.Refusal != nil {
		return nil, decided.Refusal
	}
	return redaction.MaskLiterals(decided.Hide), nil
}

func (a *Authority) selectChecks(req *pipeline.Request, query redaction.Call) check.Selection {
	if query.Version == (redaction.Version{}) { // a stream follows the current checks, as it follows the current redactions
		return a.cfg.Checks.Select(check.Version{}, query)
	}
	return a.cfg.Checks.Select(req.Checks, query)
}

func (a *Authority) checkCall(req *pipeline.Request, query redaction.Call, trace string, payload check.Payload) *check.Call {
	call := &check.Call{
		Agent: query.Agent, User: query.User, Upstream: query.Upstream, Method: req.Method(), Trace: trace, Payload: payload,
		Assert: func(ctx context.Context, c *raftfsm.Check) (crypto.Secret, error) {
			token, err := a.cfg.Assertions.Get(ctx, assertion.RecipientOfCheck(c), req.Caller, forwardedCall(req))
			if err != nil {
				return crypto.Secret{}, err
			}
			return token.JWT, nil
		},
	}
	if query.User != "" && query.GroupsUnknown == "" {
		call.Groups = append([]string{}, query.Groups...)
		call.DoubtfulGroups = query.Doubts.Groups()
	}
	switch {
	case query.Tool != "": // also for a request about the tool's task
		call.Method = "tools/call"
		call.Item = query.Tool
	case req.Message != nil:
		call.Item = req.Message.Item()
	}
	return call
}
