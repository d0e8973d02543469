package proxy

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/check"
	"github.com/sallyport-gateway/sallyport/node/gateway/downstream"
	"github.com/sallyport-gateway/sallyport/node/gateway/filter"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/upstream"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
)

// contentJSON replaces the client's Content-Type. If the client declared another charset, the upstream could decode a different message
// than the one that the gateway authorized.
var contentJSON = []string{"application/json"}

var acceptBoth = []string{"application/json, text/event-stream"}

// passThrough forwards a request without translation, when client and upstream are both stateless or both session-based.
func (p permitted) passThrough(ctx context.Context, req *pipeline.Request, out *pipeline.Response) error {
	if req.Is("subscriptions/listen") && upstream.CanShare(req.Message) {
		in, leave := p.servers.ListenShared(ctx, p.permit, req.Message)
		defer leave()
		return p.passEvents(ctx, in, req, out)
	}
	if req.Is("notifications/cancelled") && req.Session.IsAtUpstream() {
		return p.passCancellation(ctx, req, out)
	}
	body, err := p.upstreamBody(req)
	if err != nil {
		return err
	}
	if err := p.learnParamHeaders(ctx, req); err != nil {
		return err
	}
	var resumed pipeline.Event
	if sealed := req.Header.Get(mcp.HeaderLastEvent); sealed != "" && req.HTTPMethod == http.MethodGet {
		if event, err := p.filters.Sealer.OpenEvent(req, sealed); err == nil { // if Last-Event-Id is not valid, ignore it and open a new stream
			resumed = event
		}
	}
	if req.Session.IsAtUpstream() && req.Message != nil && req.Message.Kind == mcp.Response {
		p.servers.EndInputWait(req, req.Message.ID)
		defer p.accepting.Begin(req.Client.SessionName)()
	}
	resp, replacement, err := p.sendInClientSession(ctx, req, body, resumed.UpstreamID)
	if err != nil {
		return err
	}
	p.replacement = replacement
	defer upstream.Discard(resp)
	if req.Is("initialize") && resp.StatusCode != http.StatusOK {
		p.servers.ForgetEras(req)
	}
	if err := upstream.CheckResponse(resp); err != nil {
		return err
	}
	if id := resp.Header.Get(mcp.HeaderSession); id != "" && req.Is("initialize") {
		mark := p.permit.Mark()
		session := pipeline.Session{
			UpstreamID: id, Cookies: upstream.CookiesOf(resp.Header), Version: req.Message.Version, Index: mark.Index, Generation: mark.Generation,
		}
		sealed, err := p.filters.Sealer.SealSession(req, p.filters.State.Read(), session)
		if err != nil {
			return err
		}
		out.SetSession(sealed)
		p.servers.TrackSession(p.permit, &session)
	}
	switch {
	case req.Is("initialize"):
		return p.servers.ExplainRefusal(ctx, p.permit, p.passResponse(ctx, resp, req, out))
	case req.WantsResponse():
		return p.passResponse(ctx, resp, req, out)
	case req.HTTPMethod == http.MethodGet && upstream.IsEventStream(resp):
		return p.passSessionStream(ctx, resp, req, resumed, out)
	}
	return p.passStatus(resp.StatusCode, req, out)
}

// upstreamBody returns the body to send to the upstream. It is the client's body, with any cursor, requestState or task ids decrypted, and
// with the gateway's id in a session.
func (p permitted) upstreamBody(req *pipeline.Request) (buffer.Spliced, error) {
	m := req.Message
	switch {
	case m != nil && (m.Cursor != "" || m.HasState || len(req.Tasks) > 0):
		f := p.filters.For(req, nil, nil)
		params, err := f.UpstreamParams()
		return mcp.SplicedRequest(req.IDs().Upstream, m.Method, params), err
	case req.UpstreamID == nil:
		return req.Body, nil
	case !m.IsIrregular:
		return m.WithID(req.UpstreamID), nil
	}
	envelope, params, err := mcp.SplitRequest(req.Body)
	return mcp.JoinRequest(envelope.Set("id", req.UpstreamID), params), err
}

