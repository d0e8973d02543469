package proxy

import (
	"context"
	"crypto/rand"
	"net/http"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/filter"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/repair"
	"github.com/sallyport-gateway/sallyport/node/gateway/session"
	"github.com/sallyport-gateway/sallyport/node/gateway/upstream"
)

// This file serves session-based (legacy) clients whose session the gateway keeps itself, because the upstream is stateless or the client
// calls /mcp.

var (
	errCannotAsk    = pipeline.NewFault("asks for input that this client cannot give")
	errKeepsAsking  = pipeline.NewFault("keeps asking for more input")
	errInputTimeout = pipeline.NewFault("asked for input that did not come in time")
)

// sessionParams returns the params to send to the upstream. It removes requestState and inputResponses, which only the gateway may send
// for a client with a session.
func sessionParams(req *pipeline.Request, f *filter.Filter) (mcp.Object, error) {
	params := req.Message.ParamMembers()
	return f.WithUpstreamCursor(f.WithUpstreamTaskIDs(params).Set("requestState", nil).Set("inputResponses", nil))
}

// legacyToModern sends a session-based client's call to a stateless upstream. Each time the upstream's result asks for input, it asks the
// client and repeats the call with the answers.
func (p permitted) legacyToModern(ctx context.Context, req *pipeline.Request, out *pipeline.Response) error {
	f := p.filters.For(req, &out.Outcome, p.permit)
	params, err := sessionParams(req, &f)
	if err != nil {
		return err
	}
	if err := p.servers.Admit(ctx, p.permit, nil); err != nil {
		return err
	}
	if req.Is("tools/call") {
		p.learnTool(ctx, req)
	}
	f.FromModern, params = true, params.Set("task", nil) // tasks are not translated between the eras
	for range upstream.MaxInputRequests {
		inputRequired, err := p.callModern(ctx, req, params, &f, out)
		if inputRequired == nil || err != nil {
			return err
		}
		responses, err := collectInput(ctx, req, inputRequired.Get("inputRequests"), out)
		input := responses.JSON()
		if err == nil && len(responses) > 0 {
			input, err = p.permit.CheckInput(ctx, input)
		}
		if err == nil {
			err = p.permit.RecordRepeat(ctx)
		}
		if err != nil {
			return err
		}
		params = params.Set("inputResponses", input).Set("requestState", inputRequired.Get("requestState"))
	}
	return errKeepsAsking
}

// callModern sends one request to a stateless upstream and passes the reply to the client. If the result asks for input, callModern returns
// that result instead.
func (p permitted) callModern(
	ctx context.Context, req *pipeline.Request, params mcp.Object, f *filter.Filter, out *pipeline.Response,
) (inputRequired mcp.Object, err error) {
	id, envelope := mcp.Quote(rand.Text()), req.Envelope()
	envelope.LogLevel = req.SessionState.Level()
	call := upstream.ModernRequest(envelope, id, req.Message.Method, params)
	call.IsCall = true
	p.setParamHeaders(call.Header, req)
	resp, err := p.servers.Do(ctx, p.permit, call)
	if err != nil {
		return nil, err
	}
	defer upstream.Discard(resp)
	in, err := upstream.NewStream(resp)
	if err != nil {
		return nil, err
	}
	err = deliver(source{Stream: in, awaited: id}, f, out, func(_ upstream.Event, m *mcp.Message) (done bool, err error) {
		switch {
		case m == nil:
		case m.Kind == mcp.Response:
			result := mcp.ObjectOrEmpty(m.Result)
			if kind, _ := result.Text("resultType"); kind == "input_required" {
				inputRequired = result
				return true, nil
			}
			return true, replyToLegacy(m, req, f, out)
		case m.Method == "notifications/progress", m.Method == "notifications/message":
			err = out.SendMessage(mcp.RequestBody(nil, m.Method, m.Params()))
		}
		return false, err
	})
	return inputRequired, err
}

func replyToLegacy(m *mcp.Message, req *pipeline.Request, f *filter.Filter, out *pipeline.Response) error {
	if m.Error != nil {
		return out.Reply(http.StatusOK, f.Error(m))
	}
	result, err := f.Result(m)
	if err == nil {
		result, err = mcp.LegacyResult(result)
	}
	if err != nil {
		return err
	}
	if req.Is("tools/call") || req.Is("tasks/result") {
		result = repair.LegacyToolResult(result, out.Outline)
	}
	return out.Reply(http.StatusOK, mcp.ResultBody(req.Message.ID, result.JSON()))
}

