package approval

import (
	"cmp"
	"time"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Summary describes a request for approval to administrators and to the webhook. It never contains the call's arguments.
type Summary struct {
	ID        string            `json:"id"`
	Status    Status            `json:"status" enum:"pending,approved,denied,used,expired,void,withdrawn"`
	Outcome   Outcome           `json:"outcome,omitempty" enum:"ok,error,input_required,not_sent,unknown" doc:"What became of the call."`
	URL       string            `json:"url,omitempty" doc:"The page on which the request is decided."`
	Agent     string            `json:"agent"`
	User      string            `json:"user,omitempty" doc:"The user for whom the agent acts."`
	UserName  string            `json:"userName,omitempty"`
	Workload  string            `json:"workload,omitempty" doc:"The CI job or pod that acts as the agent, as IDP#SUB."`
	Claims    map[string]string `json:"claims,omitempty" doc:"The claims of the workload's token."`
	Caller    string            `json:"caller,omitempty" doc:"The user and their app, or the agent, in words."`
	Upstream  string            `json:"upstream"`
	Tool      string            `json:"tool"`
	Policies  []string          `json:"policies,omitempty" nullable:"false" doc:"The policies and checks that asked for approval."`
	Approvers []string          `json:"approvers" nullable:"false" doc:"The roles whose member must approve, or user for the call's user."`
	Decisions []UserDecision    `json:"decisions,omitempty" nullable:"false"`
	Created   time.Time         `json:"created"`
	Expires   time.Time         `json:"expires" doc:"When a pending request can no longer be decided, or an approved one no longer be used."`
	Announced bool              `json:"announced,omitempty" doc:"Whether the webhook has accepted the request."`
}

// UserDecision is one user's approval or denial.
type UserDecision struct {
	User     string    `json:"user"`
	UserName string    `json:"userName,omitempty"`
	Approved bool      `json:"approved"`
	Reason   string    `json:"reason,omitempty"`
	Time     time.Time `json:"time"`
}

// Summarize describes an approval as it is at the time now.
func Summarize(view raftfsm.View, a *raftfsm.Approval, now time.Time) Summary {
	s := Summary{
		ID: a.ID, Status: StatusOf(view, a, now), URL: URL(view, a.ID), Agent: a.Agent, User: a.User, Upstream: a.Upstream, Tool: a.Tool,
		Approvers: a.Approvers, Announced: a.Announced, Workload: a.Workload, Claims: a.Claims,
		Created: time.UnixMilli(a.CreateTime).UTC(), Expires: time.UnixMilli(a.ExpireTime).UTC(),
	}
	s.UserName = identity.UserName(view, a.User)
	s.Caller = identity.DescribeCaller(view, identity.DescribeWorkload(a.Agent, a.Workload), cmp.Or(s.UserName, a.User), a.Token)
	for _, asker := range a.Policies {
		s.Policies = append(s.Policies, withoutReason(asker))
	}
	if s.Status == Used {
		s.Outcome = cmp.Or(Outcome(a.Outcome), Unknown)
	}
	for _, d := range a.Decisions {
		s.Decisions = append(s.Decisions, UserDecision{
			User: d.User, UserName: identity.UserName(view, d.User), Approved: len(d.For) > 0, Reason: d.Reason, Time: time.UnixMilli(d.Time).UTC(),
		})
	}
	return s
}

// IsToolOff reports whether a request's tool is switched off, so that even an approved call would be denied.
func IsToolOff(view raftfsm.View, a *raftfsm.Approval, now time.Time) bool {
	off := policy.FindOffTools(view, now)
	return off.Has(a.Upstream, a.Tool)
}

// DescribeAwaited says in words whose approval is still missing, as in "a member of finance-leads". user is the name of a.User.
func DescribeAwaited(a *raftfsm.Approval, user string) (text string) {
	for i, approver := range Awaited(a) {
		if i > 0 {
			text += " and "
		}
		if approver == policytext.ApproverUser {
			text += user
		} else {
			text += "a member of " + approversName(approver)
		}
	}
	return text
}

// approversName returns the name by which people know a role of approvers. That is the group's, if the role only stands for a group.
func approversName(role string) string {
	group, _ := policytext.GroupOfApprovers(role)
	return cmp.Or(group, role)
}