// sendInClientSession sends the request, in the client's own upstream session if it has one. If the upstream has lost that session, it
// retries once in a session that the gateway opens, because clients built on the official SDKs never start a new session by themselves.
// It also returns that replacement, or nil.
func (p permitted) sendInClientSession(
	ctx context.Context, req *pipeline.Request, body buffer.Spliced, lastEvent string,
) (*http.Response, *upstream.Session, error) {
	for isRetry := false; ; isRetry = true {
		replacement, err := p.servers.Replacement(ctx, p.permit)
		if err == nil && (replacement != nil || req.Modern) {
			err = p.servers.Admit(ctx, p.permit, replacement)
		}
		if err != nil {
			return nil, nil, err
		}
		header := p.headers.Get().(http.Header)
		p.fillHeader(header, req)
		if lastEvent != "" {
			header.Set(mcp.HeaderLastEvent, lastEvent)
		}
		out := upstream.Request{HTTPMethod: req.HTTPMethod, Method: req.Method(), Header: header, Body: body, IsCall: true}
		if req.WantsResponse() {
			out.ID = req.IDs().Upstream
		}
		resp, err := p.servers.Do(ctx, p.permit, p.inSession(out, req, replacement))
		clear(header)
		p.headers.Put(header)
		if err == nil {
			p.servers.PingIfAsked(req, replacement, resp.Header)
		}
		if err != nil || !req.Session.IsAtUpstream() || req.HTTPMethod == http.MethodDelete {
			return resp, replacement, err
		}
		var id jsontext.Value
		if req.Message != nil {
			id = req.IDs().Upstream
		}
		ping := func(id jsontext.Value) upstream.Request {
			return p.ownRequest(req, replacement, "ping", mcp.RequestBody(id, "ping", nil))
		}
		isRefused := upstream.RefusesSession(resp)
		gone, mayHaveRun := p.servers.IsSessionGone(ctx, p.permit, resp, id, ping)
		if !gone {
			return resp, replacement, nil
		}
		if mayHaveRun {
			// The client will not see the 404, at which it would repeat the call. So the gateway must replace the session for it.
			if req.Is("tools/call") {
				p.replaceSession(req, replacement)
			}
			return resp, replacement, nil
		}
		p.permit.Delivery().Retract()
		if isRetry {
			return resp, replacement, nil
		}
		// The session exists, so the 404 only means that the upstream has no GET stream.
		if req.HTTPMethod == http.MethodGet && !isRefused && p.servers.IsSessionAlive(ctx, p.permit, ping) {
			resp.StatusCode = http.StatusMethodNotAllowed
			return resp, replacement, nil
		}
		upstream.Discard(resp)
		hadStream := p.replaceSession(req, replacement)
		if hadStream && req.Is("tools/call") && mcp.AcceptsAnyRequest(req.Capabilities()) {
			p.streams.awaitReturn(ctx, req.Client.SessionName)
		}
	}
}

// fillHeader builds the header for the upstream. It copies only an allow-list of the client's headers.
func (p permitted) fillHeader(header http.Header, req *pipeline.Request) {
	rebuildsParams := req.ArgumentsChanged || req.IsInspected
	for name, values := range req.Header {
		switch name {
		case "Content-Type":
			header[name] = contentJSON
		case "Accept", mcp.HeaderVersion:
			header[name] = values
		case mcp.HeaderMethod, mcp.HeaderName:
			if req.Modern && (name == mcp.HeaderMethod || !req.IsInspected) {
				header[name] = values
			}
		default:
			if req.Modern && !rebuildsParams && strings.HasPrefix(name, mcp.HeaderParamPrefix) {
				header[name] = values
			}
		}
	}
	if req.Client.AcceptsOnlyJSON { // most servers refuse that, and the gateway takes the reply from a stream as well
		header["Accept"] = acceptBoth
	}
	// Rewrite Mcp-Name, because the client used a prefixed name or an encrypted task id, or may have sent it without need.
	if req.Modern && (req.Prefixed || req.IsTaskRequest() || req.IsInspected) {
		if name, isNamed := req.Message.NamedBy(); isNamed {
			if req.IsTaskRequest() {
				name = req.Tasks[0].ID
			}
			header.Set(mcp.HeaderName, mcp.EncodeHeaderValue(name))
		}
	}
	if req.Modern && rebuildsParams {
		p.setParamHeaders(header, req)
	}
}

