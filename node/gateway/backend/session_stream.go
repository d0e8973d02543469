package backend

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
)

const (
	// streamOpenTimeout is how long a call waits for the session's GET stream to open. The call waits because a request that the upstream
	// sends before then would be lost.
	streamOpenTimeout = time.Second
	// A stream that breaks is reopened after a delay in this range. It is the shortest again after a stream that has lasted the longest.
	minReopenDelay, maxReopenDelay = time.Second, 10 * time.Second
)

var (
	errCredentialReplaced = errors.New("the credential was replaced: listen again")
	errSessionEnded       = errors.New("the upstream has ended the session of this stream: listen again")
)

// sessionStream reads the GET stream of a pooled session for as long as anything listens to it. There are two kinds of listener. A client's
// subscription wants notifications. The watcher wants the upstream's requests to the client, such as elicitations: many servers send those
// on the GET stream instead of in the response to the call that needs the answer.
type sessionStream struct {
	session *Session
	needed  chan struct{} // signals a call, which must not wait for the stream's turn among the retries of other sessions

	mu      sync.Mutex // protects the following
	reading bool
	// opening ends when the upstream has opened or refused the stream, or after streamOpenTimeout. It is nil before the first listener.
	opening   context.Context
	listeners map[*listener]struct{}
	watcher   *listener
	isClosed  bool
	uris      map[string]int // subscribed resources, with the number of their subscribers
	// missed holds the list_changed notifications that found no subscriber. The call that opens a session may cause one before the client's
	// stream has followed it there.
	missed []string
}

// listener is one user of a session's GET stream. The stream is opened with the permit, and so the credential, of one of its listeners. A
// listener with a subscription also receives notifications.
type listener struct {
	permit       *permit.Permit
	ctx          context.Context
	cancel       context.CancelCauseFunc
	subscription *subscription // nil for the listener that only waits for the upstream's requests
}

func (s *sessionStream) init(session *Session) {
	s.session = session
	s.listeners = map[*listener]struct{}{}
	s.uris = map[string]int{}
	s.needed = make(chan struct{}, 1)
}

// watchForRequests makes sure that the session's GET stream is being read, so that the upstream's requests are answered. The stream
// lasts as long as the session, so it gets its own permit, derived from p.
func (s *sessionStream) watchForRequests(ctx context.Context, p *permit.Permit) {
	select {
	case s.needed <- struct{}{}:
	default:
	}
	s.mu.Lock()
	isWatched := s.isWatchedFor(p)
	s.mu.Unlock()
	if !isWatched {
		s.addWatcher(p)
	}
	s.mu.Lock()
	opening := s.opening
	s.mu.Unlock()
	if opening != nil && opening.Err() == nil { // another request, such as a list, may have begun to open the stream
		select {
		case <-opening.Done():
		case <-ctx.Done():
		}
	}
}

func (s *sessionStream) addWatcher(p *permit.Permit) {
	own, err := p.Background(http.MethodGet, &s.session.requests)
	if err != nil {
		return // the caller's access has ended or auditing failed, which the call itself will report
	}
	l := &listener{permit: &own.Permit}
	l.ctx, l.cancel = context.WithCancelCause(own.Context())
	s.mu.Lock()
	isFirst := !s.isWatchedFor(p)
	if isFirst {
		if s.watcher != nil {
			s.watcher.cancel(nil)
		}
		s.watcher = l
		s.joinLocked(l)
	}
	s.mu.Unlock()
	context.AfterFunc(l.ctx, func() {
		s.leave(l)
		own.Close()
	})
	if !isFirst {
		l.cancel(nil)
	}
}

// isWatchedFor reports whether there is a watcher whose access lasts as long as that of p's caller. Otherwise the session would be lost
// when the client's previous token expires.
func (s *sessionStream) isWatchedFor(p *permit.Permit) bool {
	if s.watcher == nil || s.watcher.ctx.Err() != nil {
		return s.isClosed
	}
	watched, caller := s.watcher.permit.Request().Caller.Expires, p.Request().Caller.Expires
	return watched.IsZero() || !caller.IsZero() && !caller.After(watched)
}

func (s *sessionStream) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isClosed = true
	for l := range s.listeners {
		l.cancel(errSessionEnded)
	}
}

