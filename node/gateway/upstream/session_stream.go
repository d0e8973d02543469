package upstream

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

const (
	// streamOpenTimeout is how long a call or a subscription waits for the session's GET stream to open. A message that the upstream sends
	// before then would be lost.
	streamOpenTimeout = time.Second
	// A stream that breaks is reopened after a delay in this range. It is the shortest again after a stream that has lasted the longest.
	minReopenDelay, maxReopenDelay = time.Second, 10 * time.Second
	// maxIdleReopenDelay replaces maxReopenDelay while the session is idle, if the upstream refuses each stream or closes it at once.
	maxIdleReopenDelay = 5 * time.Minute
	// An upstream refuses a continued session's stream until the earlier holder has closed its own. The new holder asks this often, for up
	// to streamOpenTimeout.
	conflictDelay = 20 * time.Millisecond
)

var (
	errCredentialReplaced = errors.New("the credential was replaced: listen again")
	errSessionEnded       = pipeline.NewFault("has ended the session of this stream: listen again")
)

// sessionStream reads the GET stream of a pooled session for as long as anything listens to it. There are two kinds of listener: the
// subscriptions of clients (subscription.go), and the session's own keeper (session_keeper.go).
type sessionStream struct {
	session *Session
	needed  chan struct{} // signals a client's request, for which the stream is reopened without a long pause or a turn

	mu      sync.Mutex // protects the following
	reading bool
	// opening ends when the upstream has opened or refused the stream, or after streamOpenTimeout. It is nil before the first listener.
	opening    context.Context
	endOpening context.CancelFunc
	listeners  map[*listener]struct{}
	keeper     *listener
	endCause   error // why the stream takes no more listeners
	// missed holds the list_changed notifications that found no subscriber. The call that opens a session may cause one before the client's
	// stream has followed it there.
	missed []string
	gaps   gapUpdates
}

// listener is one user of a session's GET stream. The stream is opened with the permit, and so the credential, of one of its listeners. A
// listener with a subscription also receives notifications.
type listener struct {
	permit       *permit.Permit
	ctx          context.Context
	cancel       context.CancelCauseFunc
	subscription *subscription // nil for the keeper
}

func (s *sessionStream) init(session *Session) {
	s.session = session
	s.listeners = map[*listener]struct{}{}
	s.needed = make(chan struct{}, 1)
}

func (s *sessionStream) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endCause = errSessionEnded
	if s.gaps.timer != nil {
		s.gaps.timer.Stop()
	}
	for l := range s.listeners {
		l.cancel(s.endCause)
	}
}

// endSubscriptions ends all listeners but the keeper, which running requests may still need.
func (s *sessionStream) endSubscriptions(cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endCause = cause
	for sub := range s.subscriptionsLocked {
		sub.listener.cancel(cause)
	}
}

// subscriptionsLocked yields the subscriptions that have not ended.
func (s *sessionStream) subscriptionsLocked(yield func(*subscription) bool) {
	for l := range s.listeners {
		if l.subscription != nil && l.ctx.Err() == nil && !yield(l.subscription) {
			return
		}
	}
}

// takeMissed returns the changes of lists that have found no subscriber.
func (s *sessionStream) takeMissed() (missed []*mcp.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, method := range s.missed {
		missed = append(missed, &mcp.Message{Kind: mcp.Notification, Method: method})
	}
	s.missed = nil
	return missed
}

func (s *sessionStream) join(l *listener) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.joinLocked(l)
}

func (s *sessionStream) joinLocked(l *listener) {
	if s.endCause != nil {
		l.cancel(s.endCause)
		return
	}
	if s.readerLocked() == nil && (s.opening == nil || s.opening.Err() != nil) {
		s.opening, s.endOpening = context.WithTimeout(s.session.ctx, streamOpenTimeout)
	}
	s.listeners[l] = struct{}{}
	if !s.reading {
		s.reading = true
		task.Go(s.read)
	}
}

func (s *sessionStream) leave(l *listener) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.listeners, l)
	if s.keeper == l {
		s.keeper = nil
	}
}

// awaitOpening waits if the stream is being opened.
func (s *sessionStream) awaitOpening(ctx context.Context) {
	s.mu.Lock()
	opening := s.opening
	s.mu.Unlock()
	if opening != nil && opening.Err() == nil {
		awaitEither(ctx, opening)
	}
}

// finishOpening ends the wait for the stream.
func (s *sessionStream) finishOpening(isOpen bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if isOpen {
		s.endGapLocked()
	}
	s.endOpening()
}

// read keeps the GET stream open while there are listeners. It uses one listener's permit, and reopens the stream with another's when that
// listener ends.
func (s *sessionStream) read() {
	backoff := retry.Backoff{Min: minReopenDelay, Max: maxIdleReopenDelay}
	for l := s.nextReader(); l != nil; l = s.nextReader() {
		began := time.Now()
		var hasStream bool
		var err error
		if panicked := task.Try(func() { hasStream, err = s.readOnce(l) }); panicked != nil {
			hasStream, err = true, panicked
		}
		if !hasStream {
			<-l.ctx.Done()
		}
		if time.Since(began) >= maxReopenDelay {
			backoff.Reset()
		}
		s.awaitReopening(l, &backoff, err)
	}
}