// passResponse filters the upstream's HTTP response to a JSON-RPC request and sends it to the client.
func (p permitted) passResponse(ctx context.Context, resp *http.Response, req *pipeline.Request, out *pipeline.Response) error {
	f := p.filters.For(req, &out.Outcome, p.permit)
	// A compressed body is read whole, so that one which is damaged or too large gets an error instead of a broken connection.
	if resp.StatusCode == http.StatusOK && mcp.MediaType(resp.Header) == "application/json" && !resp.Uncompressed && !f.NeedsWholeReply() {
		p.accepting.Wait(req.Client.SessionName)
		return p.copyReply(resp, f, req, out)
	}
	in, err := upstream.NewStream(resp)
	if err != nil {
		return err
	}
	if mcp.MediaType(resp.Header) == "text/event-stream" {
		if resp.StatusCode != http.StatusOK {
			return upstream.Unreadable(resp, nil)
		}
		if err := out.Open(); err != nil {
			return err
		}
	}
	return p.passEvents(ctx, in, req, out)
}

// passEvents filters an upstream's messages and sends them to the client without translation. If req is a JSON-RPC request, it stops after
// the response.
func (p permitted) passEvents(ctx context.Context, in upstream.Stream, req *pipeline.Request, out *pipeline.Response) error {
	f := p.filters.For(req, &out.Outcome, p.permit)
	f.FromModern = req.Modern
	if p.replacement != nil {
		f.Session = p.replacement
	}
	from, canResume := source{Stream: in, isLongLived: req.Message == nil}, false
	if req.Message != nil {
		from.awaited = req.IDs().Upstream
	}
	if !req.Modern {
		from.respond = func(body []byte) error { return p.post(ctx, req, body) }
	}
	err := deliver(from, &f, out, func(e upstream.Event, m *mcp.Message) (done bool, err error) {
		if m != nil && from.isLongLived && req.Session.IsAtUpstream() {
			p.servers.NoteStreamMessage(req, m)
		}
		switch {
		case m == nil:
		case m.Kind == mcp.Response && req.Modern && asksForLinks(m):
			return true, replyWithLinks(m, req, &f, out)
		case m.Kind == mcp.Response:
			done = true
			e.Data, err = f.Reply(m, e.Data)
		case m.Kind == mcp.Request && req.Modern, e.HTTPStatus != 0:
			return false, nil // a stateless client cannot receive requests, and a JSON body can only be the response
		case m.Kind == mcp.Request && req.Client.AcceptsOnlyJSON:
			return false, from.respond(upstream.Refusal(m))
		case m.Kind == mcp.Notification:
			e.Data, err = f.TaskNotification(m, e.Data)
			if e.Data == nil {
				return false, err
			}
			if m.Method == "notifications/tasks" {
				p.permit.RecordTaskNotification(e.Data)
			}
		}
		if err == nil {
			e.ID, err = p.filters.Sealer.SealEvent(req, e.ID)
		}
		if e.HasID {
			canResume = e.ID != ""
		}
		switch {
		case err != nil, len(e.Data) == 0 && !e.HasID && e.Retry == "":
			return false, err
		case done:
			p.accepting.Wait(req.Client.SessionName)
			return true, out.ReplyEvent(max(e.HTTPStatus, http.StatusOK), e.Event)
		}
		return false, out.Send(e.Event)
	})
	if canResume && errors.Is(err, pipeline.ErrNoReply) {
		return nil // the stream broke, but the client can resume it with Last-Event-Id (MCP 2025-11-25, Resumability)
	}
	return err
}

