package host

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

const (
	maxCalls          = 4096 // requests and streams of one process
	maxQueuedInput    = 2 * maxMessage
	maxQueuedEvents   = 1 << 20
	maxServerRequests = 256

	methodStream    = "GET" // the method of a call that stands for a session's GET stream
	methodListen    = "subscriptions/listen"
	methodCancelled = "notifications/cancelled"
)

// call is an HTTP request that waits for messages from a process.
type call struct {
	session       *session // nil for a modern request, and for the host's own
	method        string
	id            jsontext.Value // unique in the process; also the progress token that the server sees
	clientID      jsontext.Value
	progressToken jsontext.Value // the client's
	events        *queue
	response      chan *mcp.Message
	// isAcknowledged is set for a subscription that was open before the process, so that the client gets no second acknowledgement.
	isAcknowledged bool
	isAnswered     bool // the server has responded; it may be read after end
}

// finish never blocks, although a stream can get a response from each process that it is attached to.
func (c *call) finish(m *mcp.Message) {
	select {
	case c.response <- m:
	default:
	}
}

// router multiplexes the requests of many clients on one process, and finds the recipient of each message that the process writes.
type router struct {
	shared        bool // clients belong to different callers, so only messages with a known recipient are passed on
	allowsRoots   bool
	rootsAnswered chan struct{} // has a value once a client has answered a request, of which the one for roots is the first
	input         *queue
	asked         lru.Cache[string, *session] // the session that has received each of the server's requests

	mu          sync.Mutex // protects the following
	lastID      int64
	calls       []*call   // oldest first
	silentSince time.Time // the last sign of life of the first call that was abandoned since the last response
	// While the server starts, no call can carry its request for roots, so rootsRequest keeps that for the first call.
	holdsRoots   bool
	rootsRequest *mcp.Message
}

func newRouter(key processKey) *router {
	allowsRoots := key.server.Roots && !key.isLister
	return &router{
		shared: key.server.Shared, allowsRoots: allowsRoots, holdsRoots: allowsRoots, rootsAnswered: make(chan struct{}, 1),
		input: newQueue(maxQueuedInput), asked: lru.New[string, *session](lru.Limits{Entries: maxServerRequests}),
	}
}

// begin sends a request, and returns the call that receives the messages for it.
func (r *router) begin(s *session, m *mcp.Message) (*call, error) {
	c := &call{session: s, events: newQueue(maxQueuedEvents), response: make(chan *mcp.Message, 1)}
	return c, r.add(c, m)
}

// add registers a call and sends its request, with an id and a progress token that no other client uses.
func (r *router) add(c *call, m *mcp.Message) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.calls) >= maxCalls {
		return limitError{fmt.Errorf("already has %d open requests", maxCalls)}
	}
	r.lastID++
	c.method = m.Method
	c.id = strconv.AppendInt(nil, r.lastID, 10)
	c.clientID = m.ID
	c.progressToken = m.Meta.ProgressToken
	params := m.Params()
	if c.progressToken != nil {
		params = withMember(params, "_meta", withMember(m.Meta.Raw, "progressToken", c.id))
	}
	if m.Method != methodStream && !r.input.add(mcp.RequestBody(c.id, m.Method, params)) {
		return limitError{errors.New("does not read its input")}
	}
	r.calls = append(r.calls, c)
	return nil
}

// tell sends a request with one parameter, whose response does not matter.
func (r *router) tell(method, name, value string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastID++
	r.input.add(mcp.RequestBody(strconv.AppendInt(nil, r.lastID, 10), method, mcp.Object{{Name: name, Value: mcp.Quote(value)}}.JSON()))
}

// recordSilence returns since when the process has owed a response without sending any.
func (r *router) recordSilence(since time.Time) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.silentSince.IsZero() {
		r.silentSince = since
	}
	return r.silentSince
}

func (r *router) hasStreams() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.newestLocked(func(c *call) bool { return c.method == methodStream }) != nil
}

// takeRootsRequest returns the request for roots that the server sent at its start, if s can answer it. Otherwise it is declined.
func (r *router) takeRootsRequest(s *session) *mcp.Message {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.rootsRequest
	r.rootsRequest, r.holdsRoots = nil, false
	if m != nil && !s.accepts(m) {
		r.decline(m)
		return nil
	}
	if m != nil {
		r.asked.Put(string(m.ID), s)
	}
	return m
}

func (r *router) decline(m *mcp.Message) {
	r.input.add(mcp.ErrorBody(m.ID, mcp.CodeMethodNotFound, "no client can answer this request now", nil))
}

func withMember(object jsontext.Value, name string, value jsontext.Value) jsontext.Value {
	members := mcp.ObjectOrEmpty(object) // the parser of the message has accepted it
	return members.Set(name, value).JSON()
}

// end removes a call. If the server is still working on it, it is told to stop.
func (r *router) end(c *call) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cancelLocked(c)
}

func (r *router) cancelLocked(c *call) {
	if r.removeLocked(c) && c.method != methodStream {
		r.input.add(mcp.RequestBody(nil, methodCancelled, mcp.Object{{Name: "requestId", Value: c.id}}.JSON()))
	}
}

func (r *router) removeLocked(c *call) bool {
	i := slices.Index(r.calls, c)
	if i >= 0 {
		r.calls = slices.Delete(r.calls, i, i+1)
	}
	return i >= 0
}

