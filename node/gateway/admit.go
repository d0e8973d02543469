package gateway

import (
	"context"
	"errors"
	"net/http"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
	"github.com/sallyport-gateway/sallyport/internal/turn"
	"github.com/sallyport-gateway/sallyport/node/gateway/budget"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// This file admits requests to the node's processors and its memory budget. A refusal comes before anything is sent, charged to a limit
// or approved.

// AdmitLargeBody implements downstream.Gate.
func (in *inbound) AdmitLargeBody() (err error) {
	in.request.Client.Slots, err = in.gateway.authority.ReserveSlots(&in.request)
	return err
}

// readMessage reads the body of a POST, unless the caller's limits or the node's memory budget refuse it.
func (in *inbound) readMessage(w http.ResponseWriter, r *http.Request) (err error) {
	req := &in.request
	req.Client.Body, err = in.upload.ReadMessage(w, r, req.Payer(), in, &in.message)
	if e, ok := errors.AsType[*pipeline.Error](err); ok && e.Status == pipeline.Limited {
		in.gateway.authority.RecordShed(req, &in.response, err)
	}
	if err != nil {
		return err
	}
	req.Message, req.Body = &in.message, buffer.Whole(req.Client.Body)
	return nil
}

// route finds the upstream of a request at /mcp. Routing counts against the memory budget only if it has to wait for a list.
func (in *inbound) route(req *pipeline.Request) (*pipeline.Request, error) {
	routed, err := in.gateway.aggregate.Route(in.response.Guard, req)
	return routed, in.shedIfFull(routed, err)
}

// admit waits for a routed request's turn, and charges the request until it ends. An idle stream has limits of its own, and the
// subrequests of a list are covered by that list's charge.
func (in *inbound) admit(req *pipeline.Request) (err error) {
	call := budget.Call{Upstream: req.Upstream.Name, Size: req.HeldBytes(), IsControl: in.gateway.isControl(req), Upload: &in.upload.Charge}
	if call.IsControl {
		err = in.awaitTurnIfRoom(req, call.Size)
	} else {
		err = in.awaitTurn(req, call.Size)
	}
	// Check the backlog only after the wait, because the first results of a burst may have piled up during it.
	if err == nil && req.IsAboutItem() && !call.IsControl {
		err = req.Payer().CheckBacklog()
	}
	if err == nil && !req.IsStream() {
		in.admission, err = req.Payer().Admit(call)
	}
	return in.shedIfFull(req, err)
}

// awaitTurn waits for the first turn of a request that holds size bytes, unless too many of the caller's requests are waiting.
func (in *inbound) awaitTurn(req *pipeline.Request, size int64) error {
	if !req.Node.Turns.IsBusy() {
		return nil
	}
	if err := req.Payer().BeginWait(size); err != nil {
		return err
	}
	defer req.Payer().EndWait(size)
	return req.AwaitTurn(in.response.Guard.Context(), laneOf(req))
}

// awaitTurnIfRoom is like awaitTurn, but a request that cannot wait goes on at once. It uses the lane of calls, so that a cancellation
// stays behind the call that it names.
func (in *inbound) awaitTurnIfRoom(req *pipeline.Request, size int64) error {
	if !req.Node.Turns.IsBusy() || !req.Payer().TryBeginWait(size) {
		return nil
	}
	defer req.Payer().EndWait(size)
	return req.AwaitTurn(in.response.Guard.Context(), turn.Calls)
}

// awaitTurnToRefuse delays the refusal of a request until its turn, so that a flood of bad requests cannot take all the CPU. A request
// that is refused because of a limit does not wait, since it must give up its memory at once.
func (in *inbound) awaitTurnToRefuse(ctx context.Context, reason error) {
	req := &in.request
	if in.response.Guard == nil {
		req.Node.Turns.WaitToRefuse(ctx, req.Client.AuditAddr)
	} else if e, ok := errors.AsType[*pipeline.Error](reason); !ok || e.Status != pipeline.Limited {
		_ = in.awaitTurnIfRoom(req, req.HeldBytes()) // the refusal is due in any case
	}
}

func laneOf(req *pipeline.Request) turn.Lane {
	if req.IsStream() || (req.IsAboutUpstream() && !req.Is("ping")) {
		return turn.Starts
	}
	return turn.Calls
}

// shedIfFull records a refusal by the budget, and turns it into the client's error. It returns any other error unchanged.
func (in *inbound) shedIfFull(req *pipeline.Request, err error) error {
	if errors.Is(err, budget.ErrCrowded) || errors.Is(err, budget.ErrFull) {
		err = pipeline.Overloaded(err)
		in.gateway.authority.RecordShed(req, &in.response, err)
	}
	return err
}

// isControl reports whether a request lets earlier calls continue or end: it cancels them, or answers the question of a waiting call.
//
// An answer to the question of a stateless upstream does not count. No call is waiting for it: the client sends the whole call again with
// the answer, and many of those could crowd out cancellations.
func (g *Gateway) isControl(req *pipeline.Request) bool {
	switch req.Method() {
	case http.MethodDelete, "notifications/cancelled", "response", "tasks/cancel", "tasks/update":
		return true
	}
	if req.Message == nil || !req.Message.HasState {
		return false
	}
	_, isResumed := g.sealer.Continues(req)
	return isResumed
}