// passSessionStream passes a session's GET stream to the client. If the client is resuming a broken stream, resumed describes the earlier
// request whose response may arrive on it.
func (p permitted) passSessionStream(ctx context.Context, resp *http.Response, req *pipeline.Request, resumed pipeline.Event,
	out *pipeline.Response,
) (err error) {
	answers := req
	if resumed.Method != "" {
		if answers, err = p.filters.Sealer.WithTasks(resumed.Request(req)); err != nil {
			return err
		}
		permit.RecordResumed(answers, &out.Outcome)
	}
	in, err := upstream.NewStream(resp)
	if err == nil && resumed.Method == "" && req.Session.IsAtUpstream() {
		stream := p.newClientStream(ctx, in, out.Guard)
		defer p.streams.add(req.Client.SessionName, stream)()
		if p.replacement != nil {
			defer task.AfterDone(p.replacement.Superseded(), func() { out.Guard.End(access.ErrSessionReplaced) })()
		}
		in = stream
	}
	if err == nil {
		err = out.Open()
	}
	if err == nil {
		err = p.passEvents(ctx, in, answers, out)
	}
	if errors.Is(err, pipeline.ErrNoReply) {
		return nil
	}
	// If the response arrived but was invalid or a redaction or a check withholds it, report the earlier request as failed. After any other
	// error, the client may still get the response by resuming again.
	_, isRefused := errors.AsType[*check.Error](err)
	if _, isWithheld := errors.AsType[*redaction.Error](err); isWithheld || isRefused || errors.Is(err, mcp.ErrReply) {
		return out.Fail(answers, err)
	}
	return err
}

// passStatus answers a request for which the upstream returns only an HTTP status: a notification, a client's response, a DELETE, or a GET
// that opened no stream.
func (p permitted) passStatus(status int, req *pipeline.Request, out *pipeline.Response) error {
	switch {
	case status == http.StatusMethodNotAllowed:
		return downstream.MethodNotAllowed("POST", "the server has no such stream or session")
	case status == http.StatusNotFound:
		return pipeline.NoSession("the server has ended the session")
	case status == http.StatusBadRequest:
		return pipeline.Problem(status, "upstream_refused", "the server refused the message")
	case status >= http.StatusMultipleChoices, req.HTTPMethod == http.MethodGet:
		return upstream.StatusError(status)
	case req.HTTPMethod != http.MethodDelete:
		return out.Accept()
	case req.Session.IsAtUpstream():
		p.servers.UntrackSession(req)
		p.sessions.End(req) // remember that the client ended the session, so that the gateway does not open a replacement for it
	}
	return out.Reply(http.StatusNoContent, nil)
}

// copier holds the reusable buffers for streaming a JSON reply to the client in constant memory, without parsing it into a tree. Most calls
// take this path.
type copier struct {
	filter filter.Filter
	from   upstream.StallReader
	reply  mcp.ReplyCopier
	to     pipeline.BodyWriter
	chunk  [pipeline.BodyChunk]byte
}

func (p *Proxy) copyReply(resp *http.Response, f filter.Filter, req *pipeline.Request, out *pipeline.Response) error {
	c := p.copiers.Get().(*copier)
	c.filter = f
	c.from.Reset(resp.Body)
	c.to.Reset(out, http.StatusOK)
	upstream.StreamTo(resp, &c.to)
	c.filter.StartCopy(&c.reply, &c.to)
	_, err := io.CopyBuffer(&c.reply, &c.from, c.chunk[:])
	if err == nil {
		err = c.reply.Close()
	}
	if err != nil {
		return err // do not return c to the pool, because its read timeout may have fired
	}
	if req.Modern && c.reply.Reply.IsError {
		if m, err := mcp.ParseLenient(c.to.Unsent()); err == nil && asksForLinks(m) {
			return replyWithLinks(m, req, &f, out)
		}
	}
	f.NoteReply(c.reply.Reply)
	err = c.to.Close()
	c.filter, c.reply = filter.Filter{}, mcp.ReplyCopier{}
	c.from.Reset(nil)
	c.to.Reset(nil, 0)
	p.copiers.Put(c)
	return err
}