// joinLocked adds a listener, and returns the resources that had no subscriber before.
func (s *sessionStream) joinLocked(l *listener) (added []string) {
	s.listeners[l] = struct{}{}
	if l.subscription != nil {
		for _, method := range s.missed {
			l.subscription.offer(&mcp.Message{Kind: mcp.Notification, Method: method})
		}
		s.missed = nil
	}
	for uri := range l.subscription.resources() {
		s.uris[uri]++
		if s.uris[uri] == 1 {
			added = append(added, uri)
		}
	}
	if !s.reading {
		s.reading = true
		var opened context.CancelFunc
		s.opening, opened = context.WithTimeout(context.Background(), streamOpenTimeout)
		go s.read(opened)
	}
	return added
}

// leave removes a listener, and returns the resources that have no subscriber left.
func (s *sessionStream) leave(l *listener) (removed []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.listeners, l)
	for uri := range l.subscription.resources() {
		s.uris[uri]--
		if s.uris[uri] == 0 {
			delete(s.uris, uri)
			removed = append(removed, uri)
		}
	}
	return removed
}

// read keeps the GET stream open while there are listeners. It uses one listener's permit, and reopens the stream with another's when that
// listener ends.
func (s *sessionStream) read(opened func()) {
	defer opened()
	backoff := retry.Backoff{Min: minReopenDelay, Max: maxReopenDelay}
	for l := s.nextReader(); l != nil; l = s.nextReader() {
		began := time.Now()
		hasStream, err := s.readOnce(l, opened)
		if !hasStream {
			<-l.ctx.Done()
		}
		if time.Since(began) >= maxReopenDelay {
			backoff.Reset()
		}
		_ = backoff.Wait(l.ctx) // returns early if this listener has ended, so that the next one takes over at once
		if req := l.permit.Request(); err != nil {
			s.session.client.retries.AwaitTurn(l.ctx, req, req.Upstream, http.MethodGet, s.needed)
		}
	}
}

func (s *sessionStream) nextReader() *listener {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.watcher != nil && s.watcher.ctx.Err() == nil {
		return s.watcher
	}
	for l := range s.listeners {
		if l.ctx.Err() == nil {
			return l
		}
	}
	s.reading = false
	return nil
}

// readOnce reads the stream until it breaks. It returns false if the upstream has no such stream, and an error if it is failing.
func (s *sessionStream) readOnce(l *listener, opened func()) (hasStream bool, _ error) {
	out := s.session.Bind(Request{HTTPMethod: http.MethodGet, Method: "GET", Header: http.Header{"Accept": {"text/event-stream"}}})
	resp, err := s.session.client.send(l.ctx, l.permit, new(l.permit.Attempt()), out)
	if opened(); err == nil {
		defer resp.Body.Close()
		if status := resp.StatusCode; status >= http.StatusInternalServerError || status == http.StatusTooManyRequests {
			err = StatusError(status)
		}
	}
	if req := l.permit.Request(); l.ctx.Err() == nil {
		s.session.client.retries.Record(req, req.Upstream, http.MethodGet, err)
	}
	if err != nil {
		return true, err
	}
	switch resp.StatusCode {
	case http.StatusMethodNotAllowed:
		return false, nil
	case http.StatusNotFound, http.StatusBadRequest:
		return s.endIfGone(l), nil
	case http.StatusUnauthorized:
		// A client subscribes again, with the new credential. The watcher has no client, so it fetches a credential that was refreshed.
		if l.subscription != nil || !l.permit.TakeRefreshed(l.ctx) {
			l.cancel(errCredentialReplaced)
		}
	case http.StatusOK:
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
	switch m.Kind {
	case mcp.Request:
		s.session.requests.route(reader, m, body)
	case mcp.Notification:
		s.mu.Lock()
		defer s.mu.Unlock()
		hasSubscriber := false
		for l := range s.listeners {
			if l.subscription != nil {
				hasSubscriber = true
				l.subscription.offer(m)
			}
		}
		isChange := slices.ContainsFunc(mcp.ChangingLists(), func(list string) bool { return m.Method == mcp.ListChangedMethod(list) })
		if isChange && !hasSubscriber && !slices.Contains(s.missed, m.Method) {
			s.missed = append(s.missed, m.Method)
		}
	}
}
