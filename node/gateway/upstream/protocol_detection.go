package upstream

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

const (
	eraTTL           = 10 * time.Minute
	maxCachedEras    = 100_000
	maxEndpointEvent = 16 << 10
	// probeTimeout is how long the gateway waits for a response to server/discover. An upstream that stays silent is assumed to be a legacy
	// server that ignores unknown methods, and that conclusion is cached for silentTTL.
	probeTimeout, silentTTL = 3 * time.Second, 24 * time.Hour
)

// Eras says which kinds of MCP an upstream speaks. Modern is the stateless revision 2026-07-28. Legacy is any earlier revision, with
// sessions.
type Eras struct{ Modern, Legacy bool }

// erasKey names who shares a cached Eras. An answer from the upstream is shared by all callers. A guess, made because the upstream was
// silent or failed, is shared only by the callers that it cannot tell apart: it may treat one account so and serve all others.
type erasKey struct {
	upstream pipeline.UpstreamVersion
	isOwn    bool
	visible  pipeline.VisibleCaller
}

func erasKeys(req *pipeline.Request) (own, shared erasKey) {
	u := req.Upstream
	shared.upstream = pipeline.VersionOf(u)
	if !pipeline.DistinguishesCallers(u) {
		return shared, shared
	}
	return erasKey{shared.upstream, true, req.VisibleCaller(u)}, shared
}

// Eras returns which kinds of MCP the permit's upstream speaks. It asks the upstream unless the answer is cached.
func (c *Client) Eras(ctx context.Context, p *permit.Permit) (Eras, error) {
	if eras, ok := c.KnownEras(p.Request()); ok {
		return eras, nil
	}
	found, err := c.probe(ctx, p)
	if found.isSilent {
		found, err = c.confirmSilence(ctx, p, found)
	}
	if err != nil {
		return Eras{}, err
	}
	// A refused probe only showed which protocol the upstream speaks, and must not be recorded as the cause of a later failure.
	p.ForgetRefusal()
	key, shared := erasKeys(p.Request())
	c.installing.Delete(shared.upstream)
	if !found.isGuess {
		c.eras.Delete(key)
		key = shared
	}
	c.eras.PutSized(key, found.eras, 0, found.ttl)
	return found.eras, nil
}

// KnownEras returns the cached result of Eras, if there is one.
func (c *Client) KnownEras(req *pipeline.Request) (Eras, bool) {
	own, shared := erasKeys(req)
	eras, ok := c.eras.Get(own)
	if !ok {
		eras, _ = c.eras.Get(shared)
	}
	return eras, eras != Eras{}
}

// ForgetEras makes the next request of the same caller ask again. Call it when an upstream refuses to open a session: the server may have
// been replaced by a stateless one, or a proxy may have answered in its place.
func (c *Client) ForgetEras(req *pipeline.Request) {
	own, _ := erasKeys(req)
	c.eras.PutSized(own, Eras{}, 0, silentTTL)
}

// probed is the result of a probe.
type probed struct {
	eras     Eras
	ttl      time.Duration
	isGuess  bool
	isSilent bool // the upstream has not responded within probeTimeout
}

// confirmSilence is called when the probe got no response. The upstream may be a legacy server that ignores unknown methods. Or it may
// have been starting, because it scales to zero or runs under `sallyport host`.
//
// Both kinds respond to initialize in the end. If the upstream accepts it, the guess stands. If it refuses, it is at least running by now,
// and is probed again.
func (c *Client) confirmSilence(ctx context.Context, p *permit.Permit, guess probed) (probed, error) {
	switch err := c.tryInitialize(ctx, p); {
	case err == nil:
		return guess, nil
	case errors.Is(err, pipeline.ErrTimeout): // the client must not wait for spec.timeout twice
		return probed{}, err
	// The host has given up waiting for the installation. Another probe would make the client wait as long again.
	case c.IsInstalling(p.Request().Upstream) && errors.As(err, new(*pipeline.Error)):
		return probed{}, err
	}
	return c.probe(ctx, p)
}

