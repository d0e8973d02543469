package gateway

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/compression"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/mcp/move"
	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/node/gateway/budget"
	"github.com/sallyport-gateway/sallyport/node/gateway/downstream"
	"github.com/sallyport-gateway/sallyport/node/gateway/limit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/session"
	"github.com/sallyport-gateway/sallyport/node/gateway/upstream"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// maxProblem limits the bytes read of an error response (an RFC 9457 problem document) from another node.
const maxProblem = 64 << 10

// Peers reaches the other nodes.
type Peers interface {
	// NodesFor returns the live nodes that may decrypt the upstream's credentials, in the order in which to try them, or nil if this node may.
	NodesFor(u *raftfsm.Upstream) (nodes []string, err error)
	// Avoid makes NodesFor put a node last for a while, and IsServing deny it.
	Avoid(node string)
	IsAlive(node string) bool
	// IsServing is false if a node has failed, is about to stop, or has just failed to serve a call.
	IsServing(node string) bool
	// RoundTrip sends a client's request to a node. A *transport.PeerDialError means that the request was not sent.
	RoundTrip(node string, r *http.Request) (*http.Response, error)
	// Cancel has every other live node call Gateway.Cancel, and yields the ids as they arrive.
	Cancel(ctx context.Context, key [sha256.Size]byte) iter.Seq[string]
	// IsPassingCall reports whether Gateway.IsPassingCall is true at another live node.
	IsPassingCall(ctx context.Context, clientSession string) bool
	// InputWait returns the latest result of Gateway.InputWait at the other live nodes.
	InputWait(ctx context.Context, clientSession string, callBegan time.Time) (until time.Time)
	// OfferElicitation has every other live node call Gateway.TakeElicitation, even if ctx ends, and reports whether one has taken it.
	OfferElicitation(ctx context.Context, stream [sha256.Size]byte, id string) bool
	// ReportDecline has every other live node call Gateway.NoteDecline. It does not wait for them.
	ReportDecline(credential string)
	// ReportDeparture has a node call Gateway.StopListening. It does not wait for that node.
	ReportDeparture(node, clientSession string)
}

// maxSearchesPerMinute limits how often all nodes are asked for one caller's calls, and how often for its streams.
const maxSearchesPerMinute = 120

// admitBroadcast counts a request to all nodes against the caller's limit for that kind, and reports whether it may be sent.
func (g *Gateway) admitBroadcast(req *pipeline.Request, kind string) bool {
	return g.admitExtraWork(req, kind, maxSearchesPerMinute)
}

// admitExtraWork counts work that a request can do without against the caller's limit for that kind, and reports whether it may be done.
func (g *Gateway) admitExtraWork(req *pipeline.Request, kind string, perMinute uint32) bool {
	key := limit.Key{Kind: kind, Name: req.Caller.Party(), Limits: raftfsm.Limits{PerMinute: perMinute}}
	release, err := g.limiter.Take(key, time.Now())
	if err != nil {
		return false
	}
	release()
	return true
}

// Cancel ends the requests on this node that a client has cancelled through another. It returns the ids by which that node must tell the
// upstream.
func (g *Gateway) Cancel(key [sha256.Size]byte) (upstreamIDs []string) {
	return g.sessions.CancelHere(key)
}

// cancelElsewhere implements downstream.CancelElsewhere. The other nodes get only the key, and never the caller's token.
func (g *Gateway) cancelElsewhere(ctx context.Context, req *pipeline.Request, key session.CallKey) iter.Seq[string] {
	return func(yield func(string) bool) {
		if !g.admitBroadcast(req, "search") {
			return
		}
		for id := range g.cfg.Peers.Cancel(ctx, key) {
			if value := jsontext.Value(id); value.Kind() == '"' && value.IsValid() && !yield(id) { // the id becomes part of a message
				return
			}
		}
	}
}

// IsPassingCall reports whether this node serves a request in the session that a client has opened at an upstream.
func (g *Gateway) IsPassingCall(clientSession string) bool {
	return g.sessions.IsPassingCall(clientSession)
}

// findCall implements proxy.FindCall.
func (g *Gateway) findCall(ctx context.Context, req *pipeline.Request) (isRunning, isKnown bool) {
	if g.IsPassingCall(req.Client.SessionName) {
		return true, true
	}
	if !g.admitBroadcast(req, "running") {
		return false, false
	}
	return g.cfg.Peers.IsPassingCall(ctx, req.Client.SessionName), true
}

// InputWait returns the last moment at which this node has seen a call wait for the client of a session, or the zero time.
func (g *Gateway) InputWait(clientSession string, callBegan time.Time) (until time.Time) {
	return g.servers.InputWait(clientSession, callBegan)
}

