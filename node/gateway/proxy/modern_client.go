package proxy

import (
	"context"
	"crypto/rand"
	"net/http"
	"slices"
	"strconv"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/downstream"
	"github.com/sallyport-gateway/sallyport/node/gateway/filter"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/prefix"
	"github.com/sallyport-gateway/sallyport/node/gateway/upstream"
)

// upstreamInput is the key in inputRequests and inputResponses under which a session-based upstream's request is passed to a stateless
// client. One key suffices, because only one such request is pending at a time.
const upstreamInput = "upstream"

// modernToLegacy serves a stateless (modern) client's request in a pooled session at a session-based (legacy) upstream.
func (p permitted) modernToLegacy(ctx context.Context, req *pipeline.Request, out *pipeline.Response) error {
	m := req.Message
	if m.Kind == mcp.Notification {
		return out.Accept() // drop the notification, because it cannot refer to anything in the upstream's session
	}
	if err := downstream.RequireCapabilities(req); err != nil {
		return err
	}
	f := p.filters.For(req, &out.Outcome, p.permit)
	if m.HasState {
		return p.resume(ctx, req, &f, out)
	}
	switch m.Method {
	case "server/discover":
		return p.discoverFromSession(ctx, req, &f, out)
	case "subscriptions/listen":
		return p.listenInSession(ctx, req, &f, out)
	}
	unsealed, err := f.WithUpstreamCursor(nil)
	if err != nil {
		return err
	}
	cursor, _ := unsealed.Text("cursor")
	logLevel := func() string { return m.Meta.LogLevel }
	buildParams := func(id jsontext.Value) (mcp.Object, error) {
		params, err := mcp.LegacyParams(m, id)
		if err != nil {
			return nil, pipeline.Invalid(mcp.CodeInvalidParams, err.Error())
		}
		if m.Cursor == "" {
			return params, nil
		}
		return params.Set("cursor", mcp.Quote(cursor)), nil
	}
	return p.servers.Call(ctx, p.permit, logLevel, cursor, buildParams, func(x *upstream.Exchange) error {
		return p.deliverToModern(x, req, &f, out)
	})
}

// discoverFromSession serves server/discover, which a session-based upstream does not have, from a pooled session.
func (p permitted) discoverFromSession(ctx context.Context, req *pipeline.Request, f *filter.Filter, out *pipeline.Response) error {
	initialized, err := p.servers.InitializeResult(ctx, p.permit)
	if err != nil {
		return err
	}
	if _, err := out.Guard.Check(); err != nil { // check revocation and freshness here, because no request is sent that would check them
		return err
	}
	result, err := f.FreshDiscovery(mcp.DiscoverResult(slices.Clone(initialized)))
	if err != nil {
		return err
	}
	return out.Result(req, result)
}

// listenInSession serves subscriptions/listen from a pooled session, and then from each session that replaces it.
func (p permitted) listenInSession(ctx context.Context, req *pipeline.Request, f *filter.Filter, out *pipeline.Response) error {
	s, err := p.servers.Session(ctx, p.permit)
	for ; s != nil; s = p.servers.Successor(err) {
		err = p.relaySubscription(ctx, s, req, f, out)
	}
	return err
}

// relaySubscription passes a session's notifications on until the subscription ends, and releases the session.
func (p permitted) relaySubscription(
	ctx context.Context, s *upstream.Session, req *pipeline.Request, f *filter.Filter, out *pipeline.Response,
) error {
	defer s.Release()
	// A subscription on behalf of a client with a session feeds that client's GET stream, which can also carry requests and log messages.
	state, hasSession := p.sessions.State(req)
	if hasSession && !req.IsShared {
		if err := s.SetLogLevel(ctx, p.permit, state.Level); err != nil {
			return err
		}
	}
	onRefusal := func(uri string, code int) {
		if hasSession {
			p.sessions.NoteRefusal(req, prefix.URI(req.Upstream.Name, uri), code)
		}
	}
	return downstream.Feed(ctx, func(taking context.Context) error {
		in, unsubscribe, err := s.Subscribe(taking, p.permit, req.Message, hasSession, onRefusal)
		if err != nil {
			return err
		}
		defer unsubscribe()
		from := source{Stream: in, awaited: req.Message.ID, isLongLived: true}
		from.respond = func(body []byte) error { return s.Respond(ctx, p.permit, body) }
		return deliver(from, f, out, relayOutsideCall(s, state, req, out))
	})
}

