package upstream

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
)

// subscriberQueue is how many notifications may wait for a slow client. Beyond that the subscription ends with an error, so that the client
// knows that it missed some.
const subscriberQueue = 64

var errTooSlow = errors.New("the notifications arrive faster than the client reads them")

// subscription serves a stateless client's subscriptions/listen request from the GET stream of a session at a session-based (legacy)
// upstream.
type subscription struct {
	id              jsontext.Value
	listener        *listener
	lists           []string // the kinds of list whose changes the client wants
	uris            map[string]bool
	router          *router
	outlet          outlet
	acknowledgement []byte
	isAcknowledged  atomic.Bool
	gapEnded        chan struct{} // signals that the acknowledgement must be repeated
	updatesDue      chan struct{} // signals that each resource counts as updated
	onRefusal       RefusalFunc

	backlog [][]byte // messages to deliver before the queue, or before the error that ended the subscription
	queue   chan []byte
	ended   error
}

// RefusalFunc is told the JSON-RPC error code with which the upstream has refused to subscribe to a resource.
type RefusalFunc func(uri string, code int)

// Subscribe serves a subscriptions/listen request from this session. The returned stream yields an acknowledgement and then notifications,
// translated to stateless (modern) MCP. If isClientStream is true, it also yields the upstream's requests and notices outside calls. The
// caller must call unsubscribe.
//
// The acknowledgement means that nothing is missed from now on. A subrequest gets it again whenever the GET stream opens after a gap.
func (s *Session) Subscribe(ctx context.Context, p *permit.Permit, m *mcp.Message, isClientStream bool, onRefusal RefusalFunc) (
	_ Stream, unsubscribe func(), err error,
) {
	sub := &subscription{id: m.ID, uris: map[string]bool{}, router: &s.router, queue: make(chan []byte, subscriberQueue)}
	l := &listener{permit: p, subscription: sub}
	l.ctx, l.cancel = context.WithCancelCause(ctx)
	sub.listener = l
	sub.gapEnded = make(chan struct{}, 1)
	sub.updatesDue = make(chan struct{}, 1)
	sub.onRefusal = onRefusal
	sub.acknowledgement = mcp.Acknowledgement(m.ID, sub.accept(s, m))
	wanted := s.resources.want(slices.Sorted(maps.Keys(sub.uris)))
	unsubscribe = func() {
		l.cancel(nil)
		s.router.removeStream(&sub.outlet)
		s.stream.leave(l)
		s.resources.release(p, wanted)
		if s.hasOneClient() {
			sub.handBack(&s.stream)
		}
	}
	deadline := time.Now().Add(subscribeWait)
	s.stream.join(l)
	s.stream.awaitOpening(l.ctx)
	if err := s.resources.subscribe(l, wanted, deadline); err != nil {
		unsubscribe()
		return nil, nil, err
	}
	sub.isAcknowledged.Store(true)
	sub.backlog = [][]byte{sub.acknowledgement}
	for _, missed := range append(s.stream.takeMissed(), s.resources.takeMissed(wanted)...) {
		if sub.wants(missed) {
			sub.backlog = append(sub.backlog, sub.translate(missed))
		}
	}
	if isClientStream && !s.isShared() {
		s.router.addStream(&sub.outlet)
	}
	return sub, unsubscribe, nil
}

// accept subscribes to those of the requested notifications that the upstream says it supports, and returns that subset for the
// acknowledgement.
func (sub *subscription) accept(s *Session, m *mcp.Message) mcp.Object {
	for _, list := range mcp.ListenedLists(m.Filter) {
		if s.hasFeature(list, "listChanged") {
			sub.lists = append(sub.lists, list)
		}
	}
	if !s.hasFeature("resources", "subscribe") {
		return mcp.ListenFilter(sub.lists, nil, nil)
	}
	for _, uri := range m.Subscriptions {
		sub.uris[uri] = true
	}
	return mcp.ListenFilter(sub.lists, m.Subscriptions, nil)
}

func (sub *subscription) wants(m *mcp.Message) bool {
	if m.Method == methodResourceUpdated {
		return sub.uris[m.URI]
	}
	return slices.ContainsFunc(sub.lists, func(list string) bool { return m.Method == mcp.ListChangedMethod(list) })
}

func (sub *subscription) translate(m *mcp.Message) []byte {
	return mcp.SubscribedNotification(sub.id, m.Method, mcp.ObjectOrEmpty(m.Params()))
}

func (sub *subscription) enqueue(body []byte) (isQueued bool) {
	select {
	case sub.queue <- body:
		return true
	default:
		sub.listener.cancel(errTooSlow)
		return false
	}
}

func (sub *subscription) updatesOfAllResources() (messages [][]byte) {
	for _, uri := range slices.Sorted(maps.Keys(sub.uris)) {
		messages = append(messages, sub.translate(resourceUpdate(uri)))
	}
	return messages
}

// handBack leaves the changes that an ended subscription has not delivered to the client's next one.
func (sub *subscription) handBack(to *sessionStream) {
	for len(sub.queue) > 0 {
		sub.backlog = append(sub.backlog, <-sub.queue)
	}
	if len(sub.updatesDue) > 0 {
		sub.backlog = append(sub.backlog, sub.updatesOfAllResources()...)
	}
	for _, body := range sub.backlog {
		if m, err := mcp.ParseLenient(body); err == nil && sub.wants(m) {
			to.publish(m)
		}
	}
}

// Next implements Stream.
func (sub *subscription) Next() (Event, error) {
	for ctx := sub.listener.ctx; len(sub.backlog) == 0; {
		switch {
		case sub.ended != nil:
			return Event{}, sub.ended
		case ctx.Err() != nil:
			sub.ended = context.Cause(ctx)
			if errors.Is(sub.ended, errSessionEnded) { // the upstream may have restarted with other tools and resources
				sub.backlog = append(mcp.ListsChanged(sub.id, sub.lists), sub.updatesOfAllResources()...)
			}
			continue
		}
		select {
		case body := <-sub.queue:
			return messageEvent(body), nil
		case <-sub.gapEnded:
			return messageEvent(sub.acknowledgement), nil
		case <-sub.updatesDue:
			sub.backlog = sub.updatesOfAllResources()
		case <-sub.outlet.ready:
			if e, ok := sub.router.take(&sub.outlet); ok {
				return e, nil
			}
		case <-ctx.Done():
		}
	}
	body := sub.backlog[0]
	sub.backlog = sub.backlog[1:]
	return messageEvent(body), nil
}