// awaitReopening waits after a stream has closed, or has failed with err. It returns early if the listener has ended, so that the next one
// takes over at once.
func (s *sessionStream) awaitReopening(l *listener, backoff *retry.Backoff, err error) {
	delay := backoff.Next()
	_ = retry.Sleep(l.ctx, min(delay, maxReopenDelay))
	// Some servers without a GET stream answer with one of these statuses instead of 405.
	status, _ := errors.AsType[StatusError](err)
	mayBePermanent := err == nil || status == http.StatusInternalServerError || status == http.StatusNotImplemented
	isIdle := len(s.session.resources.requestedURIs()) == 0
	if mayBePermanent && isIdle && delay > maxReopenDelay {
		select {
		case <-s.needed:
			backoff.Reset()
			return
		case <-time.After(delay - maxReopenDelay):
		case <-l.ctx.Done():
		}
	}
	if req := l.permit.Request(); err != nil {
		s.session.client.retries.AwaitTurn(l.ctx, req, req.Upstream, http.MethodGet, s.needed)
	}
}

func (s *sessionStream) nextReader() *listener {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.readerLocked()
	s.reading = l != nil
	return l
}

// readerLocked returns a listener with whose permit the stream can be opened, or nil.
func (s *sessionStream) readerLocked() *listener {
	if s.keeper != nil && s.keeper.ctx.Err() == nil {
		return s.keeper
	}
	for l := range s.listeners {
		if l.ctx.Err() == nil {
			return l
		}
	}
	return nil
}

// readOnce reads the stream until it breaks. It returns false if the upstream has no such stream, and an error if it is failing.
func (s *sessionStream) readOnce(l *listener) (hasStream bool, _ error) {
	out := s.session.Bind(Request{HTTPMethod: http.MethodGet, Method: "GET", Header: http.Header{"Accept": {"text/event-stream"}}})
	attempt := l.permit.Attempt()
	resp, err := s.session.client.send(l.ctx, l.permit, &attempt, out)
	for err == nil && resp.StatusCode == http.StatusConflict && time.Since(s.session.recording.continuedAt) < streamOpenTimeout {
		Discard(resp)
		_ = retry.Sleep(l.ctx, conflictDelay) // send fails if the listener has ended
		resp, err = s.session.client.send(l.ctx, l.permit, &attempt, out)
	}
	if err == nil {
		defer resp.Body.Close()
		if status := resp.StatusCode; status >= http.StatusInternalServerError || status == http.StatusTooManyRequests {
			err = StatusError(status)
		}
	}
	if req := l.permit.Request(); l.ctx.Err() == nil {
		s.session.client.retries.Record(req, req.Upstream, http.MethodGet, err)
		s.finishOpening(err == nil && IsEventStream(resp))
	}
	if err != nil {
		return true, err
	}
	if (inquiry{l.ctx, s.session.client, l.permit, attempt}).isSessionAtFault(out, resp.StatusCode) {
		s.session.client.sessions.Withdraw(s.session)
		return false, nil
	}
	switch resp.StatusCode {
	case http.StatusMethodNotAllowed:
		s.session.settling.probe(l, false)
		return false, nil
	case http.StatusNotFound, http.StatusBadRequest:
		return s.endIfGone(l), nil
	case http.StatusUnauthorized:
		// A client subscribes again, with the new credential. The keeper has no client, so it fetches a credential that was refreshed.
		if l.subscription != nil || !l.permit.TakeRefreshed(l.ctx) {
			l.cancel(errCredentialReplaced)
		}
	case http.StatusOK:
		s.session.settling.probe(l, true)
		for in := newEventReader(resp, resp.Body); ; {
			e, err := in.Next()
			if err != nil {
				break
			}
			if m, err := mcp.ParseLenient(e.Data); err == nil && e.IsMessage() {
				s.dispatch(l, m, e.Data)
			}
		}
	}
	return true, nil
}

// endIfGone pings an upstream that has refused the GET stream, to find out why. If the upstream has lost the session, all listeners are
// ended. If the ping succeeds, the upstream simply offers no GET stream.
func (s *sessionStream) endIfGone(l *listener) (hasStream bool) {
	session := s.session
	if session.IsStateless() {
		return true
	}
	resp, err := session.client.send(l.ctx, l.permit, new(l.permit.Attempt()), session.request(session.newID(), "ping", nil))
	if err != nil {
		return true
	}
	defer Discard(resp)
	if resp.StatusCode != http.StatusNotFound && resp.StatusCode != http.StatusBadRequest {
		return resp.StatusCode != http.StatusOK
	}
	session.client.sessions.Drop(session)
	s.close()
	return true
}

func (s *sessionStream) dispatch(reader *listener, m *mcp.Message, body []byte) {
	s.session.settling.observe(m)
	s.session.noteStreamMessage(m)
	switch {
	case m.Kind == mcp.Request:
		if m.Method == "ping" {
			s.session.recording.isPinged.Store(true)
		}
		s.session.router.routeRequest(reader, m, body)
	case m.Kind != mcp.Notification:
	case isListChange(m), m.Method == methodResourceUpdated:
		s.publish(m)
	default:
		s.session.router.routeNotice(m, body)
	}
}

func isListChange(m *mcp.Message) bool {
	return slices.ContainsFunc(mcp.ChangingLists(), func(list string) bool { return m.Method == mcp.ListChangedMethod(list) })
}

// publish gives the change of a list or a resource to its subscribers, or keeps it for the next one.
func (s *sessionStream) publish(m *mcp.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	hasSubscriber := false
	for sub := range s.subscriptionsLocked {
		if sub.wants(m) && sub.enqueue(sub.translate(m)) {
			hasSubscriber = true
		}
	}
	switch {
	case hasSubscriber:
	case m.Method == methodResourceUpdated:
		s.session.resources.noteMissed(m.URI)
	case !slices.Contains(s.missed, m.Method):
		s.missed = append(s.missed, m.Method)
	}
}
