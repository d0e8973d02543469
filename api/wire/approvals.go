package wire

import (
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// PathApprovals is the path of the requests for approval. No token can approve a call or read its arguments.
const PathApprovals = "/v1/approvals"

// CallApproval describes a request that users approve one tool call. It never contains the call's arguments.
type CallApproval struct {
	ID        string            `json:"id"`
	Status    ApprovalStatus    `json:"status" enum:"pending,approved,denied,used,expired,void,withdrawn"`
	Outcome   string            `json:"outcome,omitempty" enum:"ok,error,input_required,not_sent,unknown" doc:"What became of the call."`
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

// ApprovalStatus is the state of a request for approval.
type ApprovalStatus string

// IsOpen reports whether a request with this status can still be decided or used.
func (s ApprovalStatus) IsOpen() bool {
	return s == ApprovalStatus(raftfsm.ApprovalPending) || s == ApprovalStatus(raftfsm.ApprovalApproved)
}
