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

// readMessage reads the body of a POST, unless the caller's limits or the node's memory budget refuse it. A call then waits for its turn
// in a burst.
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
	if !req.IsAboutItem() {
		return nil
	}
	in.call = req.Payer()
	return in.call.BeginCall(in.response.Guard.Context())
}

// admit charges a routed request until it ends. An idle stream has limits of its own, and the subrequests of a list are covered by that
// list's charge.
func (in *inbound) admit(req *pipeline.Request) (err error) {
	if req.IsStream() {
		return nil
	}
	call := budget.Call{Upstream: req.Upstream.Name, Size: req.HeldBytes(), IsControl: in.gateway.isControl(req), Upload: &in.upload.Charge}
	if req.IsAboutItem() && !call.IsControl {
		err = req.Payer().CheckBacklog()
	}
	if err == nil {
		in.admission, err = req.Payer().Admit(call)
	}
	if err != nil {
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
