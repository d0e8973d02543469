package downstream

import (
	"context"
	"crypto/rand"
	"errors"
	"iter"
	"slices"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/session"
)

// CancelElsewhere cancels requests at the other nodes, and yields the ids by which their upstream must be told.
type CancelElsewhere func(context.Context, *pipeline.Request, session.CallKey) iter.Seq[string]

// Track registers a request in a session, so that the client can cancel it through any node. The caller must serve the returned request
// with the returned context, and pass the result to end, which returns the error to report.
//
// If the upstream keeps the session, the returned request has a new id for it. A server routes responses by their id, so a client that
// repeats one could otherwise get one tool's result under the rules of another.
func (s *Sessions) Track(ctx context.Context, req *pipeline.Request, out *pipeline.Response) (
	_ context.Context, _ *pipeline.Request, end func(error) error,
) {
	if req.Session.IsAtUpstream() {
		renamed := *req
		req, renamed.UpstreamID = &renamed, mcp.Quote(rand.Text())
	}
	ctx, cancel := context.WithCancelCause(ctx)
	unregister := s.calls.Begin(req, cancel)
	return ctx, req, func(err error) error {
		defer cancel(nil)
		isCancelled := errors.Is(context.Cause(ctx), pipeline.ErrCancelled) && !out.HasReplied()
		unregister(req.UpstreamID != nil && out.Outcome.IsUse && !out.HasReplied() && !isCancelled)
		if isCancelled {
			return pipeline.ErrCancelled
		}
		return err
	}
}

// Cancel ends the requests that a client's notifications/cancelled names: those that this node serves, or else those of all other
// nodes. It yields the ids by which the upstream must be told, which exist only if the upstream keeps the session.
func (s *Sessions) Cancel(ctx context.Context, notification *pipeline.Request) iter.Seq[string] {
	key := session.KeyOf(notification, notification.Message.CancelID)
	ids, wasServed := s.calls.Cancel(key)
	if wasServed {
		return slices.Values(ids)
	}
	// A request whose connection has ended may have finished long ago, and the client may have used its id again at another node.
	return func(yield func(string) bool) {
		for _, id := range ids {
			if !yield(id) {
				return
			}
		}
		s.others.Cancel(ctx, notification, key)(yield)
	}
}

// CancelHere is the part of Cancel that another node asks of this one.
func (s *Sessions) CancelHere(key session.CallKey) (upstreamIDs []string) {
	upstreamIDs, _ = s.calls.Cancel(key)
	return upstreamIDs
}

// IsPassingCall reports whether this node serves a request in the session that a client has opened at an upstream.
func (s *Sessions) IsPassingCall(clientSession string) bool { return s.calls.IsPassing(clientSession) }
