package upstream

import (
	"context"
	"net/http"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// The keeper is the listener that keeps a session's GET stream open between the client's requests. Many servers send elicitations, progress
// and pings there, instead of in the response to a call.

// needsKeeper reports whether the session's GET stream must be read from this request on.
func (s *Session) needsKeeper(req *pipeline.Request) bool {
	switch {
	case !req.Modern && !req.UsesGatewaySession(): // a client that has its own session at the upstream opens that stream itself
		return false
	case req.Is("tools/call"), s.isContinued(): // some upstreams discard the state that a call creates unless their pings are answered
		return true
	case req.IsStream() && s.isShared(): // the subscription reads the stream
		return false
	// The client's subscription restarts whenever it subscribes to other resources, and the stream must stay open in between.
	case req.IsStream() && s.hasOneClient():
		return true
	// Every starting editor lists with its user's account. Do not open a stream for each if the upstream sends nothing on it.
	case req.IsShared && s.key.Account != "" && s.client.habits.get(s.key).isQuiet():
		return false
	}
	return mcp.AcceptsAnyRequest(req.Capabilities()) || s.settling.awaitsChange() ||
		(req.IsAboutItem() && req.Message.Meta.ProgressToken != nil)
}

// keepOpen makes sure that the stream is being read. The keeper outlasts the request, so it gets its own permit, derived from p.
func (s *sessionStream) keepOpen(ctx context.Context, p *permit.Permit) {
	if !p.Request().IsBackgroundList() { // such a list follows each gap, and so would cause the next one
		signal(s.needed)
	}
	var isKept bool
	task.Locked(&s.mu, func() { isKept = s.isKeptLocked(p) })
	if !isKept {
		s.addKeeper(p)
	}
	s.awaitOpening(ctx) // another request, such as a list, may have begun to open the stream
}

func (s *sessionStream) addKeeper(p *permit.Permit) {
	own, err := p.Background(http.MethodGet, &s.session.router)
	if err != nil {
		return // the caller's access has ended or auditing failed, which the call itself will report
	}
	l := &listener{permit: &own.Permit}
	l.ctx, l.cancel = context.WithCancelCause(own.Context())
	s.mu.Lock()
	defer s.mu.Unlock()
	task.AfterDone(l.ctx, func() {
		s.leave(l)
		own.Close()
	})
	if s.isKeptLocked(p) {
		l.cancel(nil)
		return
	}
	s.dismissKeeperLocked()
	s.joinLocked(l)
	s.keeper = l
}

// isKeptLocked reports whether p's caller needs no new keeper. A keeper's access must last as long as the caller's, or the session would
// be lost when the client's previous token expires.
func (s *sessionStream) isKeptLocked(p *permit.Permit) bool {
	switch {
	case s.endCause != nil:
		return true
	// Any reader will do. A shared session has no caller's state to lose, and a new reader would mean a gap for all subscribers.
	case s.session.isShared():
		return s.readerLocked() != nil
	case s.keeper == nil || s.keeper.ctx.Err() != nil:
		return false
	}
	kept, caller := s.keeper.permit.Request().Caller.Expires, p.Request().Caller.Expires
	return kept.IsZero() || (!caller.IsZero() && !caller.After(kept))
}

func (s *sessionStream) isKept() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.keeper != nil && s.keeper.ctx.Err() == nil
}

func (s *sessionStream) dismissKeeperLocked() {
	if s.keeper != nil {
		s.keeper.cancel(nil)
	}
}

// StopListening closes the GET streams of a client that has left, so that its upstreams notice. The sessions remain, and a call or a
// subscription opens the stream again.
func (c *Client) StopListening(clientSession string) {
	for _, s := range c.sessions.OfClient(clientSession) {
		if !s.router.isInUse() { // the client may have returned through another node
			s.recording.hasDeparted.Store(true)
			task.Locked(&s.stream.mu, s.stream.dismissKeeperLocked)
		}
	}
}
