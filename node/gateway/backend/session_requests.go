package backend

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/session"
)

const (
	// maxHeld is how long an upstream's request waits for a way to the client. The official SDKs give up after a minute.
	maxHeld = 50 * time.Second
	// maxBlocked is how long a list may run before a held request is declined, because the upstream may be waiting for the answer.
	maxBlocked = 2 * time.Second

	methodRootsChanged = "notifications/roots/list_changed"
)

// requestRouter finds a way to the client for the requests that an upstream sends on a session's GET stream: a call in flight, or the
// client's own GET stream. If there is neither, it holds the request until there is.
type requestRouter struct {
	session *Session
	ctx     context.Context // ends with the session
	close   context.CancelFunc
	// owesRoots is set if the upstream may not have the client's present roots.
	owesRoots atomic.Bool
	awaited   atomic.Int32 // the number of responses that AwaitResponse is waiting for

	mu            sync.Mutex  // protects the following
	exchanges     []*Exchange // the session's requests in flight, oldest first
	subscriptions []*subscription
	held          []*heldRequest
}

type heldRequest struct {
	method string
	body   []byte
}

func (r *requestRouter) init(s *Session) {
	r.session = s
	r.ctx, r.close = context.WithCancel(context.Background())
}

func (r *requestRouter) addExchange(x *Exchange) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.exchanges = append(r.exchanges, x)
	if x.canAsk() {
		r.releaseLocked()
	}
}

func (r *requestRouter) removeExchange(x *Exchange) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.exchanges = slices.DeleteFunc(r.exchanges, func(other *Exchange) bool { return other == x })
}

// MayBeRunning implements access.ToolCalls. A running tool may depend on the answers to its requests, and some servers end a session whose
// pings go unanswered.
func (r *requestRouter) MayBeRunning() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.exchanges, (*Exchange).mayRunTool)
}

func (r *requestRouter) addSubscription(sub *subscription) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.subscriptions = append(r.subscriptions, sub)
	r.releaseLocked()
}

func (r *requestRouter) removeSubscription(sub *subscription) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.subscriptions = slices.DeleteFunc(r.subscriptions, func(other *subscription) bool { return other == sub })
}

// canAsk reports whether the exchange's response can carry a request to the client.
func (x *Exchange) canAsk() bool {
	req := x.permit.Request()
	return req.SessionState != nil || mcp.MayAskForInput(req.Method())
}

// releaseLocked passes the held requests on, now that there is a way to the client.
func (r *requestRouter) releaseLocked() {
	r.held = slices.DeleteFunc(r.held, r.offerLocked)
	if r.owesRoots.Swap(false) && !r.session.IsStateless() {
		go r.session.notifyRootsChanged()
	}
}

// offerLocked gives a request to the newest call, because the upstream does not say which call it belongs to. Roots belong to none, so they
// prefer the client's own stream.
func (r *requestRouter) offerLocked(request *heldRequest) bool {
	var ways []chan []byte
	for _, x := range slices.Backward(r.exchanges) {
		if x.canAsk() {
			ways = append(ways, x.requests)
			break
		}
	}
	if n := len(r.subscriptions); n > 0 {
		ways = append(ways, r.subscriptions[n-1].queue)
	}
	if request.method == "roots/list" {
		slices.Reverse(ways)
	}
	for _, way := range ways {
		select {
		case way <- request.body:
			return true
		default:
		}
	}
	return false
}

// mayPassOn reports whether the router may give a request to the session's client. In a session that callers share, the request could reach
// the wrong one.
func (s *Session) mayPassOn(m *mcp.Message) bool {
	return !s.IsStateless() && s.key.Caller != "" && mcp.AcceptsRequest(jsontext.Value(s.key.Capabilities), m.Method, m.Params)
}

