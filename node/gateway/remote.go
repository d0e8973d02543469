package gateway

import (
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
	"github.com/sallyport-gateway/sallyport/node/gateway/downstream"
	"github.com/sallyport-gateway/sallyport/node/gateway/limit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/session"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// maxProblem limits the bytes read of an error response (an RFC 9457 problem document) from another node.
const maxProblem = 64 << 10

const tellTimeout = 10 * time.Second

// Peers reaches the other nodes.
type Peers interface {
	// NodeFor returns the nearest live node in a region that may decrypt the upstream's credentials, or "" if this node may.
	NodeFor(u *raftfsm.Upstream) (node string, err error)
	IsAlive(node string) bool
	// RoundTrip sends a client's request to a node. A *transport.PeerDialError means that the request was not sent.
	RoundTrip(node string, r *http.Request) (*http.Response, error)
	// Cancel has every other live node call Gateway.Cancel, and yields the ids as they arrive.
	Cancel(ctx context.Context, key [sha256.Size]byte) iter.Seq[string]
}

// maxSearchesPerMinute limits the cancellations of one caller for which all nodes are asked.
const maxSearchesPerMinute = 120

// Cancel ends the requests on this node that a client has cancelled through another. It returns the ids by which that node must tell the
// upstream.
func (g *Gateway) Cancel(key [sha256.Size]byte) (upstreamIDs []string) {
	return g.sessions.CancelHere(key)
}

// cancelElsewhere implements downstream.CancelElsewhere. The other nodes get only the key, and never the caller's token.
func (g *Gateway) cancelElsewhere(ctx context.Context, req *pipeline.Request, key session.CallKey) iter.Seq[string] {
	return func(yield func(string) bool) {
		searches := limit.Key{Kind: "search", Name: req.Caller.Principal(), Limits: raftfsm.Limits{PerMinute: maxSearchesPerMinute}}
		release, err := g.limiter.Take(searches, time.Now())
		if err != nil {
			return
		}
		release()
		for id := range g.cfg.Peers.Cancel(ctx, key) {
			if value := jsontext.Value(id); value.Kind() == '"' && value.IsValid() && !yield(id) { // the id becomes part of a message
				return
			}
		}
	}
}

// servingNode returns the id of the node that must serve a request, or "" for this node. If the request carries input for which an earlier
// call is waiting, it goes to the node that runs that call. Otherwise it must be served in one of the upstream's regions.
func (g *Gateway) servingNode(req *pipeline.Request) (string, error) {
	if _, isStopped := g.cfg.State.Read().Stopped(req.Upstream.Name); isStopped {
		return "", nil // this node refuses it: the other one may not know of the stop yet
	}
	if at, ok := g.sealer.Continues(req); ok && g.isOtherLiveNode(at.Node) {
		return at.Node, nil
	}
	if len(req.Upstream.Regions) == 0 || req.Admin {
		return "", nil
	}
	node, err := g.cfg.Peers.NodeFor(req.Upstream)
	switch {
	case err == nil:
		return node, nil
	case !req.WantsResponse():
		return "", pipeline.Problem(http.StatusServiceUnavailable, "unavailable", err.Error())
	}
	return "", pipeline.Failure(pipeline.UpstreamError, mcp.CodeUpstream, err.Error(), pipeline.AdviceAskOperator)
}

func (g *Gateway) isOtherLiveNode(node string) bool {
	return node != g.node.ID && g.cfg.Peers.IsAlive(node)
}

// tellOtherRegions repeats a message that concerns all of a client's upstream sessions at the nodes that hold those sessions.
func (g *Gateway) tellOtherRegions(ctx context.Context, req *pipeline.Request) {
	if req.Client.IsForwarded || req.HTTPMethod != http.MethodDelete && !req.Is("notifications/roots/list_changed") {
		return
	}
	told := map[string]bool{"": true}
	for _, u := range g.aggregate.Usable(req) {
		if len(u.Regions) == 0 {
			continue
		}
		if node, err := g.cfg.Peers.NodeFor(u); err == nil && !told[node] {
			told[node] = true
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), tellTimeout)
			repeated := req.HTTPRequest(ctx)
			go func() {
				defer cancel()
				if resp, err := g.cfg.Peers.RoundTrip(node, repeated); err == nil { // otherwise that node ends the sessions when they are idle
					_ = resp.Body.Close()
				}
			}()
		}
	}
}

