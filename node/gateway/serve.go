package gateway

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/mcp/move"
	"github.com/sallyport-gateway/sallyport/internal/mcp/timing"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/aggregate"
	"github.com/sallyport-gateway/sallyport/node/gateway/budget"
	"github.com/sallyport-gateway/sallyport/node/gateway/downstream"
	"github.com/sallyport-gateway/sallyport/node/gateway/ledger"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/node/policy/toolset"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// maxForwardedHeader limits the bytes in the value of each client header that spec.passHeaders forwards to an upstream.
	maxForwardedHeader = 1 << 10
	// maxRoutings limits how often one request is routed.
	maxRoutings = 5
)

// ServeHTTP serves a request that comes directly from a client. It first removes the headers that only other nodes may set.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	for _, name := range pipeline.NodeHeaders() {
		delete(r.Header, name)
	}
	in := g.receive(w, r, r.RemoteAddr)
	if r.Method == http.MethodGet {
		in.stream = g.streams.New(&in.writer, &in.request, &in.response)
		in.respondTo(in.stream)
	}
	if r.Header[timing.HeaderWant] != nil {
		in.request.Client.Stopwatch = new(timing.Stopwatch)
		w.Header().Set("Trailer", timing.Trailer)
		defer reportTiming(w, &in.request)
	}
	g.serve(in, w, r, downstream.CheckHost(g.cfg.Hosts, r))
}

// reportTiming sets the trailer of a tool call. A call that has not waited for an upstream gets none, because the exact duration of a
// refusal would tell a hidden upstream from one that does not exist.
func reportTiming(w http.ResponseWriter, req *pipeline.Request) {
	if split, ok := req.Client.Stopwatch.Split(req.Began); ok && split.Server > 0 && req.Is("tools/call") {
		w.Header().Set(timing.Trailer, split.String())
	}
}

// ServeForwarded serves a request that another node has forwarded. auditAddr is the client's address as that node reports it.
// That node has checked the Host header, which may be one of its own names.
func (g *Gateway) ServeForwarded(w http.ResponseWriter, r *http.Request, auditAddr string) {
	in := g.receive(w, r, auditAddr)
	in.request.Client.IsForwarded = true
	in.request.ReadSharingHeaders()
	g.serve(in, w, r, nil)
}

func (g *Gateway) serve(in *inbound, w http.ResponseWriter, r *http.Request, err error) {
	defer in.close()
	req := &in.request
	if err == nil {
		req, err = g.decode(in, w, r)
	}
	if errors.Is(err, errAnswered) {
		return
	}
	if err == nil {
		err = in.admit(req)
	} else {
		in.awaitTurnToRefuse(r.Context(), err)
	}
	if err == nil && g.shouldCompress(req, r) {
		in.writer.AllowCompression(compressionEffort(r))
	}
	if g.run(req, &in.response, err) != nil && in.writer.IsPartial() {
		panic(http.ErrAbortHandler) // only a broken connection tells the client that the rest of the body is missing
	}
	if in.stream != nil {
		in.stream.End()
	}
	in.writer.Finish()
}

// errAnswered means that decode has already written the whole response, for example to a CORS preflight, so no handler must run.
var errAnswered = errors.New("the request has been answered")

// inbound groups the structs that each HTTP request needs, so that they cost a single allocation.
type inbound struct {
	gateway   *Gateway
	request   pipeline.Request
	upload    downstream.Upload
	message   mcp.Message
	holder    permit.Holder
	writer    downstream.Writer
	stream    *downstream.Stream // wraps writer, if a client has sent a GET directly to this node
	response  pipeline.Response
	admission budget.Admission
}

