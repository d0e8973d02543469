// Package proxy serves the requests for one upstream: it has the request authorized, sends it, and delivers the filtered response. It
// translates when one side speaks stateless (modern) MCP and the other a session-based (legacy) revision.
package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/turn"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/downstream"
	"github.com/sallyport-gateway/sallyport/node/gateway/filter"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/upstream"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
)

// Catalog knows the tools that upstreams list for each caller.
type Catalog interface {
	// LearnTools lists the tools of the request's upstream, unless that was done recently. isKnown says whether the called tool is known.
	LearnTools(ctx context.Context, req *pipeline.Request, guard *access.Guard, isKnown bool) error
	// ListToolsForCall is permit.ListTools for a request.
	ListToolsForCall(ctx context.Context, req *pipeline.Request, guard *access.Guard, mayFetch func() bool) (*content.List, error)
	// CheckModelMayCall returns an error unless a model may call the tool through call_tool.
	CheckModelMayCall(context.Context, *pipeline.Request, *access.Guard) error
	// NoteCall is called when a permitted request at /mcp has ended.
	NoteCall(req *pipeline.Request, hasOwnSession bool)
}

// Proxy is the pipeline.Handler for the upstreams whose credentials this node may open.
type Proxy struct {
	authority *permit.Authority
	servers   *upstream.Client
	filters   *filter.Config
	sessions  *downstream.Sessions
	catalog   Catalog
	findCall  FindCall
	accepting downstream.Acceptances
	streams   clientStreams

	copiers sync.Pool // reusable *copier values
	headers sync.Pool // reusable empty http.Header maps
}

// New returns a Proxy.
func New(
	authority *permit.Authority, client *upstream.Client, filters *filter.Config, sessions *downstream.Sessions, tools Catalog, find FindCall,
) *Proxy {
	p := &Proxy{authority: authority, servers: client, filters: filters, sessions: sessions, catalog: tools, findCall: find}
	p.copiers.New = func() any { return new(copier) }
	p.headers.New = func() any { return http.Header{} }
	return p
}

// Handle implements pipeline.Handler.
func (p *Proxy) Handle(ctx context.Context, req *pipeline.Request, out *pipeline.Response) error {
	if err := p.checkParamHeaders(req); err != nil {
		return err
	}
	if err := p.learnHints(ctx, req, out); err != nil {
		return err
	}
	authorized, err := p.authority.Authorize(p.markShared(req), out)
	if err != nil {
		return err
	}
	defer authorized.Close()
	req = authorized.Request()

	if result, ok := p.cachedList(req, out); ok {
		return sendCachedList(ctx, req, out, result)
	}
	if req.IsShared && catalog.UsesReplies(req) {
		f := p.filters.For(req, nil, nil)
		if finish := f.JoinList(ctx); finish != nil {
			defer finish()
		} else if result, ok := p.cachedList(req, out); ok {
			return sendCachedList(ctx, req, out, result)
		}
	}
	var granted *permit.Permit
	if req.IsConnectTool() {
		if err = authorized.CheckAccount(ctx); err == nil {
			return out.Result(req, mcp.Object{{Name: "content", Value: pipeline.TextContent("The account is connected: list the tools again.")}})
		}
	} else {
		granted, err = authorized.Permit(ctx, func(isReviewed bool) error { return p.foreseeRefusal(ctx, authorized, req, out, isReviewed) })
	}
	if approved, ok := errors.AsType[*permit.ApprovedError](err); ok {
		return p.Handle(ctx, approved.Request, out)
	}
	if e, ok := errors.AsType[*pipeline.Error](err); ok && e.Connect != nil && !req.Admin { // a test must not list the tool for the link
		return unconnectedUpstream{p, authorized, e}.serve(ctx, req, out)
	}
	if err != nil {
		p.replaceWithheldResponse(ctx, req, out, err)
		return err
	}
	req = granted.Request()
	req.SettleCharge()
	if req.IsForAggregate() && catalog.IsCacheable(req) {
		err = permitted{Proxy: p, permit: granted}.listForAggregate(ctx, req, out)
	} else {
		err = permitted{Proxy: p, permit: granted}.Handle(ctx, req, out)
	}
	p.noteServed(req, out, granted)
	if isAbsentFeature(req, &out.Outcome) {
		out.Outcome.Status, out.Outcome.Code = pipeline.OK, ""
	}
	granted.ExplainFailure(&out.Outcome, err)
	granted.ReportOutcome(out, err)
	if errors.Is(err, credential.ErrRejected) && granted.ConfirmRejection(ctx) {
		return p.serveRejected(ctx, authorized, req, out, err)
	}
	return err
}

// markShared decides whether a request runs in a list session. A client's own session begins with its first call or subscription, and
// answers its lists from then on.
func (p *Proxy) markShared(req *pipeline.Request) *pipeline.Request {
	isWatcher := req.Watch != nil && (catalog.IsCacheable(req) || (req.Is("subscriptions/listen") && upstream.CanShare(req.Message)))
	if !isWatcher && (!req.IsForAggregate() || !catalog.IsCacheable(req) || p.servers.HasOwnSession(req)) {
		return req
	}
	shared := *req
	shared.IsShared = true
	return &shared
}