// probe finds out which kinds of MCP an upstream speaks, and for how long to cache that. It sends server/discover (MCP 2026-07-28, Fallback
// detection). A server that receives it and does not list its versions is assumed to be session-based (legacy). If that is wrong,
// initialize fails later and the probe is repeated.
func (c *Client) probe(ctx context.Context, p *permit.Permit) (probed, error) {
	id := jsontext.Value(`"probe"`)
	out := ModernRequest(p.Request().Envelope(), id, "server/discover", nil)
	bounded, cancel := withReplyTimeout(ctx, &out, probeTimeout)
	defer cancel()
	m, _, err := c.Ask(bounded, p, id, out)
	switch _, wasReceived := errors.AsType[*noResponseError](err); {
	case err == nil && pipeline.ParseReplyError(m.Error).Code == mcp.CodeUpstream:
		// `sallyport host` has answered for a server that does not run yet, so the answer says nothing about that server.
		return probed{eras: Eras{Legacy: true}, ttl: time.Second, isGuess: true}, nil
	case err == nil:
		return probed{eras: erasOf(m), ttl: eraTTL, isGuess: pipeline.ParseReplyError(m.Error).Code == mcp.CodeInternal}, nil
	case isUnauthorized(err) && c.tryInitialize(ctx, p) == nil: // some upstreams answer every unknown method with 401
		return probed{eras: Eras{Legacy: true}, ttl: silentTTL}, nil
	case ctx.Err() != nil, !wasReceived:
		return probed{}, err
	case bounded.Err() != nil, errors.Is(err, pipeline.ErrTimeout):
		return probed{eras: Eras{Legacy: true}, ttl: silentTTL, isGuess: true, isSilent: true}, nil
	}
	status, _ := errors.AsType[StatusError](err)
	isAnswer := status == http.StatusBadRequest || status == http.StatusNotFound || status == http.StatusMethodNotAllowed
	return probed{eras: Eras{Legacy: true}, ttl: eraTTL, isGuess: !isAnswer}, nil
}

func isUnauthorized(err error) bool {
	e, ok := errors.AsType[*pipeline.Error](err)
	if ok && e.Connect != nil {
		return true
	}
	isRefused := errors.Is(err, pipeline.ErrCredentialRefused) && !errors.As(err, new(*noResponseError))
	return isRefused || errors.Is(err, pipeline.ErrCredentialWanted)
}

// tryInitialize returns nil if the upstream opens a session with the permit's credential as it is. It ends that session again.
func (c *Client) tryInitialize(ctx context.Context, p *permit.Permit) error {
	s := &Session{client: c, key: p.Identity(), version: mcp.LatestLegacy}
	id := s.newID()
	out := s.initializeRequest(id, p, s.version)
	out.isInquiry = true
	resp, err := c.send(ctx, p, new(p.Attempt()), out)
	if err != nil {
		return err
	}
	defer Discard(resp)
	m, err := readReply(resp, id)
	if err != nil {
		return err
	}
	s.id = resp.Header.Get(mcp.HeaderSession)
	if s.id != "" {
		ending, cancel := context.WithTimeout(ctx, cleanupTimeout) // a server that ignores the probe may ignore DELETE too
		defer cancel()
		s.delete(ending, p)
	}
	if m.Error != nil {
		return explainInitialize(p.Request().Upstream.Name, pipeline.ParseReplyError(m.Error))
	}
	return nil
}

// ExplainRefusal returns pipeline.ErrOldTransport if initialize has failed with err because the upstream speaks only HTTP+SSE. Such an
// upstream answers a GET with an endpoint event (MCP 2025-03-26, Transports, Backwards Compatibility). Otherwise it returns err.
func (c *Client) ExplainRefusal(ctx context.Context, p *permit.Permit, err error) error {
	status, _ := errors.AsType[StatusError](err)
	if status != http.StatusBadRequest && status != http.StatusNotFound && status != http.StatusMethodNotAllowed {
		return err
	}
	out := Request{HTTPMethod: http.MethodGet, Method: "GET", Header: http.Header{"Accept": {"text/event-stream"}}, isInquiry: true}
	ctx, cancel := withReplyTimeout(ctx, &out, probeTimeout)
	defer cancel()
	resp, failure := c.send(ctx, p, new(p.Attempt()), out)
	if failure != nil {
		return err
	}
	defer resp.Body.Close()
	for in := mcp.NewEventReader(resp.Body, maxEndpointEvent); IsEventStream(resp); {
		switch e, failure := in.Next(); {
		case failure != nil, e.IsMessage():
			return err
		case e.Type == "endpoint":
			return pipeline.ErrOldTransport
		}
	}
	return err
}

func erasOf(reply *mcp.Message) (eras Eras) {
	result := mcp.ObjectOrEmpty(reply.Result)
	versions := result.Get("supportedVersions")
	if e := pipeline.ParseReplyError(reply.Error); e.Code == mcp.CodeUnsupportedVersion {
		data := mcp.ObjectOrEmpty(e.Data)
		versions = data.Get("supported")
	}
	for _, version := range mcp.TextsOf(versions) {
		eras.Modern = eras.Modern || mcp.IsModern(version)
		eras.Legacy = eras.Legacy || mcp.IsLegacy(version)
	}
	eras.Legacy = eras.Legacy || !eras.Modern
	return eras
}
