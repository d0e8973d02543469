package upstream

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

const (
	// unsubscribeDelay is how long a resource stays subscribed without a subscriber, because a client's stream often restarts.
	unsubscribeDelay = 20 * time.Second
	subscribeTimeout = 30 * time.Second
	// subscribeWait is how long a slow subscribe may hold up a listener's other messages.
	subscribeWait = 3 * time.Second
	// A subscribe that has failed is repeated after a delay in this range.
	minResubscribeDelay, maxResubscribeDelay = 5 * time.Second, 5 * time.Minute
	// maxParallelSubscribes limits the requests in flight for one listener.
	maxParallelSubscribes = 8

	methodResourceUpdated = "notifications/resources/updated"
)

// resourceSubscriptions holds the resources that a session's listeners want, and brings the upstream in line with that set. The requests
// about one resource take turns, so that an old listener's unsubscribe cannot overtake a new listener's subscribe. Those about different
// resources do not wait for each other, because callers may share the session.
type resourceSubscriptions struct {
	session *Session

	mu    sync.Mutex // protects byURI and the resources
	byURI map[string]*resource
}

// resourceState says what the upstream knows of a subscription.
type resourceState int

const (
	notRequested resourceState = iota
	requested                  // the request is running or has failed, so the upstream may have the subscription
	subscribed
)

type resource struct {
	uri             string
	turn            turn
	state           resourceState
	subscribers     int
	wantedAt        time.Time // when the first subscriber came
	releasedAt      time.Time // when a subscriber last left
	hasMissedUpdate bool
	// isLate is set while a listener relies on a subscription that the upstream has not accepted, so that it may miss a change.
	isLate bool
}

// want adds a subscriber to the resources. The caller must pass the result to release.
func (r *resourceSubscriptions) want(uris []string) (wanted []*resource) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, uri := range uris {
		if r.byURI[uri] == nil {
			r.byURI[uri] = &resource{uri: uri, turn: newTurn(), wantedAt: time.Now()}
		}
		r.byURI[uri].subscribers++
		wanted = append(wanted, r.byURI[uri])
	}
	return wanted
}

// subscribe asks the upstream for the resources, under the permit of the listener, which was authorized for them. It waits a while for the
// answers. Slow and failed requests go on in the background, so that one resource's trouble costs the listener no other messages.
func (r *resourceSubscriptions) subscribe(l *listener, wanted []*resource, deadline time.Time) (err error) {
	if len(wanted) == 0 {
		return nil
	}
	waiting, cancel := context.WithDeadline(l.ctx, deadline)
	defer cancel()
	answered := make(chan error)
	task.Go(func() {
		failed, err := r.subscribeAll(l, wanted)
		select {
		case answered <- err:
		case <-waiting.Done():
		}
		backoff := retry.Backoff{Min: minResubscribeDelay, Max: maxResubscribeDelay}
		for len(failed) > 0 && backoff.Wait(l.ctx) == nil {
			failed, err = r.subscribeAll(l, failed)
		}
		if errors.Is(err, pipeline.ErrCredentialRefused) {
			l.cancel(errCredentialReplaced)
		}
	})
	select {
	case err = <-answered:
	case <-waiting.Done():
		err = context.Cause(l.ctx)
	}
	if err == nil {
		r.markLate(wanted)
	}
	return err
}

func (r *resourceSubscriptions) markLate(wanted []*resource) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, one := range wanted {
		one.isLate = one.state != subscribed
	}
}

// subscribeAll returns the resources whose requests must be repeated. A request that has been sent outlasts the listener, so that its
// result is known.
func (r *resourceSubscriptions) subscribeAll(l *listener, wanted []*resource) (failed []*resource, _ error) {
	type outcome struct {
		resource *resource
		err      error
	}
	results := make(chan outcome, min(len(wanted), maxParallelSubscribes))
	for started, finished := 0, 0; finished < len(wanted); finished++ {
		for ; started < len(wanted) && started-finished < maxParallelSubscribes; started++ {
			one := wanted[started]
			task.Go(func() { results <- outcome{one, task.Run(func() error { return r.subscribeOne(l, one) })} })
		}
		select {
		case result := <-results:
			if errors.Is(result.err, pipeline.ErrCredentialRefused) { // only a new listener has a new credential
				return nil, result.err
			}
			if result.err != nil {
				failed = append(failed, result.resource)
			}
		case <-l.ctx.Done():
			return nil, context.Cause(l.ctx)
		}
	}
	return failed, nil
}

func (r *resourceSubscriptions) beginSubscribing(one *resource) (isNeeded bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if one.state == subscribed || one.subscribers == 0 {
		return false
	}
	one.state = requested
	return true
}

// subscribeOne subscribes to one resource at the upstream. A refusal is reported to onRefusal and is no error, so that the listener keeps
// its other resources. The next listener asks again.
func (r *resourceSubscriptions) subscribeOne(l *listener, one *resource) error {
	if err := one.turn.take(l.ctx); err != nil {
		return err
	}
	defer one.turn.release()
	if !r.beginSubscribing(one) {
		return nil
	}
	reply, err := r.session.askAboutResource(r.session.ctx, l.permit, "resources/subscribe", one.uri)
	switch {
	case reply == nil:
	case reply.Error != nil:
		l.subscription.onRefusal(one.uri, cmp.Or(pipeline.ParseReplyError(reply.Error).Code, mcp.CodeInternal))
	default:
		r.finishSubscribing(one)
	}
	return err
}

