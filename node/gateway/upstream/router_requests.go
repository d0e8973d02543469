package upstream

import (
	"context"
	"slices"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
)

const (
	// maxHeld is how long an upstream's request waits for a way to the client. The official SDKs give up after a minute.
	maxHeld = 50 * time.Second
	// maxBlocked is how long a list may run before a held request is declined, because the upstream may be waiting for the answer.
	maxBlocked = 2 * time.Second
)

// upstreamRequest is a request that is on its way to the client.
type upstreamRequest struct {
	id      jsontext.Value
	method  string
	body    []byte
	decline func()
}

func (s *Session) newUpstreamRequest(ctx context.Context, p *permit.Permit, m *mcp.Message, body []byte) *upstreamRequest {
	return &upstreamRequest{m.ID, m.Method, body, func() { s.Decline(ctx, p, m) }}
}

// mayPassOn reports whether the router may give a request to the session's client.
func (s *Session) mayPassOn(m *mcp.Message) bool {
	return !s.isShared() && mcp.AcceptsRequest(jsontext.Value(s.key.Capabilities), m.Method, m.Params())
}

// routeRequest passes on, holds or declines a request that arrived on the GET stream, which reader has opened.
func (r *router) routeRequest(reader *listener, m *mcp.Message, body []byte) {
	request := r.session.newUpstreamRequest(reader.ctx, reader.permit, m, body)
	if m.Method == methodListRoots {
		r.owesRoots.Store(false)
	}
	var isPlaced bool
	task.Locked(&r.mu, func() { isPlaced = r.session.mayPassOn(m) && r.placeLocked(request) })
	if !isPlaced {
		request.decline()
	}
}

// PassOn takes a request that arrived in the response to a request that cannot carry it to the client, such as a list. It goes to the
// client's own stream if there is one, and is declined otherwise.
func (s *Session) PassOn(ctx context.Context, p *permit.Permit, m *mcp.Message) {
	r, request := &s.router, s.newUpstreamRequest(ctx, p, m, mcp.RequestBody(m.ID, m.Method, m.Params()))
	var isTaken bool
	task.Locked(&r.mu, func() { isTaken = len(r.streams) > 0 && s.mayPassOn(m) && r.offerLocked(request) })
	if !isTaken {
		request.decline()
	}
}

// placeLocked gives a request to an outlet or holds it. It returns false if the request must be declined.
func (r *router) placeLocked(request *upstreamRequest) bool {
	if r.offerLocked(request) {
		return true
	}
	// A client without a session is asked only during a call, and only roots make sense in a later, unrelated call.
	if len(r.held) >= MaxInputRequests || (!r.session.hasOneClient() && request.method != methodListRoots) {
		return false
	}
	r.held = append(r.held, request)
	task.Go(func() { r.declineIfUnclaimed(request) })
	return true
}

// offerLocked gives a request to the newest call, because the upstream does not say which call it belongs to. Roots belong to none, so they
// prefer the client's own stream.
func (r *router) offerLocked(request *upstreamRequest) bool {
	outlets := []*outlet{r.newestCallLocked((*Exchange).canAsk), r.newestStreamLocked()}
	if request.method == methodListRoots {
		slices.Reverse(outlets)
	}
	for _, o := range outlets {
		if o != nil && len(o.requests) < MaxInputRequests {
			o.requests = append(o.requests, request)
			signal(o.ready)
			return true
		}
	}
	return false
}

// releaseHeldLocked passes the held requests on, now that there is a way to the client.
func (r *router) releaseHeldLocked() {
	r.held = slices.DeleteFunc(r.held, r.offerLocked)
	if r.owesRoots.Swap(false) {
		task.Go(r.session.notifyRootsChanged)
	}
}

func (r *router) declineIfUnclaimed(request *upstreamRequest) {
	since := time.Now()
	for now := range retry.Ticks(r.session.ctx, maxBlocked/2) {
		var i int
		var isOverdue bool
		task.Locked(&r.mu, func() {
			i = slices.Index(r.held, request)
			isOverdue = i >= 0 && (now.Sub(since) >= maxHeld || (len(r.exchanges) > 0 && now.Sub(r.exchanges[0].began) >= maxBlocked))
			if isOverdue {
				r.held = slices.Delete(r.held, i, i+1)
			}
		})
		if isOverdue {
			request.decline()
		}
		if i < 0 || isOverdue {
			return
		}
	}
}

// withdrawHeldLocked forgets a held request that the upstream has cancelled.
func (r *router) withdrawHeldLocked(id jsontext.Value) {
	i := slices.IndexFunc(r.held, func(request *upstreamRequest) bool { return mcp.SameID(request.id, id) })
	if i < 0 {
		return
	}
	if r.held[i].method == methodListRoots {
		r.owesRoots.Store(true)
	}
	r.held = slices.Delete(r.held, i, i+1)
}