// route passes on, holds or declines a request that arrived on the GET stream, which reader has opened.
func (r *requestRouter) route(reader *listener, m *mcp.Message, body []byte) {
	s, request := r.session, &heldRequest{m.Method, body}
	if s.mayPassOn(m) {
		if m.Method == "roots/list" {
			r.owesRoots.Store(false)
		}
		r.mu.Lock()
		isTaken := r.offerLocked(request)
		// A client without a session is asked only during a call, and only roots make sense in a later, unrelated call.
		if !isTaken && len(r.held) < MaxInputRequests && (s.key.ClientSession != "" || m.Method == "roots/list") {
			r.held, isTaken = append(r.held, request), true
			go r.declineIfUnclaimed(reader, request, m)
		}
		r.mu.Unlock()
		if isTaken {
			return
		}
	}
	s.Decline(reader.ctx, reader.permit, m)
}

func (r *requestRouter) declineIfUnclaimed(reader *listener, request *heldRequest, m *mcp.Message) {
	since := time.Now()
	for now := range retry.Ticks(r.ctx, maxBlocked/2) {
		r.mu.Lock()
		i := slices.Index(r.held, request)
		isOverdue := i >= 0 && (now.Sub(since) >= maxHeld || len(r.exchanges) > 0 && now.Sub(r.exchanges[0].began) >= maxBlocked)
		if isOverdue {
			r.held = slices.Delete(r.held, i, i+1)
		}
		r.mu.Unlock()
		if isOverdue {
			r.session.Decline(reader.ctx, reader.permit, m)
		}
		if i < 0 || isOverdue {
			return
		}
	}
}

// PassOn takes a request that arrived in the response to a request that cannot carry it to the client, such as a list. It goes to the
// client's own stream if there is one, and is declined otherwise.
func (s *Session) PassOn(ctx context.Context, p *permit.Permit, m *mcp.Message) {
	r := &s.requests
	r.mu.Lock()
	isTaken := len(r.subscriptions) > 0 && s.mayPassOn(m) && r.offerLocked(&heldRequest{m.Method, mcp.RequestBody(m.ID, m.Method, m.Params)})
	r.mu.Unlock()
	if !isTaken {
		s.Decline(ctx, p, m)
	}
}

// AwaitResponse sends the client's response to the upstream's request with the given id, whenever it comes. The call or stream that carried
// the request may have ended by then. forget is called when the wait is over.
func (s *Session) AwaitResponse(id jsontext.Value, response <-chan *mcp.Message, forget func()) {
	r := &s.requests
	if r.awaited.Add(1) > MaxInputRequests { // the upstream's request simply times out
		r.awaited.Add(-1)
		forget()
		return
	}
	go func() {
		defer r.awaited.Add(-1)
		defer forget()
		ctx, cancel := context.WithTimeout(r.ctx, session.InputTimeout)
		defer cancel()
		select {
		case m := <-response:
			_ = s.sendAlone("response", func(ctx context.Context, p *permit.Permit) error {
				return s.Respond(ctx, p, p.CheckedResponse(ctx, id, m))
			})
		case <-ctx.Done():
		}
	}()
}

// NotifyRootsChanged passes a client's notification on to the sessions that were opened for the client's session.
func (c *Client) NotifyRootsChanged(clientSession string) {
	for _, s := range c.sessions.OfClient(clientSession) {
		go s.notifyRootsChanged()
	}
}

func (s *Session) notifyRootsChanged() {
	if !mcp.AcceptsRequest(jsontext.Value(s.key.Capabilities), "roots/list", nil) {
		return
	}
	notify := func(ctx context.Context, p *permit.Permit) error {
		return s.post(ctx, p, s.request(nil, methodRootsChanged, nil))
	}
	if s.sendAlone(methodRootsChanged, notify) != nil {
		s.requests.owesRoots.Store(true)
	}
}

// sendAlone sends a message between the caller's requests, under a permit of its own.
func (s *Session) sendAlone(method string, send func(context.Context, *permit.Permit) error) error {
	lease := s.lease.Load()
	if lease == nil {
		return errSessionGone
	}
	ctx, cancel := context.WithTimeout(s.requests.ctx, cleanupTimeout)
	defer cancel()
	own, err := lease.Permit(ctx, method, &s.requests)
	if err != nil {
		return err
	}
	defer own.Close()
	return send(own.Context(), &own.Permit)
}