// findInputWait implements upstream.FindInputWait.
func (g *Gateway) findInputWait(ctx context.Context, req *pipeline.Request, callBegan time.Time) (until time.Time) {
	if !g.admitBroadcast(req, "waiting") {
		return time.Time{}
	}
	return g.cfg.Peers.InputWait(ctx, req.Client.SessionName, callBegan)
}

// StopListening closes the upstream streams that this node has open for a client that has left another node.
func (g *Gateway) StopListening(clientSession string) { g.servers.StopListening(clientSession) }

// reportDepartureLater arranges to tell the given nodes when the request's client has left, if the request may make them open an upstream
// session for that client. They cannot notice it themselves, because the client's stream ends at this node.
func (g *Gateway) reportDepartureLater(req *pipeline.Request, nodes []string) {
	mayOpenSession := (req.Prefixed && req.IsAboutItem()) || (req.Subrequest && req.IsStream())
	if !mayOpenSession || req.Client.SessionName == "" {
		return
	}
	for _, node := range nodes {
		g.sessions.OnDeparture(req, node, func(clientSession string) { g.cfg.Peers.ReportDeparture(node, clientSession) })
	}
}

// remote is the pipeline.Handler that forwards a request to another node. That node authenticates and authorizes the request again, with
// the caller's own token.
type remote struct {
	peers Peers
	nodes []string // in the order in which they are tried
	// isToHolder is set if the only node holds the request's session. If it cannot serve the request, Handle returns errHolderAway.
	isToHolder bool
}

// Handle implements pipeline.Handler.
func (h remote) Handle(ctx context.Context, req *pipeline.Request, out *pipeline.Response) error {
	if req.Caller.HasLocalToken() { // the other node would respond with 401, at which some clients forget their sign-in
		const problem = "another node must serve this request, but only this node accepts the token, which it issued while it was cut off"
		return pipeline.Failure(pipeline.Stale, mcp.CodeStale, problem, "try again when this node can reach the cluster's leader")
	}
	req.Client.Stopwatch.Discard() // only the other node knows how long the upstream takes
	terms := req.BaseTerms(&out.Delivery)
	terms.Forwarded, terms.Upstream = true, req.Upstream
	out.Guard.SetTerms(terms)
	_, isList := mcp.IsList(req.Method())
	for nodes := h.nodes; ; nodes = nodes[1:] {
		if _, err := out.Guard.Check(); err != nil {
			return err
		}
		if err := out.Delivery.Begin(); err != nil {
			return err
		}
		out.Outcome.Status = pipeline.Forwarded
		node, isLast := nodes[0], len(nodes) == 1
		resp, err := h.peers.RoundTrip(node, req.HTTPRequest(ctx))
		_, isUnreachable := errors.AsType[*transport.PeerDialError](err)
		isRefused := err == nil && wasRefusedUnsent(resp)
		if isUnreachable || isRefused {
			out.Delivery.Retract()
		}
		switch {
		case isUnreachable && ctx.Err() == nil:
			h.peers.Avoid(node)
			if h.isToHolder {
				return errHolderAway
			}
			if isLast {
				return nodeFailure(node, "cannot be reached", err)
			}
		case isUnreachable:
			return nodeFailure(node, "cannot be reached", err)
		case err != nil && h.isToHolder && isList && ctx.Err() == nil: // a list can be repeated, even if the holder has sent it
			h.peers.Avoid(node)
			out.Delivery.Retract()
			return errHolderAway
		case err != nil:
			return nodeFailure(node, "did not respond", err)
		case isRefused && (!isLast || h.isToHolder) && mayTryNextNode(req, resp):
			_ = resp.Body.Close()
			if resp.Header.Get(move.HeaderNotServed) != "" { // a 503 alone may concern only this caller's token
				h.peers.Avoid(node)
			}
			if h.isToHolder {
				return errHolderAway
			}
		default:
			return relayResponse(ctx, node, resp, req, out)
		}
	}
}

// wasRefusedUnsent reports whether another node's response shows that the upstream has not processed the request. The JSON-RPC code would
// not show that, because an upstream can send any code. The body can still be read afterwards.
func wasRefusedUnsent(resp *http.Response) bool {
	if resp.StatusCode/100 != 4 && resp.StatusCode != http.StatusServiceUnavailable {
		return resp.Header.Get(move.HeaderNotServed) != ""
	}
	start, err := upstream.Peek(resp, maxProblem)
	return err == nil && !bytes.Contains(start, []byte(mcp.MayHaveRun)) // a node of 0.4.0 also ends running calls with these statuses
}

