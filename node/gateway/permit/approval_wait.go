package permit

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/policy/approval"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// defaultWait is how long a call waits for its approval, unless the Cluster resource says otherwise. The official SDKs give up after 60
// seconds, within which an approved call must also have run.
const defaultWait = 20 * time.Second

var errWaitedEnough = errors.New("the approval did not come while the call waited")

// await waits for the decision on a request, and returns the error that says what became of it. If the caller's own user has yet to
// confirm, only the client can tell them, so it waits only after they have agreed to open the page.
func (s approvalStep) await(ctx context.Context, id string) error {
	cfg := &s.authority.cfg
	link := approval.URL(cfg.State.Read(), id)
	limit := defaultWait
	if settings, ok := cfg.State.Read().Settings(); ok && settings.ApprovalWaitMillis > 0 {
		limit = time.Duration(settings.ApprovalWaitMillis) * time.Millisecond
	}
	wait, done := context.WithTimeoutCause(ctx, limit, errWaitedEnough)
	defer done()
	status := approval.Pending
	var a *raftfsm.Approval
	awaited := s.approvers
	for isFirst := true; ; isFirst = false {
		view := cfg.State.Read()
		ok := false
		changed := view.WatchApprovals()
		if a, ok = view.Approval(id); ok { // otherwise this node has not applied the request yet
			status = approval.StatusOf(view, a, time.Now())
			awaited = approval.Awaited(a)
		}
		if status != approval.Pending || wait.Err() != nil ||
			(slices.Contains(awaited, policytext.ApproverUser) && s.req.ConfirmAction != "accept") {
			break
		}
		if isFirst {
			if err := reportWaiting(s.req, s.out, "Waiting for "+policytext.DescribeApprovers(awaited)+": "+link); err != nil {
				return err
			}
		}
		_ = changed.Wait(wait) // look once more when the wait has ended
	}
	if cause := context.Cause(wait); cause != nil && cause != errWaitedEnough {
		return cause
	}
	switch status {
	case approval.Approved:
		again := *s.received
		again.Began = time.Now()
		again.CallerCharged = true
		again.UpstreamCharged = true
		again.Approval.ID = id
		return &ApprovedError{&again}
	case approval.Pending:
		return s.stillPending(id, link, awaited)
	case approval.Denied:
		return s.denied(a)
	case approval.Withdrawn:
		return s.refuse(id, "the request for its approval was withdrawn", "Do not repeat it unless the user asks you to.")
	}
	return s.fail(id, approval.ErrNotUsable)
}

// stillPending returns the error that gives the client the link to a request.
func (s approvalStep) stillPending(id, link string, awaited []string) error {
	cause := ""
	if earlier := s.visibleEarlierCall(); earlier != nil {
		cause = " because of " + earlier.Describe()
	}
	e := forModel(pipeline.AwaitsApproval, mcp.CodeDenied,
		"The call has not been made yet: it needs "+policytext.DescribeApprovers(awaited)+cause+
			", and approval is pending at "+link+" . Show that link to the user. Then repeat the same call with exactly the same arguments.")
	e.URL = link
	// After an elicitation, a client would repeat the call without the state and the input that the upstream has asked for.
	if m := s.req.Message; slices.Contains(awaited, policytext.ApproverUser) && s.req.ConfirmAction == "" && !m.HasState && !m.HasInput {
		e.Confirm = &pipeline.ConnectPrompt{Reason: "a call to " + s.call.Upstream + " waits for your confirmation" + cause, URL: link}
		e.Confirm.Awaited = pipeline.Awaited{Approval: id, Deadline: time.Now().Add(approval.DecideWithin).UnixMilli()}
	}
	return e
}

// reportWaiting shows the link at once in a client that displays progress.
func reportWaiting(req *pipeline.Request, out *pipeline.Response, text string) error {
	token := req.Message.Meta.ProgressToken
	if token == nil {
		return nil
	}
	params := mcp.Object{
		{Name: "progressToken", Value: token}, {Name: "progress", Value: jsontext.Value("0")}, {Name: "message", Value: mcp.Quote(text)},
	}
	return out.SendMessage(mcp.RequestBody(nil, "notifications/progress", params.JSON()))
}