// relayOutsideCall returns the relay for the messages of a subscription.
func relayOutsideCall(s *upstream.Session, state pipeline.SessionState, req *pipeline.Request, out *pipeline.Response) relay {
	return func(e upstream.Event, m *mcp.Message) (done bool, err error) {
		switch {
		case m == nil:
		case m.Kind == mcp.Request:
			err = askOutsideCall(s, state, m, req, out)
		case m.Method == "notifications/cancelled":
			err = relayCancellation(s.Questions(), m, out)
		default:
			err = out.Send(e.Event)
		}
		return false, err
	}
}

// deliverToModern translates the upstream's messages for a call and passes them to a stateless client. It ends x, or suspends x if the
// upstream asks for input.
func (p permitted) deliverToModern(x *upstream.Exchange, req *pipeline.Request, f *filter.Filter, out *pipeline.Response) error {
	var question *mcp.Message
	err := deliver(sourceOf(x), f, out, func(_ upstream.Event, m *mcp.Message) (done bool, err error) {
		switch {
		case m == nil:
		case m.Kind == mcp.Response:
			x.Finish()
			x.AwaitNextPage(m.Result)
			return true, replyToModern(m, req, f, out)
		case m.Kind == mcp.Request:
			if mcp.MayAskForInput(req.Message.Method) && mcp.AcceptsRequest(req.Capabilities(), m.Method, m.Params()) {
				question = m
				return true, nil
			}
			x.Session.PassOn(x.Context(), p.permit, m)
		case m.Kind == mcp.Notification:
			if body := mcp.ModernNotification(m, req.Message.Meta); body != nil {
				err = out.SendMessage(body)
			}
		}
		return false, err
	})
	if question != nil {
		return p.suspend(x, question, req, out)
	}
	x.End()
	return err
}

func replyToModern(m *mcp.Message, req *pipeline.Request, f *filter.Filter, out *pipeline.Response) error {
	id := req.Message.ID
	if m.Error == nil {
		result, err := f.Result(m)
		if err != nil {
			return err
		}
		return out.Reply(http.StatusOK, mcp.ResultBody(id, mcp.ModernResult(req.Message.Method, result).JSON()))
	}
	e := pipeline.ParseReplyError(m.Error)
	if e.Code == 0 {
		return mcp.ErrReply
	}
	if asksForLinks(m) {
		return replyWithLinks(m, req, f, out)
	}
	status, code := mcp.ModernError(e.Code)
	f.NoteReply(mcp.Reply{IsError: true, Code: strconv.Itoa(code)})
	return out.Reply(status, mcp.ErrorBody(id, code, e.Message, e.Data))
}

// suspend sends the upstream's request for input to the client as an input_required result. The call x keeps waiting on this node until the
// client repeats its request with the answer. If suspend cannot store x, it ends x.
func (p permitted) suspend(x *upstream.Exchange, question *mcp.Message, req *pipeline.Request, out *pipeline.Response) error {
	at := pipeline.Location{Node: req.Node.ID, Key: rand.Text()}
	state, err := p.filters.Sealer.SealLocation(req, at)
	if err == nil {
		err = p.servers.Suspend(at.Key, x, question)
	}
	if err != nil {
		x.End()
		return err
	}
	out.Outcome.Status = pipeline.InputRequired
	result := mcp.InputRequired(mcp.Object{{Name: upstreamInput, Value: mcp.InputRequest(question.Method, question.Params())}})
	return out.Reply(http.StatusOK, mcp.ResultBody(req.Message.ID, result.Set("requestState", mcp.Quote(state)).JSON()))
}

// resume finds the call that suspend left waiting, sends the client's answer to the upstream, and delivers the rest of the response.
func (p permitted) resume(ctx context.Context, req *pipeline.Request, f *filter.Filter, out *pipeline.Response) error {
	at, ok := p.filters.Sealer.Continues(req)
	if !ok {
		return pipeline.Invalid(mcp.CodeInvalidParams, "requestState is not valid: "+pipeline.ErrNotOurs.Error()+": call again without it")
	}
	if err := p.permit.Delivery().Begin(); err != nil { // the client's earlier request has already reached the upstream
		return err
	}
	x, ok := p.servers.Resume(ctx, at.Key)
	if !ok {
		return pipeline.Invalid(
			mcp.CodeInvalidParams, "the server no longer waits for this input, and a new call must have no requestState or inputResponses",
		)
	}
	if err := p.permit.SpendApproval(ctx); err != nil { // the call is running, so no request of its own follows
		x.End()
		return err
	}
	params := req.Message.ParamMembers()
	responses := mcp.ObjectOrEmpty(params.Get("inputResponses"))
	input := responses.Get(upstreamInput)
	if input == nil {
		return p.suspend(x, x.Pending, req, out)
	}
	if err := x.Session.Respond(x.Context(), p.permit, mcp.ResultBody(x.Pending.ID, input)); err != nil {
		x.End()
		return err
	}
	return p.deliverToModern(x, req, f, out)
}