// cancel ends the session's call with the client's id, or all its calls and streams if id is nil.
func (r *router) cancel(s *session, id jsontext.Value) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range slices.Clone(r.calls) {
		if c.session == s && (id == nil || mcp.SameID(c.clientID, id)) {
			r.cancelLocked(c)
			c.finish(errorResponse(mcp.CodeInternal, "the request was cancelled; "+mcp.AdviceMayHaveRun))
		}
	}
}

// respond passes on a client's response, if the server's request went to that client.
func (r *router) respond(s *session, m *mcp.Message) {
	if asked, ok := r.asked.Get(string(m.ID)); ok && asked == s {
		r.asked.Delete(string(m.ID))
		r.input.add(mcp.ResponseTo(m.ID, m))
		select {
		case r.rootsAnswered <- struct{}{}:
		default:
		}
	}
}

// pingClients sends a ping on each GET stream. The response brings a fresh assertion, unless the caller has lost access.
func (r *router) pingClients() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastID++
	r.broadcastLocked(mcp.RequestBody(fmt.Appendf(nil, `"sallyport-host-%d"`, r.lastID), "ping", nil), func(*session) bool { return true })
}

func (r *router) broadcastLocked(body []byte, wants func(*session) bool) {
	for _, c := range r.calls {
		if c.method == methodStream && wants(c.session) {
			c.events.add(body)
		}
	}
}

func (r *router) newestLocked(matches func(*call) bool) *call {
	for _, c := range slices.Backward(r.calls) {
		if matches(c) {
			return c
		}
	}
	return nil
}

func (r *router) findLocked(id jsontext.Value) *call {
	return r.newestLocked(func(c *call) bool { return c.method != methodStream && mcp.SameID(c.id, id) })
}

// dispatch delivers a message from the process. It reports whether that was the response to a waiting call.
func (r *router) dispatch(m *mcp.Message) (isResponse bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch m.Kind {
	case mcp.Request:
		r.routeRequestLocked(m)
	case mcp.Notification:
		r.routeNotificationLocked(m)
	case mcp.Response:
		r.silentSince = time.Time{}
		if c := r.findLocked(m.ID); c != nil {
			r.removeLocked(c)
			c.isAnswered = true
			c.finish(m)
			return true
		}
	}
	return false
}

// recipientLocked guesses where a message belongs that names no call: to the newest call of a tool, prompt or resource, or else to the
// newest GET stream of a session that wants it.
func (r *router) recipientLocked(wants func(*session) bool) *call {
	if r.shared {
		return nil
	}
	if c := r.newestLocked(func(c *call) bool { return mcp.MayAskForInput(c.method) }); c != nil {
		return c
	}
	return r.newestLocked(func(c *call) bool { return c.method == methodStream && wants(c.session) })
}

func (r *router) routeRequestLocked(m *mcp.Message) {
	if m.Method == "ping" {
		r.input.add(mcp.ResultBody(m.ID, jsontext.Value("{}")))
		return
	}
	if m.Method == "roots/list" && r.holdsRoots && r.rootsRequest == nil {
		r.rootsRequest = m
		return
	}
	accepts := func(s *session) bool { return (m.Method != "roots/list" || r.allowsRoots) && s.accepts(m) }
	if c := r.recipientLocked(accepts); c != nil && accepts(c.session) {
		if r.asked.Put(string(m.ID), c.session); c.events.add(mcp.RequestBody(m.ID, m.Method, m.Params())) {
			return
		}
	}
	r.decline(m)
}

func (r *router) routeNotificationLocked(m *mcp.Message) {
	body := mcp.RequestBody(nil, m.Method, m.Params())
	meta := mcp.ObjectOrEmpty(m.Meta.Raw)
	switch subscription := meta.Get(mcp.MetaSubscription); {
	case subscription != nil:
		if c := r.findLocked(subscription); c != nil && (!c.isAcknowledged || m.Method != mcp.MethodAcknowledged) {
			c.events.add(mcp.Resubscribe(body, c.clientID))
		}
	case m.Method == "notifications/progress":
		params := mcp.ObjectOrEmpty(m.Params())
		if c := r.findLocked(params.Get("progressToken")); c != nil && c.progressToken != nil {
			c.events.add(mcp.RequestBody(nil, m.Method, params.Set("progressToken", c.progressToken).JSON()))
		}
	case m.Method == methodCancelled:
		if s, ok := r.asked.Take(string(m.CancelID)); ok {
			if c := r.newestLocked(func(c *call) bool { return c.session == s }); c != nil {
				c.events.add(body)
			}
		} else if c := r.findLocked(m.CancelID); c != nil && c.method == methodListen { // how a modern server ends a subscription on stdio
			r.removeLocked(c)
			c.finish(&mcp.Message{})
		}
	case m.Method == "notifications/resources/updated":
		r.broadcastLocked(body, func(s *session) bool { return s.isSubscribed(m.URI) })
	case strings.HasSuffix(m.Method, "/list_changed"):
		r.broadcastLocked(body, func(*session) bool { return true })
	default:
		if c := r.recipientLocked(func(*session) bool { return true }); c != nil {
			c.events.add(body)
		}
	}
}