func (g *Gateway) receive(w http.ResponseWriter, r *http.Request, auditAddr string) *inbound {
	in := &inbound{gateway: g, request: pipeline.Request{
		Node: &g.node, Began: time.Now(), HTTPMethod: r.Method, Header: r.Header,
		Client: pipeline.Client{
			Era: "legacy", Host: r.Host, URL: r.URL, Header: r.Header, ProtoMajor: r.ProtoMajor, RemoteAddr: r.RemoteAddr, AuditAddr: auditAddr,
		},
	}}
	in.request.Client.Admission = &in.admission
	in.writer.Init(w, g.metadata)
	in.writer.IsGET = r.Method == http.MethodGet
	if r.Header[mcp.HeaderWantRequestID] != nil {
		in.request.Client.SetRequestID = in.writer.SetRequestID
	}
	in.respondTo(&in.writer)
	return in
}

func (in *inbound) respondTo(sink pipeline.Sink) {
	in.response = pipeline.NewResponse(nil, sink)
	in.response.TakeTurnsFor(&in.request)
}

func (in *inbound) close() {
	if in.stream != nil {
		in.stream.Release()
	}
	in.writer.Close()
	in.upload.Charge.Release()
	in.admission.Release()
	in.gateway.limiter.Release(in.request.Client.Slots)
	if in.response.Guard != nil {
		in.response.Guard.Close()
	}
}

// decode authenticates and parses an HTTP request, and determines its upstream. On failure it returns as much of the request as is known,
// for the error response.
func (g *Gateway) decode(in *inbound, w http.ResponseWriter, r *http.Request) (req *pipeline.Request, err error) {
	defer task.Recover(&err)
	req = &in.request
	if wasPreflight, err := downstream.CheckOrigin(g.cfg.Hosts, w, r); err != nil {
		return req, err
	} else if wasPreflight {
		return req, errAnswered
	}
	asksToMove := move.IsQuestion(r)
	if err := downstream.CheckHTTP(r); err != nil && !asksToMove {
		return req, err
	}
	if err := g.authenticate(in, r, g.audience(r)); err != nil {
		return req, err
	}
	if err := g.findEndpoint(req, r); err != nil {
		return req, err
	}
	if r.Method == http.MethodPost {
		if err := in.readMessage(w, r); err != nil {
			return req, err
		}
	}
	req.Client.AcceptsOnlyJSON = downstream.AcceptsOnlyJSON(r)
	in.writer.OnlyJSON = req.Client.AcceptsOnlyJSON
	if req.Client.AcceptsOnlyJSON && req.IsStream() {
		return req, pipeline.Problem(http.StatusNotAcceptable, "not_acceptable", "this method opens a stream: add text/event-stream to Accept")
	}
	if err := g.describeClient(req); err != nil {
		return req, err
	}
	if asksToMove {
		return req, g.answerMovable(in, w)
	}
	if req.WantsResponse() && !req.Is("initialize") { // a keep-alive would send the HTTP headers before initialize has set Mcp-Session-Id
		in.writer.KeepAlive()
	}
	if at, ok := g.sealer.Continues(req); ok && !req.Modern && !g.isOtherLiveNode(at.Node) {
		g.sessions.DeliverResponse(req, at.Key, &in.writer)
		return req, errAnswered
	}
	routed, err := downstream.TakeOwnInput(req)
	if err != nil {
		return req, err
	}
	if routed.Prefixed {
		return in.route(routed)
	}
	return routed, nil
}

// audience returns the path for which the caller's token must be valid. A token for a tool set is also valid for the subrequests that
// another node makes to that set's upstreams.
func (g *Gateway) audience(r *http.Request) string {
	if name := r.Header.Get(pipeline.HeaderToolset); name != "" {
		view := g.cfg.State.Read()
		set, setExists := view.Toolset(name)
		if u, exists := view.Upstream(r.PathValue("upstream")); setExists && exists && toolset.Covers(set, u) {
			return "/mcp/sets/" + set.Name
		}
	}
	return strings.TrimSuffix(r.URL.Path, "/")
}

