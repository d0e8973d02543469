package pipeline

import (
	"encoding/json"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// approvedPrefix begins the requestState of a call that has spent an approval. Other sealed values contain no dot.
const approvedPrefix = "approved."

// ApprovalRound names an approval, and says how many requests its call has already made with it.
type ApprovalRound struct {
	ID    string `json:"i"`
	Round uint32 `json:"r"`
	// State is the requestState with which a later round has arrived.
	State string `json:"-"`
}

// approvedState is the content of such a requestState. It encloses the state that the client would otherwise have got, so the client
// cannot replay that state without the approval being checked.
type approvedState struct {
	ApprovalRound
	Inner *string `json:"s,omitempty"`
}

// SealApproval returns a reply unchanged, unless it asks for input. It then gives the reply a requestState with which one retry can
// continue the approved call, and returns that state too.
func (s Sealer) SealApproval(req *Request, next ApprovalRound, reply []byte) (_ []byte, requestState string, _ error) {
	message := mcp.ObjectOrEmpty(reply)
	result := mcp.ObjectOrEmpty(message.Get("result"))
	if kind, _ := result.Text("resultType"); kind != "input_required" {
		return reply, "", nil
	}
	state := approvedState{ApprovalRound: next}
	if inner, ok := result.Text("requestState"); ok {
		state.Inner = &inner
	}
	text, _ := json.Marshal(state) // cannot fail
	sealed, err := s.SealState(req, ApprovedCall, string(text))
	requestState = approvedPrefix + sealed
	return message.SetObject("result", result.Set("requestState", mcp.Quote(requestState))).JSON(), requestState, err
}

// WithApproval undoes SealApproval for a retry. It returns a copy of the request with Approval set, and with the enclosed requestState.
func (s Sealer) WithApproval(req *Request) (*Request, error) {
	if !req.Modern || !req.Is("tools/call") || !strings.HasPrefix(req.Message.RequestState, approvedPrefix) {
		return req, nil
	}
	text, err := s.openState(req, ApprovedCall, strings.TrimPrefix(req.Message.RequestState, approvedPrefix))
	if err != nil {
		return nil, err
	}
	var state approvedState
	if err := json.Unmarshal([]byte(text), &state); err != nil {
		return nil, err
	}
	params := req.Message.ParamMembers()
	if params = params.Set("requestState", nil); state.Inner != nil {
		params = params.Set("requestState", mcp.Quote(*state.Inner))
	}
	opened, err := req.WithParams(params)
	if err == nil {
		opened.Approval = state.ApprovalRound
		opened.Approval.State = req.Message.RequestState
	}
	return opened, err
}