// remote is the pipeline.Handler that forwards a request to another node. That node authenticates and authorizes the request again, with
// the caller's own token.
type remote struct {
	peers Peers
	node  string
}

// Handle implements pipeline.Handler.
func (h remote) Handle(ctx context.Context, req *pipeline.Request, out *pipeline.Response) error {
	terms := req.BaseTerms()
	terms.Forwarded, terms.Upstream = true, req.Upstream
	out.Guard.SetTerms(terms)
	if _, err := out.Guard.Check(); err != nil {
		return err
	}
	out.Outcome.Status = pipeline.Forwarded
	resp, err := h.peers.RoundTrip(h.node, req.HTTPRequest(ctx))
	if _, wasNotSent := errors.AsType[*transport.PeerDialError](err); wasNotSent {
		return h.failure("cannot be reached", err)
	}
	if err != nil {
		return pipeline.AfterSending(h.failure("did not respond", err))
	}
	defer resp.Body.Close()
	compression.Decode(resp, compression.NoLimit)
	req.AnnounceRecord(resp.Header.Get(mcp.HeaderRequestID))
	if id := resp.Header.Get(mcp.HeaderSession); id != "" {
		out.SetSession(id)
	}
	switch mcp.MediaType(resp.Header) {
	case "application/problem+json":
		return readProblem(resp, req)
	case "text/event-stream":
		err = copyEvents(resp.Body, out)
	case "application/json":
		var body pipeline.BodyWriter
		body.Reset(out, resp.StatusCode)
		if _, err = io.Copy(&body, resp.Body); err == nil {
			err = body.Close()
		}
	default:
		if resp.StatusCode/100 == 2 {
			return out.Reply(resp.StatusCode, nil)
		}
		return h.failure("refused the request", fmt.Errorf("status %d", resp.StatusCode))
	}
	if err != nil && !errors.Is(err, pipeline.ErrClientGone) {
		err = pipeline.AfterSending(h.failure("broke off its response", err))
	}
	return err
}

func (h remote) failure(what string, cause error) error {
	e := pipeline.Failure(pipeline.UpstreamError, mcp.CodeUpstream, "node "+h.node+", which serves this request, "+what,
		pipeline.AdviceAskOperator)
	e.Err = cause
	return e
}

// readProblem turns another node's problem document back into the failure that it was written from.
func readProblem(resp *http.Response, req *pipeline.Request) error {
	text, _ := mcp.ReadBody(resp.Body, resp.ContentLength, maxProblem) // without it, the status says enough
	document, _ := mcp.ParseObject(text)
	kind, _ := document.Text("type")
	detail, _ := document.Text("detail")
	if kind = strings.TrimPrefix(kind, downstream.ProblemTypePrefix); kind == "" {
		kind = "unavailable"
	}
	switch status := resp.StatusCode; {
	case req.WantsResponse() && status == http.StatusServiceUnavailable:
		return pipeline.Failure(pipeline.Stale, mcp.CodeStale, detail, "try again, or call another node")
	case req.WantsResponse() && status > http.StatusRequestEntityTooLarge:
		return pipeline.Failure(pipeline.UpstreamError, mcp.CodeUpstream, detail, pipeline.AdviceAskOperator)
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
func copyEvents(body io.Reader, out *pipeline.Response) error {
	// Allow twice the usual message size: the other node has enforced the limit, but then lengthened the message by encrypting ids and adding
	// prefixes to names.
	in := mcp.NewEventReader(body, 2*pipeline.MaxMessage)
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