// authenticate identifies the caller, and starts the guard that ends the request if the caller's access is revoked.
func (g *Gateway) authenticate(in *inbound, r *http.Request, audience string) error {
	unavailable := func(retryAfter, message string) error {
		return pipeline.Problem(http.StatusServiceUnavailable, "unavailable", message).WithHeader("Retry-After", retryAfter)
	}
	caller, err := g.cfg.Authenticator.Authenticate(r.Context(), r.Header, audience)
	if errors.Is(err, identity.ErrUnknown) { // the token may have been issued through another node a moment ago
		if g.cfg.CatchUp(r.Context()) != nil {
			return unavailable("1", "this node does not know the token, and cannot ask the other nodes: try again, or call another node")
		}
		caller, err = g.cfg.Authenticator.Authenticate(r.Context(), r.Header, audience)
	}
	if errors.Is(err, identity.ErrUnavailable) {
		return unavailable("5", identity.ErrUnavailable.Error())
	}
	if err != nil {
		failure := pipeline.Unauthorized(err)
		if failure.Challenge.Error == "invalid_token" {
			g.auditor.RecordInvalidToken(&in.request, r.PathValue("upstream"), err)
		}
		return failure
	}
	in.request.Caller = caller
	in.request.Client.Audience = audience
	in.holder = permit.Holder{Policies: g.policies, Request: &in.request}
	in.response.Guard = g.cfg.Monitor.Guard(r.Context(), &in.holder, access.Terms{})
	in.writer.SetCaller(in.response.Guard.Context(), in.request.Payer())
	return nil
}

// findEndpoint looks up the upstream or the scope that the URL names.
func (g *Gateway) findEndpoint(req *pipeline.Request, r *http.Request) (err error) {
	view := g.cfg.State.Read()
	name := r.PathValue("upstream")
	if name == "" {
		req.Upstream = pipeline.AllUpstreams()
		req.Prefixed = true
		req.Scope, err = aggregate.ParseScope(view, r.PathValue("set"), r.URL.RawQuery)
		return err
	}
	var exists bool
	req.Upstream, exists = g.upstreams.Find(view, name, raftfsm.View.Upstream)
	if !exists {
		detail := fmt.Sprintf("there is no server %.64q: check the name, or use /mcp for all your servers", name)
		return pipeline.Problem(http.StatusNotFound, "no_such_upstream", detail)
	}
	return nil
}

// describeClient fills in whether the client speaks stateless (modern) or session-based (legacy) MCP, its session, and its capabilities.
func (g *Gateway) describeClient(req *pipeline.Request) (err error) {
	req.Modern, err = downstream.CheckEra(req.Header, req.Message)
	if err != nil {
		return err
	}
	req.Session, req.Client.SessionName, err = g.sessions.Open(req)
	if err != nil {
		return err
	}
	switch {
	case req.Modern:
		req.Client.Era = "modern"
		req.Client.Capabilities = pipeline.DeclaredCapabilities(req.Message.Meta.ClientCapabilities)
		// A subrequest from another node names its client's session and era.
		req.Client.SessionName = req.Header.Get(pipeline.HeaderSession)
		if req.Header.Get(pipeline.HeaderEra) == "legacy" {
			req.Client.Era = "legacy"
		}
	case req.Session != nil:
		req.Client.Capabilities = pipeline.NormalizedCapabilities(req.Session.Capabilities)
		req.Client.Version = req.Session.Version
	case req.Is("initialize"):
		params := req.Message.ParamMembers()
		req.Client.Capabilities = pipeline.DeclaredCapabilities(params.Get("capabilities"))
	}
	req.IdentifyClient(g.cfg.State.Read())
	return nil
}

