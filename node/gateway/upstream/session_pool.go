package upstream

import (
	"context"
	"errors"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/session"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// poolOmits lists the parts of a request's identity that the key of a pooled session ignores. A session thus survives a caller's new token,
// a credential refresh, and an edit of the upstream that keeps its URL. opener.Fits detects another account or key. The client's full
// capability declaration is ignored too, because the session is opened with only the normalized capabilities.
const poolOmits = pipeline.PartToken | pipeline.PartBearer | pipeline.PartUpstreamIndex | pipeline.PartGeneration | pipeline.PartDeclared

func poolKey(req *pipeline.Request, id pipeline.Identity) pipeline.Identity {
	if req.IsShared {
		return listKey(id)
	}
	return id.Without(poolOmits)
}

func listKey(id pipeline.Identity) pipeline.Identity {
	key := session.ListKey(id.Without(poolOmits))
	key.Bearer = id.Bearer // it holds no state that must survive a new token, and may list what its first token was allowed
	return key
}

// Session returns the pooled session for the permit's request, and opens it if necessary. That is the client's own session, or the list
// session if the request IsShared. The caller must release it.
func (c *Client) Session(ctx context.Context, p *permit.Permit) (*Session, error) {
	stopwatch := p.Request().Client.Stopwatch
	stopwatch.BeginWait() // also covers the wait for another request's handshake
	defer stopwatch.EndWait()
	req := p.Request()
	o := opener{ctx, c, p, c.recordID(req)}
	s, err := o.getSession(poolKey(req, p.Identity()))
	if err == nil && s.isTooOldFor(req) {
		s.replace(ctx, p)
		s.Release()
		s, err = o.getSession(s.key)
	}
	if errors.Is(err, session.ErrPoolFull) { // the upstream is not at fault
		return nil, pipeline.Failure(pipeline.Limited, mcp.CodeLimited, err.Error(), "try again later, or call another node")
	}
	if err != nil {
		return nil, err
	}
	s.markGeneration.Store(max(s.markGeneration.Load(), p.Mark().Generation))
	if s.IsStateless() {
		return s, nil
	}
	s.renewLease(p)
	s.recording.hasDeparted.Store(false)
	if s.needsKeeper(req) {
		s.stream.keepOpen(ctx, p)
	}
	return s, nil
}

// InitializeResult returns the stored fields of the upstream's initialize result for the permit's request. The caller must not modify them.
func (c *Client) InitializeResult(ctx context.Context, p *permit.Permit) (mcp.Object, error) {
	s, err := c.Session(ctx, p)
	if err == nil && s.isContinued() { // a record has no room for the upstream's instructions
		s.Release()
		s, err = opener{ctx: ctx, client: c, permit: p}.getSession(listKey(p.Identity()))
	}
	if err != nil {
		return nil, err
	}
	defer s.Release()
	return s.init, nil
}

// Release ends the use that began with Client.Session, so that the pool may end the session.
func (s *Session) Release() { s.client.sessions.Release(s) }

// HasOwnSession reports whether the request's client has a session with state of its own, in the pool or in a record.
func (c *Client) HasOwnSession(req *pipeline.Request) bool {
	if eras, _ := c.KnownEras(req); eras == (Eras{Modern: true}) {
		return false
	}
	return c.sessions.HasOwn(req.Identity(req.Upstream)) || c.ledger.Find(c.ledger.TrackedID(req, req.Upstream)).State == raftfsm.SessionOpen
}

// MayKeepSessions is false if this node knows that the request would run in no session at its upstream.
func (c *Client) MayKeepSessions(req *pipeline.Request) bool {
	eras, _ := c.KnownEras(req)
	return !eras.Modern && !c.sessions.IsStateless(pipeline.UpstreamOf(req.Upstream))
}

// HoldsState reports whether the request's client may have state at its endpoint's upstreams that only this node can reach. That is so in
// a pooled session, and in a session of the client's own whose cookies are newer than those in its session id.
func (c *Client) HoldsState(req *pipeline.Request) bool {
	if req.Session.IsAtUpstream() {
		if s, ok := c.cleanup.passed.Get(relayedSessionKeyOf(req, req.Session)); ok && s.cookies.current() != req.Session.Cookies {
			return true
		}
	}
	return c.sessions.HoldsState(req.Caller.Principal(), req.Client.SessionName, req.Upstream.Name)
}

// Replacement returns the pooled session to use if the upstream has lost the session that the client opened there. It returns nil if the
// client's session has not been lost. The session is in use until the permit ends.
func (c *Client) Replacement(ctx context.Context, p *permit.Permit) (*Session, error) {
	req := p.Request()
	if !req.Session.IsAtUpstream() {
		return nil, nil
	}
	// A record may also come from the replacement of the session's account or key, after which the running calls finish in that session.
	isReplacedElsewhere := c.ledger.Find(c.recordID(req)).State != 0 && p.HasSameAccount(req.Session.Mark())
	if !isReplacedElsewhere && !c.sessions.IsReplaced(req.Client.SessionName) {
		return nil, nil
	}
	if req.Method() == "response" || req.Is("notifications/cancelled") {
		if s := c.outdatedSession(p, func(s *Session) bool { return s.isReplacement.Load() }); s != nil {
			task.AfterDone(p.Context(), s.Release)
			return s, nil
		}
	}
	s, err := c.Session(ctx, p)
	if err == nil {
		s.isReplacement.Store(true)
		task.AfterDone(p.Context(), s.Release)
	}
	return s, err
}

// outdatedSession returns a session of the permit's client that matches and is older than its account or key, or nil. Only messages about
// the calls that began there may be sent in it. The caller must release it.
func (c *Client) outdatedSession(p *permit.Permit, matches func(*Session) bool) *Session {
	for _, s := range c.sessions.OfClient(p.Request().Client.SessionName) {
		if matches(s) && !p.HasSameAccount(s.mark()) && c.sessions.Continue(s) {
			return s
		}
	}
	return nil
}

// Replace records that the upstream has lost the session that a client opened there, so that the client's requests use a pooled session
// from now on. previous is an earlier replacement that was lost too, or nil.
func (c *Client) Replace(clientSession string, previous *Session) {
	if previous != nil {
		c.sessions.Drop(previous)
	}
	c.sessions.Replace(clientSession)
}

// Conditions reports the limits on sessions and waiting calls that this node has reached.
func (c *Client) Conditions() []health.Condition {
	return append(c.sessions.Conditions(), c.suspended.Conditions()...)
}