// collectInput asks the client for all of inputRequests, and returns the inputResponses.
func collectInput(ctx context.Context, req *pipeline.Request, inputRequests jsontext.Value, out *pipeline.Response) (mcp.Object, error) {
	requests, err := mcp.ParseObject(inputRequests)
	isMalformed := err != nil && inputRequests != nil
	if isMalformed || len(requests) > upstream.MaxInputRequests || (len(requests) > 0 && req.Client.AcceptsOnlyJSON) {
		return nil, errCannotAsk
	}
	methods, pending := make([]string, len(requests)), make([]<-chan *mcp.Message, len(requests))
	for i, member := range requests {
		request := mcp.ObjectOrEmpty(member.Value)
		methods[i], _ = request.Text("method")
		if !mcp.AcceptsRequest(req.Capabilities(), methods[i], request.Get("params")) {
			return nil, errCannotAsk
		}
		asked, err := ask(req, req.SessionState, methods[i], request.Get("params"), out)
		if err != nil {
			return nil, err
		}
		defer asked.forget()
		pending[i] = asked.response
	}
	ctx, cancel := context.WithTimeoutCause(ctx, session.InputTimeout, errInputTimeout)
	defer cancel()
	for i := range requests {
		select {
		case response := <-pending[i]:
			requests[i].Value, err = mcp.ResponseAsInput(methods[i], response)
			if err != nil {
				return nil, err
			}
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	return requests, nil
}

// legacyToLegacy sends a session-based client's call to a session-based upstream, in an upstream session that the gateway has opened for
// that client.
func (p permitted) legacyToLegacy(ctx context.Context, req *pipeline.Request, out *pipeline.Response) error {
	f := p.filters.For(req, &out.Outcome, p.permit)
	clientToken := req.Message.Meta.ProgressToken
	buildParams := func(id jsontext.Value) (mcp.Object, error) {
		params, err := sessionParams(req, &f)
		if err != nil {
			return nil, err
		}
		if clientToken != nil { // replace the client's progress token, because it must be unique within the upstream's session
			meta := mcp.ObjectOrEmpty(req.Message.Meta.Raw)
			params = params.SetObject("_meta", meta.Set("progressToken", id))
		}
		return params, nil
	}
	return p.servers.Call(ctx, p.permit, req.SessionState.Level, "", buildParams, func(x *upstream.Exchange) error {
		return p.deliverToLegacy(x, req, &f, out)
	})
}

// deliverToLegacy passes the upstream's messages for a call to a session-based client, and ends x.
func (p permitted) deliverToLegacy(x *upstream.Exchange, req *pipeline.Request, f *filter.Filter, out *pipeline.Response) error {
	defer x.End()
	f.Session = x.Session
	clientToken := req.Message.Meta.ProgressToken
	return deliver(sourceOf(x), f, out, func(e upstream.Event, m *mcp.Message) (done bool, err error) {
		switch {
		case m == nil, m.Method == "notifications/tasks/status": // it has the upstream's task id, and clients poll for the status
		case m.Kind == mcp.Response:
			x.Finish()
			return true, replyToLegacy(m, req, f, out)
		case m.Kind == mcp.Request && req.Client.AcceptsOnlyJSON:
			x.Session.Decline(x.Context(), p.permit, m)
		case m.Kind == mcp.Request && e.OutOfBand:
			err = askOutsideCall(x.Session, req.SessionState, m, req, out)
		case m.Kind == mcp.Request:
			err = p.relayRequest(x, m, req, out)
		case m.Method == "notifications/progress":
			if body := mcp.WithProgressToken(m, clientToken); clientToken != nil && body != nil {
				err = out.SendMessage(body)
			}
		case m.Method == "notifications/cancelled":
			err = relayCancellation(x.Questions(), m, out)
		case m.Kind == mcp.Notification:
			err = out.SendMessage(mcp.RequestBody(nil, m.Method, m.Params()))
		}
		return false, err
	})
}