// noteServed updates the catalog after a request has reached the upstream.
func (p *Proxy) noteServed(req *pipeline.Request, out *pipeline.Response, granted *permit.Permit) {
	if req.Prefixed {
		p.catalog.NoteCall(req, p.servers.HasOwnSession(req))
	}
	if req.IsShared && catalog.UsesReplies(req) && out.Outcome.Code == strconv.Itoa(mcp.CodeMethodNotFound) {
		f := p.filters.For(req, nil, granted)
		f.NoteUnknownList()
	}
}

// isAbsentFeature reports whether /mcp has asked an upstream for a list or for notifications, and has learned that it has none. That is
// no error: /mcp asks every upstream for everything, because many do not declare all their capabilities.
func isAbsentFeature(req *pipeline.Request, outcome *pipeline.Outcome) bool {
	if outcome.Status != pipeline.RPCError || outcome.Code != strconv.Itoa(mcp.CodeMethodNotFound) || !req.IsForAggregate() {
		return false
	}
	_, isList := mcp.IsList(req.Method())
	return isList || req.IsStream()
}

// foreseeRefusal returns the refusal that already awaits a request. If isReviewed is set, a check or a person is about to be asked about
// it, so the refusals that sending it would bring are looked for too.
func (p *Proxy) foreseeRefusal(
	ctx context.Context, authorized *permit.Authorized, req *pipeline.Request, out *pipeline.Response, isReviewed bool,
) error {
	listTools := func(mayFetch func() bool) (*content.List, error) {
		return p.catalog.ListToolsForCall(ctx, req, out.Guard, mayFetch)
	}
	if err := authorized.ReviewUnknownTool(listTools); err != nil {
		return err
	}
	if req.ViaSearch {
		if err := p.catalog.CheckModelMayCall(ctx, req, out.Guard); err != nil {
			return err
		}
	}
	if !isReviewed {
		return nil
	}
	eras, areErasKnown := p.servers.KnownEras(req)
	_, isResumed := p.filters.Sealer.Continues(req)
	var err error
	switch {
	case !req.Modern && (req.UsesGatewaySession() || (areErasKnown && !eras.Legacy)):
		err = downstream.RequireLocalSession(req)
	case req.Modern && areErasKnown && !eras.Modern && !req.Message.HasState:
		err = downstream.RequireCapabilities(req)
	case !isResumed && (req.Message.HasState || req.Message.Cursor != ""):
		f := p.filters.For(req, nil, nil)
		_, err = f.UpstreamParams()
	}
	return cmp.Or(err, p.checkParamHeaders(req), p.servers.CheckArguments(req), p.servers.CheckReachable(req.Upstream))
}

// learnHints lists the upstream's tools first if the policies need the annotations of the called tool, so that the decision does not depend
// on whether anybody has listed them. It does the same if a pin needs the tool's definition.
func (p *Proxy) learnHints(ctx context.Context, req *pipeline.Request, out *pipeline.Response) error {
	isNeeded, isListed := p.filters.Policies.NeedsHints(req)
	if !isNeeded {
		isNeeded, isListed = p.filters.Policies.NeedsDefinition(req)
	}
	if !isNeeded {
		return nil
	}
	if !isListed {
		if err := p.authority.RequireAccount(ctx, req, out); err != nil {
			return err
		}
	}
	return p.catalog.LearnTools(ctx, req, out.Guard, isListed)
}

// cachedList returns the result of a list request from the cache, if it is there. No credential is used, so no permit is needed. The caller
// must still have access, and the node's state must be fresh.
func (p *Proxy) cachedList(req *pipeline.Request, out *pipeline.Response) (filter.ListResult, bool) {
	if !catalog.UsesReplies(req) || req.Caller.Paused || req.Admin {
		return filter.ListResult{}, false
	}
	if _, err := out.Guard.Check(); err != nil {
		return filter.ListResult{}, false
	}
	f := p.filters.For(req, &out.Outcome, nil)
	return f.CachedList()
}

// sendCachedList charges the budget for a large list while a client reads it. A subrequest takes the list at once.
func sendCachedList(ctx context.Context, req *pipeline.Request, out *pipeline.Response, result filter.ListResult) error {
	if !req.Subrequest {
		memory, err := req.Payer().Await(ctx, result.Size(), 1) // the items are not copied, but a slow client keeps them from being freed
		if err != nil {
			return err
		}
		defer memory.Release()
	}
	return result.Send(req, out)
}

// permitted serves a request that has been authorized and audited, and has its credential.
type permitted struct {
	*Proxy
	permit *permit.Permit
	// replacement is the pooled session in which a passed-through request was sent, if the upstream has lost the client's own.
	replacement *upstream.Session
}

