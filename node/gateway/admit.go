package gateway

import (
	"errors"
	"net/http"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
	"github.com/sallyport-gateway/sallyport/node/gateway/budget"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// This file admits requests against the node's memory budget. A refusal comes before anything is sent, charged to a limit or approved.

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

// route finds the upstream of a request at /mcp. That is charged only if it has to wait for a list.
func (in *inbound) route(req *pipeline.Request) (*pipeline.Request, error) {
	routed, err := in.gateway.aggregate.Route(in.response.Guard, req)
	return routed, in.shedIfFull(routed, err)
}

// admit charges a routed request until it ends. An idle stream has limits of its own, and the subrequests of a list are covered by that
// list's charge.
func (in *inbound) admit(req *pipeline.Request) (err error) {
	if req.IsStream() {
		return nil
	}
	call := budget.Call{Upstream: req.Upstream.Name, Size: req.HeldBytes(), IsControl: in.gateway.isControl(req), Upload: &in.upload.Charge}
	if req.IsAboutItem() && !call.IsControl {
		err = in.awaitTurn(req.Payer(), call.Size)
	}
	if err == nil {
		in.admission, err = req.Payer().Admit(call)
	}
	return in.shedIfFull(req, err)
}

// awaitTurn paces a call in a burst, and then checks that the caller's earlier results have not piled up meanwhile.
func (in *inbound) awaitTurn(payer budget.Payer, size int64) error {
	in.call = payer
	if err := payer.BeginCall(in.response.Guard.Context(), size); err != nil {
		return err
	}
	return payer.CheckBacklog()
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
// The answer to a stateless upstream is no such request. It is a whole call, for which nothing waits, and could crowd out cancellations.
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
