package backend

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
)

const (
	// unsubscribeDelay is how long a resource stays subscribed without a subscriber, because a client's stream often restarts.
	unsubscribeDelay = 20 * time.Second
	subscribeTimeout = 30 * time.Second

	methodResourceUpdated = "notifications/resources/updated"
)

// resourceSubscriptions holds the resources that a session's listeners want. Listeners only change that set. One worker sends the
// differences to the upstream, so that an old listener's unsubscribe cannot overtake a new listener's subscribe.
type resourceSubscriptions struct {
	session *Session

	mu    sync.Mutex // protects the following, and the resources
	byURI map[string]*resource
	// waiting holds the listeners whose resources are not all subscribed yet. They take turns, since callers may share the session.
	waiting   []*waitingListener
	isWorking bool
}

// resourceState says what the upstream knows of a subscription.
type resourceState int

const (
	notRequested resourceState = iota
	requested                  // the request is running or has failed, so the upstream may have the subscription
	subscribed
)

type resource struct {
	state       resourceState
	subscribers int
	// releasedAt and releasedBy describe the last subscriber, if there is none left.
	releasedAt      time.Time
	releasedBy      *permit.Permit
	hasMissedUpdate bool
}

type waitingListener struct {
	*listener
	uris []string
	done chan error
}

// want adds a subscriber to the resources, and waits until the upstream has them. The caller must call release, even after an error.
func (r *resourceSubscriptions) want(l *listener, uris []string) error {
	if len(uris) == 0 {
		return nil
	}
	w := &waitingListener{l, uris, make(chan error, 1)}
	r.mu.Lock()
	if r.byURI == nil {
		r.byURI = map[string]*resource{}
	}
	for _, uri := range uris {
		if r.byURI[uri] == nil {
			r.byURI[uri] = new(resource)
		}
		r.byURI[uri].subscribers++
		r.byURI[uri].releasedBy = nil
	}
	r.waiting = append(r.waiting, w)
	r.mu.Unlock()
	go r.work()
	select {
	case err := <-w.done:
		return err
	case <-l.ctx.Done():
		return context.Cause(l.ctx)
	}
}

// release undoes want.
func (r *resourceSubscriptions) release(l *listener, uris []string) {
	if len(uris) == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.removeWaitingLocked(l)
	for _, uri := range uris {
		released := r.byURI[uri]
		released.subscribers--
		switch {
		case released.subscribers > 0:
		case released.state == notRequested:
			delete(r.byURI, uri)
		default:
			released.releasedAt, released.releasedBy = time.Now(), l.permit
		}
	}
	time.AfterFunc(unsubscribeDelay, r.work)
}

func (r *resourceSubscriptions) removeWaitingLocked(l *listener) {
	r.waiting = slices.DeleteFunc(r.waiting, func(w *waitingListener) bool { return w.listener == l })
}

// work sends requests until none is due, unless another goroutine is doing so.
func (r *resourceSubscriptions) work() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isWorking {
		return
	}
	r.isWorking = true
	for r.session.ctx.Err() == nil && (r.unsubscribeOneLocked() || len(r.waiting) > 0) {
		if len(r.waiting) > 0 {
			r.subscribeOneLocked(r.waiting[0])
		}
	}
	r.isWorking = false
}

// subscribeOneLocked gives the first waiting listener its turn. It releases the lock during the request.
func (r *resourceSubscriptions) subscribeOneLocked(w *waitingListener) {
	i := slices.IndexFunc(w.uris, func(uri string) bool { return r.byURI[uri].state != subscribed })
	if i < 0 {
		r.removeWaitingLocked(w.listener)
		w.done <- nil
		return
	}
	uri, wanted := w.uris[i], r.byURI[w.uris[i]]
	w.uris = w.uris[i+1:]
	r.waiting = append(slices.Delete(r.waiting, 0, 1), w)
	wanted.state = requested
	r.mu.Unlock()
	err := r.session.subscribeResource(w.permit, uri)
	r.mu.Lock()
	if err != nil {
		r.removeWaitingLocked(w.listener)
		w.done <- err
		return
	}
	wanted.state = subscribed
}

// unsubscribeOneLocked ends a subscription that has had no subscriber for unsubscribeDelay. It releases the lock during the request.
func (r *resourceSubscriptions) unsubscribeOneLocked() (wasDue bool) {
	for uri, unwanted := range r.byURI {
		if unwanted.subscribers == 0 && time.Since(unwanted.releasedAt) >= unsubscribeDelay {
			delete(r.byURI, uri)
			r.mu.Unlock()
			r.session.unsubscribeResource(unwanted.releasedBy, uri)
			r.mu.Lock()
			return true
		}
	}
	return false
}

// noteMissed remembers an update that has found no subscriber. In a shared session, the next subscriber could be another caller.
func (r *resourceSubscriptions) noteMissed(uri string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if updated := r.byURI[uri]; updated != nil && !r.session.isShared() {
		updated.hasMissedUpdate = true
	}
}

// takeMissed returns one update for each of the wanted resources that has changed while it had no subscriber.
func (r *resourceSubscriptions) takeMissed(uris []string) (updates []*mcp.Message) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, uri := range uris {
		if wanted := r.byURI[uri]; wanted.hasMissedUpdate {
			wanted.hasMissedUpdate = false
			updates = append(updates, &mcp.Message{Kind: mcp.Notification, Method: methodResourceUpdated, URI: uri, Params: uriParams(uri)})
		}
	}
	return updates
}

func uriParams(uri string) jsontext.Value {
	return mcp.Object{{Name: "uri", Value: mcp.Quote(uri)}}.JSON()
}

// subscribeResource uses the permit of a listener, which was authorized for the resource. A request that has been sent outlasts the
// listener, so that its result is known.
func (s *Session) subscribeResource(p *permit.Permit, uri string) error {
	ctx, cancel := context.WithTimeout(s.ctx, subscribeTimeout)
	defer cancel()
	return s.post(ctx, p, s.request(s.newID(), "resources/subscribe", uriParams(uri)))
}

// unsubscribeResource ignores failures, because updates without a subscriber are dropped anyway.
func (s *Session) unsubscribeResource(lastSubscriber *permit.Permit, uri string) {
	out := s.request(s.newID(), "resources/unsubscribe", uriParams(uri))
	if s.IsStateless() { // such a session has no lease
		s.cleanUp(lastSubscriber, out)
		return
	}
	_ = s.sendAlone(out.Method, func(ctx context.Context, p *permit.Permit) error { return s.post(ctx, p, out) })
}