// run serves a client's request or a subrequest, and records how it ended. If err is not nil, the request has failed, and run only reports
// that failure to the client. No code after run may modify req.
func (g *Gateway) run(req *pipeline.Request, out *pipeline.Response, err error) (failure *pipeline.Error) {
	ctx := context.Background()
	traceparent := ""
	if out.Guard != nil {
		ctx = out.Guard.Context()
	}
	if req.Message != nil {
		traceparent = req.Message.Meta.TraceParent
	}
	req.Operation = g.operation(req)
	ctx, span := g.cfg.Observer.StartServerSpan(ctx, req.Operation, traceparent, req.Header.Get(mcp.HeaderTraceparent))
	req.Span = span
	out.Outcome.Trace = span.Trace()
	defer func() { g.auditor.RecordOutcome(req, &out.Outcome, out.Written()) }() // also if writing the failure panics
	if err == nil {
		out.AddHintsFrom(toolHints{g}, req)
		err = g.dispatch(ctx, req, out)
	}
	if err == nil {
		err = task.Run(func() error { return out.Finish(req) })
	}
	if err != nil {
		g.authority.RecordIfUnrecorded(req, out, err)
		err = g.withToolHint(req, out, err)
		failure = out.Fail(req, g.withElicitation(ctx, req, err))
	}
	span.NoteOpened(out.Opened())
	span.End(errorType(req, out.Outcome.Status, failure), out.Outcome.Code)
	g.cfg.Calls.observe(req, &out.Outcome, failure)
	return failure
}

// dispatch serves a request at the node that must serve it. It routes the request again if the holder of its session turns out to be away,
// or if another node has just begun to hold it.
func (g *Gateway) dispatch(ctx context.Context, req *pipeline.Request, out *pipeline.Response) (err error) {
	defer task.Recover(&err) // the client gets an error that says whether the call may have run, and not a broken connection
	for name, value := range req.ForwardedHeaders(req.Upstream) {
		if len(value) > maxForwardedHeader {
			return pipeline.Invalid(mcp.CodeInvalidRequest, "header "+name+" has more than 1024 bytes")
		}
	}
	received := req // another node opens the approval itself
	if req, err = g.sealer.WithApproval(req); err != nil {
		return err
	}
	req = g.withoutHeldSession(req)
	var away []string
	for range maxRoutings {
		route, err := g.findRoute(ctx, req, away)
		if err != nil {
			return err
		}
		switch err = g.handle(ctx, req, received, out, route); {
		case errors.Is(err, errHolderAway):
			away = append(away, route.nodes...)
		case errors.Is(err, ledger.ErrMoved):
			out.Outcome.Status = pipeline.Cancelled
			out.Outcome.IsUnsent = req.Is("tools/call") && !req.Message.HasState
			out.Outcome.Problem = ledger.ErrMoved.Error()
			g.auditor.RecordOutcome(req, &out.Outcome, 0)
		default:
			return err
		}
		out.Rewind()
	}
	return pipeline.GatewayFailure(pipeline.UpstreamError, mcp.CodeUpstream, "the session at the server keeps moving between nodes")
}

// handle passes the request to its handler: another node, the merged endpoint /mcp, or the proxy for a single upstream.
func (g *Gateway) handle(ctx context.Context, req, received *pipeline.Request, out *pipeline.Response, route remote) (err error) {
	// The cancellation of a request in the upstream's session is forwarded like the request. Any other arrives at this node.
	if req.Session != nil && req.WantsResponse() && (route.nodes == nil || req.Session.IsLocal()) {
		var end func(error) error
		ctx, req, end = g.sessions.Track(ctx, req, out)
		defer func() { err = end(err) }()
	}
	if route.nodes != nil {
		req.SettleCharge()
		defer g.aggregate.NoteCall(req, true) // searches and streams run on this node, wherever the call does
		if req.WantsResponse() && req.Session.IsLocal() {
			return g.sessions.Call(ctx, req, out, route)
		}
		return route.Handle(ctx, received, out)
	}
	if req, err = g.sealer.WithTasks(req); err != nil {
		return err
	}
	var told []string
	if req.HTTPMethod == http.MethodDelete && req.Session.IsLocal() {
		told = g.gatherSessionsToEnd(ctx, req)
	}
	if req.IsAggregate() {
		if err = g.aggregate.Handle(ctx, req, out); err == nil {
			g.tellOtherNodes(ctx, req, told)
		}
		return err
	}
	return g.proxy.Handle(ctx, req, out)
}
