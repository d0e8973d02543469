package upstream

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// router finds a way to the client for the messages that an upstream sends on a session's GET stream: a call in flight, or the client's
// own GET stream. If there is neither, it holds them until there is. Requests (router_requests.go) and notices (router_notices.go) have
// separate queues, so that a flood of log messages displaces no request. Changes of lists and resources go straight to the subscriptions.
type router struct {
	session *Session
	// owesRoots is set if the upstream may not have the client's present roots.
	owesRoots atomic.Bool

	mu           sync.Mutex  // protects the following
	exchanges    []*Exchange // the session's requests in flight, oldest first
	streams      []*outlet   // of the client's own GET streams, oldest first
	held         []*upstreamRequest
	notices      noticeQueue
	noticeExpiry *time.Timer // set while notices may be waiting
}

// outlet is a path on which the router can send messages to the client: the response to a call, or the client's GET stream. The zero
// outlet receives nothing.
type outlet struct {
	ready    chan struct{}      // signals that router.take may have a message
	requests []*upstreamRequest // protected by router.mu
	// takesNotices is false if the outlet cannot carry notices other than its own call's progress.
	takesNotices bool
}

func newOutlet(takesNotices bool) outlet {
	return outlet{ready: make(chan struct{}, 1), takesNotices: takesNotices}
}

// signal wakes the receiver of a channel that has room for one value.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (r *router) addExchange(x *Exchange) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.exchanges = append(r.exchanges, x)
	if r.session.isShared() {
		return
	}
	x.outlet = newOutlet(x.canAsk() && !x.permit.Request().Client.AcceptsOnlyJSON)
	if x.canAsk() {
		r.releaseHeldLocked()
	}
}

func (r *router) removeExchange(x *Exchange) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.exchanges = slices.DeleteFunc(r.exchanges, func(other *Exchange) bool { return other == x })
	r.rerouteLocked(&x.outlet)
}

func (r *router) addStream(o *outlet) {
	r.mu.Lock()
	defer r.mu.Unlock()
	*o = newOutlet(true)
	r.streams = append(r.streams, o)
	r.releaseHeldLocked()
	signal(o.ready)
}

func (r *router) removeStream(o *outlet) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.streams = slices.DeleteFunc(r.streams, func(other *outlet) bool { return other == o })
	r.rerouteLocked(o)
}

// rerouteLocked finds another way for the messages that an outlet has not delivered before its end.
func (r *router) rerouteLocked(ended *outlet) {
	for _, request := range ended.requests {
		if !r.placeLocked(request) {
			task.Go(request.decline)
		}
	}
	ended.requests = nil
	r.notices.dropFor(ended)
	if next := r.noticeOutletLocked(); next != nil && len(r.notices.waiting) > 0 {
		signal(next.ready)
	}
}

// take returns the next message for an outlet that is ready. A request goes first, because a notice may cancel it.
func (r *router) take(o *outlet) (_ Event, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var body []byte
	if len(o.requests) > 0 {
		body = o.requests[0].body
		o.requests = slices.Delete(o.requests, 0, 1)
	} else if body = r.notices.take(o); body == nil {
		return Event{}, false
	}
	signal(o.ready)
	return outOfBandEvent(body), true
}

func outOfBandEvent(body []byte) Event {
	e := messageEvent(body)
	e.OutOfBand = true
	return e
}

// newestCallLocked returns the outlet of the newest exchange that fits, or nil.
func (r *router) newestCallLocked(fits func(*Exchange) bool) *outlet {
	for _, x := range slices.Backward(r.exchanges) {
		if fits(x) {
			return &x.outlet
		}
	}
	return nil
}

func (r *router) newestStreamLocked() *outlet {
	if len(r.streams) == 0 {
		return nil
	}
	return r.streams[len(r.streams)-1]
}

func (r *router) hasExchanges() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.exchanges) > 0
}

// isInUse reports whether the client has a call or a stream in the session.
func (r *router) isInUse() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.streams) > 0 || r.newestCallLocked((*Exchange).canAsk) != nil
}

// MayBeRunning implements access.ToolCalls. A running tool may depend on the answers to its requests, and some servers end a session whose
// pings go unanswered.
func (r *router) MayBeRunning() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.exchanges, (*Exchange).mayRunTool) || r.session.HasTasks()
}
