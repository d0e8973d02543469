package proxy

import (
	"context"
	"crypto/rand"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/session"
	"github.com/sallyport-gateway/sallyport/node/gateway/upstream"
)

// This file passes an upstream's requests, such as elicitations, to a client whose session the gateway keeps.

// askedQuestion is a request that the client has been sent.
type askedQuestion struct {
	id       jsontext.Value
	response <-chan *mcp.Message
	forget   func() // must be called when the wait for the response is over
}

// ask sends the client a request on an event stream. The client responds in a new HTTP request, possibly to another node.
func ask(req *pipeline.Request, state pipeline.SessionState, method string, params jsontext.Value, out *pipeline.Response) (
	askedQuestion, error,
) {
	at := pipeline.Location{Node: req.Node.ID, Key: rand.Text()}
	asked := askedQuestion{id: at.RequestID()}
	asked.response, asked.forget = state.Ask(at.Key)
	if err := out.SendMessage(mcp.RequestBody(asked.id, method, params)); err != nil {
		asked.forget()
		return askedQuestion{}, err
	}
	return asked, nil
}

// relayRequest passes a session-based upstream's request, such as an elicitation, to the client. It sends the client's response back in the
// background.
func (p permitted) relayRequest(x *upstream.Exchange, m *mcp.Message, req *pipeline.Request, out *pipeline.Response) error {
	if !mcp.AcceptsRequest(req.Capabilities(), m.Method, m.Params()) {
		x.Session.Decline(x.Context(), p.permit, m)
		return nil
	}
	asked, err := ask(req, req.SessionState, m.Method, m.Params(), out)
	if err != nil {
		return err
	}
	cancelled := x.Questions().Add(mcp.RequestIDs{Upstream: m.ID, Client: asked.id})
	task.Go(func() {
		defer asked.forget()
		ctx, cancel := context.WithTimeout(x.Context(), session.InputTimeout)
		defer cancel()
		body := mcp.ErrorBody(m.ID, mcp.CodeInternal, "the client did not respond in time", nil)
		select {
		case r := <-asked.response:
			if err := task.Try(func() { body = p.permit.CheckedResponse(ctx, m.ID, r) }); err != nil {
				body = mcp.ErrorBody(m.ID, mcp.CodeInternal, err.Error(), nil)
			}
		case <-cancelled:
			return
		case <-ctx.Done():
		}
		_ = x.Respond(body) // ignore the error: if the upstream is unreachable, the call's own stream fails too
	})
	return nil
}

// askOutsideCall passes a request that the upstream sent on its session's GET stream to the client.
func askOutsideCall(s *upstream.Session, state pipeline.SessionState, m *mcp.Message, req *pipeline.Request, out *pipeline.Response) error {
	asked, err := ask(req, state, m.Method, m.Params(), out)
	if err == nil {
		s.AwaitResponse(mcp.RequestIDs{Upstream: m.ID, Client: asked.id}, asked.response, asked.forget)
	}
	return err
}

// relayCancellation tells the client, under the id that it knows, that the upstream has cancelled one of its own requests.
func relayCancellation(questions *upstream.Questions, m *mcp.Message, out *pipeline.Response) error {
	id := questions.Cancel(m.CancelID)
	if id == nil {
		return nil
	}
	return out.SendMessage(mcp.RequestBody(nil, m.Method, mcp.ObjectOrEmpty(m.Params()).Set("requestId", id).JSON()))
}
