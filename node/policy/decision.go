package policy

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Decision is the result of a Request, with its explanation.
type Decision struct {
	Allowed bool
	// Approvers is set if the call may proceed once each of these roles, or ApproverUser, has approved it. It is sorted. Allowed is false
	// then, so that code which does not handle approvals denies the call.
	Approvers []string
	// Policies names the policies that determined the result. If Approvers is set, they are those that ask for the approval.
	Policies []string
	// Errors describes the evaluation errors that caused a denial.
	Errors []string
	// SuggestedPolicy is a suggested permit, set if no existing permit applies to the request.
	SuggestedPolicy string
	// Unmet names the permits that would allow the request if their conditions were true.
	Unmet []string
	// UnmetConditions holds the conditions of the permits in Unmet, as far as they may be shown to the caller.
	UnmetConditions []string
	// Causes says which arguments are missing, have the wrong type or are over a limit, for the policies in Unmet and Errors, and
	// for the limits in Policies. It also names a permit that has ended.
	Causes []string
	// DeniedPrincipal names the principal, agent or user, that has no permit. GroupsUnknown is copied from the request if a permit needs
	// groups.
	DeniedPrincipal, GroupsUnknown string
	// Shadow describes the result if the policies in trial mode (shadow policies) were enforced. It is empty if the result would be the same.
	Shadow string
	// UnknownFact explains that a policy needs the user's email address or an attribute, which is not known.
	UnknownFact string
	// Doubt names the disagreeing sources, if a doubtful fact about the user caused the result.
	Doubt string
	// Guarding is nil unless a rule with `after` concerns the request, so that the decision depends on Request.Marks.
	Guarding *Guarding

	trial *Decision // the result that Shadow describes
	// hints is Causes as worded for the caller. It is empty unless it tells how to correct the call for each policy in Unmet, or for
	// each limit in Policies.
	hints []string
}

// Reason explains a denial, or the need for an approval. Operators' policy tests match its text.
func (d Decision) Reason() string {
	reason := d.policyReason()
	if earlier := d.EarlierCall(); earlier != nil {
		reason += " " + earlier.Explain()
	}
	if d.Doubt != "" {
		reason += " (" + d.Doubt + ")"
	}
	return reason
}

// ReasonForCaller is Reason for the person or model that made the request. It calls the user "the user", because most ids mean nothing to
// their owners, and quotes Cedar only if the causes do not suffice. It leaves out the earlier call, whose server may be concealed.
func (d Decision) ReasonForCaller(r Request) string {
	d.Guarding = nil
	if d.DeniedPrincipal != "" {
		d.DeniedPrincipal = d.WhoLacksPermit(r)
	}
	if d.GroupsUnknown != "" || d.UnknownFact != "" || d.Doubt != "" {
		return d.Reason()
	}
	if r.Agent == raftfsm.AgentInteractive { // only the user needs a permit
		d.DeniedPrincipal = ""
	}
	if !d.IsCorrectable() {
		return d.Reason()
	}
	why := ", because " + strings.Join(d.hints, " and ")
	if len(d.Unmet) > 0 {
		why += " (policy " + strings.Join(d.Unmet, ", ") + ")"
	}
	d.Unmet, d.Causes = nil, nil
	return d.Reason() + why
}

// IsCorrectable reports whether ReasonForCaller tells how to make the arguments meet a permit's conditions or a limit.
func (d Decision) IsCorrectable() bool {
	return len(d.hints) > 0 && (len(d.Unmet) > 0 || len(d.Errors) == 0)
}

// WhoLacksPermit returns "the user" or "agent NAME", for a request that no policy permits.
func (d Decision) WhoLacksPermit(r Request) string {
	if agent := principals(r)[0].name; d.DeniedPrincipal == "" || d.DeniedPrincipal == agent {
		return agent
	}
	return "the user"
}

func (d Decision) policyReason() string {
	unmet, causes := "", ""
	if len(d.Causes) > 0 {
		causes = ": " + strings.Join(d.Causes, "; ")
	}
	if len(d.Unmet) > 0 {
		unmet = ": the conditions of " + strings.Join(d.Unmet, ", ") + " do not hold"
		if len(d.UnmetConditions) > 0 {
			unmet += " (" + strings.Join(d.UnmetConditions, "; ") + ")"
		}
	}
	switch {
	case len(d.Errors) > 0:
		return "a policy that forbids could not be evaluated: " + strings.Join(d.Errors, "; ") + causes
	case d.NeedsApproval():
		return "policy " + strings.Join(d.Policies, ", ") + " requires " + policytext.DescribeApprovers(d.Approvers)
	case len(d.Policies) > 0:
		return "forbidden by policy " + strings.Join(d.Policies, ", ") + causes
	case d.GroupsUnknown != "":
		return "no policy permits it to " + d.DeniedPrincipal + ", whose groups are not known: " + d.GroupsUnknown
	case d.UnknownFact != "":
		return "no policy permits it to " + d.DeniedPrincipal + ", and " + d.UnknownFact
	case d.DeniedPrincipal != "":
		return "no policy permits it to " + d.DeniedPrincipal + unmet + causes
	default:
		return "no policy permits it" + unmet + causes
	}
}

// withTrial adds the result that the call would have if the shadow policies were enforced.
func (d Decision) withTrial(trial Decision) Decision {
	d.trial, d.Shadow = nil, ""
	if trial.Allowed != d.Allowed || !slices.Equal(trial.Approvers, d.Approvers) {
		d.trial, d.Shadow = new(trial), trial.describeShadow()
	}
	return d
}

// onTrial returns the result that the call would have if the shadow policies were enforced.
func (d Decision) onTrial() Decision {
	if d.trial != nil {
		return *d.trial
	}
	return d
}

// describeShadow describes d as the result that a call would have if the shadow (trial) policies were enforced.
func (d Decision) describeShadow() string {
	if d.Allowed {
		return "would be allowed by " + strings.Join(d.Policies, ", ")
	}
	if d.NeedsApproval() {
		return "would need " + policytext.DescribeApprovers(d.Approvers) + ": policy " + strings.Join(d.Policies, ", ")
	}
	return "would be denied: " + d.Reason()
}