func (r *resourceSubscriptions) finishSubscribing(one *resource) {
	r.mu.Lock()
	wasLate := one.isLate || time.Since(one.wantedAt) >= subscribeWait // the listener that waited may have been replaced
	one.state, one.isLate = subscribed, false
	r.mu.Unlock()
	if wasLate {
		r.session.stream.publish(resourceUpdate(one.uri))
	}
}

// requestedURIs returns the resources for which the upstream may send updates.
func (r *resourceSubscriptions) requestedURIs() (uris []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for uri, one := range r.byURI {
		if one.state != notRequested {
			uris = append(uris, uri)
		}
	}
	return uris
}

// release undoes want.
func (r *resourceSubscriptions) release(p *permit.Permit, wanted []*resource) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var unwanted []*resource
	for _, one := range wanted {
		one.subscribers--
		one.releasedAt = time.Now()
		switch {
		case one.subscribers > 0:
		case one.state == notRequested:
			delete(r.byURI, one.uri)
		default:
			unwanted = append(unwanted, one)
		}
	}
	if len(unwanted) > 0 {
		task.AfterFunc(unsubscribeDelay, func() {
			for _, one := range unwanted {
				r.unsubscribeIfDue(p, one)
			}
		})
	}
}

func (r *resourceSubscriptions) unsubscribeIfDue(lastSubscriber *permit.Permit, one *resource) {
	if ctx := r.session.ctx; ctx.Err() != nil || one.turn.take(ctx) != nil {
		return
	}
	defer one.turn.release()
	r.mu.Lock()
	isDue := one.subscribers == 0 && one.state != notRequested && time.Since(one.releasedAt) >= unsubscribeDelay
	r.mu.Unlock()
	if !isDue {
		return
	}
	r.session.unsubscribeResource(lastSubscriber, one.uri)
	r.mu.Lock()
	defer r.mu.Unlock()
	one.state = notRequested
	if one.subscribers == 0 {
		delete(r.byURI, one.uri)
	}
}

// noteMissed keeps an update that has found no subscriber for the next one. It does nothing in a shared session, where the next subscriber
// could be another caller.
func (r *resourceSubscriptions) noteMissed(uri string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if updated := r.byURI[uri]; updated != nil && !r.session.isShared() {
		updated.hasMissedUpdate = true
	}
}

// takeMissed returns one update for each of the wanted resources that has changed while it had no subscriber.
func (r *resourceSubscriptions) takeMissed(wanted []*resource) (updates []*mcp.Message) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, one := range wanted {
		if one.hasMissedUpdate {
			one.hasMissedUpdate = false
			updates = append(updates, resourceUpdate(one.uri))
		}
	}
	return updates
}

func resourceUpdate(uri string) *mcp.Message {
	m := &mcp.Message{Kind: mcp.Notification, Method: methodResourceUpdated, URI: uri}
	m.SetParams(uriParams(uri))
	return m
}

func uriParams(uri string) jsontext.Value {
	return mcp.Object{{Name: "uri", Value: mcp.Quote(uri)}}.JSON()
}

// askAboutResource sends a subscribe or an unsubscribe, and returns the upstream's reply, or nil if the HTTP status is the answer.
func (s *Session) askAboutResource(ctx context.Context, p *permit.Permit, method, uri string) (*mcp.Message, error) {
	ctx, cancel := context.WithTimeout(ctx, subscribeTimeout)
	defer cancel()
	id := s.newID()
	resp, err := s.client.send(ctx, p, new(p.Attempt()), s.request(id, method, uriParams(uri)))
	if err != nil {
		return nil, err
	}
	defer Discard(resp)
	if pipeline.IsOutageStatus(resp.StatusCode) || resp.StatusCode == http.StatusUnauthorized {
		return nil, cmp.Or[error](CheckResponse(resp), StatusError(resp.StatusCode))
	}
	if resp.StatusCode == http.StatusOK {
		return readReply(resp, id)
	}
	start, _ := Peek(resp, maxSessionError) // a truncated body is no reply
	isGone, _ := mcp.SessionLost(resp.StatusCode, start, id)
	if reply, err := mcp.ParseLenient(start); err == nil && !isGone && IsReply(reply, id) {
		return reply, nil
	}
	return nil, nil
}

// unsubscribeResource ignores failures, because updates without a subscriber are dropped anyway.
func (s *Session) unsubscribeResource(lastSubscriber *permit.Permit, uri string) {
	const method = "resources/unsubscribe"
	send := func(ctx context.Context, p *permit.Permit) error {
		_, err := s.askAboutResource(ctx, p, method, uri)
		return err
	}
	if !s.IsStateless() {
		_ = s.sendUnderLease(method, send)
	} else if own, err := lastSubscriber.Background(method, nil); err == nil { // a stateless session has no lease
		defer own.Close()
		_ = send(own.Context(), &own.Permit)
	}
}