// mayTryNextNode reports whether a node has refused a request for a reason of its own.
func mayTryNextNode(req *pipeline.Request, resp *http.Response) bool {
	return resp.Header.Get(move.HeaderNotServed) != "" || (resp.StatusCode == http.StatusServiceUnavailable && req.WantsResponse())
}

// relayResponse passes another node's response on to the client.
func relayResponse(ctx context.Context, node string, resp *http.Response, req *pipeline.Request, out *pipeline.Response) (err error) {
	defer resp.Body.Close()
	compression.Decode(resp, compression.NoLimit)
	req.AnnounceRecord(resp.Header.Get(mcp.HeaderRequestID))
	if id := resp.Header.Get(mcp.HeaderSession); id != "" {
		out.SetSession(id)
	}
	var charged budget.Reader
	charged.ReadResult(ctx, req.Payer(), relayedBody{resp.Body}, resp.ContentLength)
	defer charged.Release()
	switch mcp.MediaType(resp.Header) {
	case "application/problem+json":
		return readProblem(resp, req)
	case "text/event-stream":
		err = copyEvents(&charged, out)
	case "application/json":
		var body pipeline.BodyWriter
		body.Reset(out, resp.StatusCode)
		charged.SetStreamConsumer(&body)
		if _, err = io.Copy(&body, &charged); err == nil {
			err = body.Close()
		}
	default:
		if resp.StatusCode/100 == 2 {
			return out.Reply(resp.StatusCode, nil)
		}
		return nodeFailure(node, "refused the request", fmt.Errorf("status %d", resp.StatusCode))
	}
	switch {
	case err == nil, errors.Is(err, pipeline.ErrClientGone), errors.Is(err, budget.ErrDropped), errors.Is(err, budget.ErrTooSlow):
		return err
	}
	return nodeFailure(node, "broke off its response", err)
}

// relayedBody is another node's response as a budget.Source.
type relayedBody struct{ io.ReadCloser }

func (b relayedBody) Interrupt() { _ = b.Close() }

// Weigh allows for one copy, because the other node has already applied redactions and checks.
func (relayedBody) Weigh() (int64, error) { return 2, nil }

func nodeFailure(node, what string, cause error) error {
	e := pipeline.GatewayFailure(pipeline.UpstreamError, mcp.CodeUpstream, "node "+node+", which serves this request, "+what)
	e.Err = pipeline.Outage{Err: cause}
	return e
}

// readProblem turns another node's problem document back into the failure that it was written from.
func readProblem(resp *http.Response, req *pipeline.Request) error {
	text, _ := mcp.ReadBody(resp.Body, resp.ContentLength, maxProblem) // without it, the status says enough
	document := mcp.ObjectOrEmpty(text)
	kind, _ := document.Text("type")
	detail, _ := document.Text("detail")
	if kind = strings.TrimPrefix(kind, downstream.ProblemTypePrefix); kind == "" {
		kind = "unavailable"
	}
	switch status := resp.StatusCode; {
	case kind == pipeline.ProblemClaims: // this node may have begun a stream, in which the header cannot be repeated
		return pipeline.InsufficientClaims(detail, oauthmeta.ParseChallenge(resp.Header).Claims)
	case kind == pipeline.ProblemOverloaded, kind == pipeline.ProblemLimited: // the client needs their Retry-After
	case req.WantsResponse() && status == http.StatusServiceUnavailable:
		return pipeline.Failure(pipeline.Stale, mcp.CodeStale, detail, "try again, or call another node")
	case req.WantsResponse() && status > http.StatusRequestEntityTooLarge:
		return pipeline.GatewayFailure(pipeline.UpstreamError, mcp.CodeUpstream, detail)
	}
	e := pipeline.Problem(resp.StatusCode, kind, detail)
	for _, name := range []string{"WWW-Authenticate", "Retry-After", "Allow"} {
		if value := resp.Header.Get(name); value != "" {
			e.WithHeader(name, value)
		}
	}
	return e
}

// copyEvents copies another node's event stream to the client, until that node ends the stream.
func copyEvents(body *budget.Reader, out *pipeline.Response) error {
	// Allow twice the usual message size: the other node has enforced the limit, but then lengthened the message by encrypting ids and adding
	// prefixes to names.
	in := mcp.NewEventReader(body, 2*pipeline.MaxMessage)
	body.SetEventConsumer(in)
	for err := out.Open(); ; {
		if err != nil {
			return err
		}
		var e mcp.Event
		if e, err = in.Next(); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if m, err := mcp.ParseLenient(e.Data); err == nil && m.Kind == mcp.Response {
			return out.ReplyEvent(http.StatusOK, e)
		}
		err = out.Send(e)
	}
}