// Handle implements pipeline.Handler. It chooses a translation according to the kinds of MCP that the client and the upstream speak.
func (p permitted) Handle(ctx context.Context, req *pipeline.Request, out *pipeline.Response) error {
	eras, err := p.servers.Eras(ctx, p.permit)
	switch {
	case err != nil:
		return err
	case req.Modern && eras.Modern, !req.Modern && eras.Legacy && !req.UsesGatewaySession():
		return p.passThrough(ctx, req, out)
	case req.Modern:
		return p.modernToLegacy(ctx, req, out)
	case req.SessionState == nil:
		// The gateway keeps the session; Serve calls Handle again for the requests that need the upstream.
		return p.sessions.Serve(ctx, req, out, p)
	case eras.Modern:
		return p.legacyToModern(ctx, req, out)
	}
	return p.legacyToLegacy(ctx, req, out)
}

// listForAggregate is Handle for a list that /mcp fetches. It reports a JSON-RPC error with status 429 or 5xx as an outage, because the
// reply alone would look like a refusal, after which no earlier list may stand in.
func (p permitted) listForAggregate(ctx context.Context, req *pipeline.Request, out *pipeline.Response) error {
	out.RewriteReply = func(reply []byte) ([]byte, error) {
		if out.Outcome.Status != pipeline.RPCError || !pipeline.IsOutageStatus(p.permit.LastStatus()) {
			return reply, nil
		}
		if failure := pipeline.ParseReplyError(mcp.ObjectOrEmpty(reply).Get("error")); failure.Code != mcp.CodeMethodNotFound {
			return nil, failure
		}
		return reply, nil
	}
	err := p.Handle(ctx, req, out)
	if err != nil && pipeline.IsOutageStatus(p.permit.LastStatus()) {
		return pipeline.Outage{Err: err}
	}
	if out.Outcome.Status == pipeline.RPCError || (err != nil && ctx.Err() == nil && !pipeline.IsOutage(err)) {
		f := p.filters.For(req, nil, nil)
		f.ForgetList()
	}
	return err
}

// MayRead implements downstream.Server.
func (p *Proxy) MayRead(req *pipeline.Request, uri string) bool {
	return p.filters.Policies.MayRead(req, req.Upstream, uri)
}

// relay passes one filtered message on to the client. m is nil for a server-sent event without a message, such as one that only sets an
// event id.
type relay func(e upstream.Event, m *mcp.Message) (done bool, err error)

// source is a stream of an upstream's messages.
type source struct {
	upstream.Stream
	// awaited is the id, as the upstream knows it, of the request whose response the stream may carry. It is nil if there is none.
	awaited jsontext.Value
	// respond sends the response to one of the upstream's requests. It is nil if the upstream is stateless.
	respond func(body []byte) error
	// isLongLived is set if the stream belongs to no call, and so continues after a request that was withheld.
	isLongLived bool
}

func sourceOf(x *upstream.Exchange) source {
	return source{Stream: x, awaited: x.ID, respond: x.Respond}
}

// costlyMessage is the size, in bytes, from which a message waits for a turn at the processors before it is filtered.
const costlyMessage = 4 << 10

// deliver reads an upstream's messages and calls next for each, until next reports that it is done. Every message first passes the access
// check and the filter. The filter has the rules of one request, so the responses to all others are dropped.
func deliver(in source, f *filter.Filter, out *pipeline.Response, next relay) error {
	for {
		e, err := in.Next()
		if err != nil {
			return err
		}
		if len(e.Data) >= costlyMessage {
			if err := f.Request().AwaitTurn(out.Guard.Context(), turn.Steps); err != nil {
				return err
			}
		}
		// Wait blocks while the node's state is stale. The write would wait too, but waiting before filtering ensures that the newest redactions
		// are applied.
		if err := out.Guard.Wait(); err != nil {
			return err
		}
		if e.HTTPStatus > http.StatusOK {
			e.HTTPStatus, e.Data = out.UpstreamErrorReply(f.Request(), in.awaited, e.HTTPStatus, e.Data)
		}
		message, err := f.Parse(e.Data)
		mayBeAwaitedReply := func() bool { return in.awaited != nil && e.IsMessage() && mcp.LooksLikeResponse(e.Data) }
		switch {
		case err != nil && (e.HTTPStatus != 0 || mayBeAwaitedReply()):
			return fmt.Errorf("%w: %w", mcp.ErrReply, err)
		case err != nil || !e.IsMessage():
			message, e.Type = filter.Message{}, ""
		case message.Parsed.Kind == mcp.Response && (in.awaited == nil || !upstream.IsReply(message.Parsed, in.awaited)):
			continue
		default:
			message, err = f.Message(message, e.OutOfBand)
			if withheld, ok := errors.AsType[*filter.WithheldRequest](err); ok && in.respond != nil {
				if in.respond(withheld.Response()) == nil && in.isLongLived {
					continue
				}
			}
			if err != nil {
				return err
			}
			if message.Parsed == nil {
				continue
			}
		}
		e.Data, out.Outline = message.Text, message.Outline // only now, so that the reply cannot be filled with an unredacted payload
		done, err := next(e, message.Parsed)
		out.Outline = nil
		if done && err == nil {
			message.Release(e.Buffer)
		}
		if done || err != nil {
			return err
		}
	}
}
