// Package session holds the state that outlives a request: the settings of clients' sessions with the gateway, the gateway's sessions with
// upstreams, and calls that wait for input from their clients.
package session

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// Clients holds the sessions of legacy clients with stateless upstreams. A session is valid because of its sealed id, so losing an entry,
// by a restart or by eviction, only resets the session's settings. It does not use internal/lru, because each entry counts against both a
// global and a per-caller limit.
type Clients struct {
	mu     sync.Mutex // protects the following
	m      map[string]*Client
	recent *list.List // all sessions, most recently used first
	each   map[string]*callerSessions
	limit  limit
}

// callerSessions holds the sessions of one caller.
type callerSessions struct {
	recent  *list.List // most recently used first
	watched int        // total bytes of the subscribed URIs
}

const (
	maxClientSessions = 100_000
	// maxClientSessionsEach limits the sessions of one caller.
	maxClientSessionsEach = 10_000

	maxWatchedURIs = 1024 // per session
	maxWatchedURI  = 4 << 10
	// maxWatchedEach limits the total bytes of the subscribed URIs in one caller's sessions.
	maxWatchedEach = 16 << 20
)

var (
	errLongURI  = fmt.Errorf("the URI has more than %d bytes, which is too long to subscribe to", maxWatchedURI)
	errManyURIs = errors.New("too many resources are subscribed to in this session: unsubscribe from some of them first")
)

// NewClients returns an empty set of sessions.
func NewClients() *Clients {
	return &Clients{m: map[string]*Client{}, recent: list.New(), each: map[string]*callerSessions{}}
}

// Get returns a caller's session, and creates its entry if there is none. ok is false if the client has ended the session.
func (k *Clients) Get(caller, id string) (_ *Client, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	s, known := k.m[id]
	if !known {
		s = &Client{id: id, caller: caller, asked: map[string]chan<- *mcp.Message{}, changed: make(chan struct{})}
		k.add(s)
	}
	k.touch(s)
	return s, !s.ended
}

// HasEnded reports whether a client has ended a session.
func (k *Clients) HasEnded(id string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	s, known := k.m[id]
	return known && s.ended
}

// add stores a session. At a limit it evicts the least recently used session, starting with those of the same caller.
func (k *Clients) add(s *Client) {
	own, ok := k.each[s.caller]
	if !ok {
		own = &callerSessions{recent: list.New()}
		k.each[s.caller] = own
	}
	k.m[s.id] = s
	s.inAll = k.recent.PushFront(s)
	s.inOwn = own.recent.PushFront(s)
	if own.recent.Len() > maxClientSessionsEach {
		k.evictForRoom(own.recent.Back().Value.(*Client))
	}
	if len(k.m) > maxClientSessions {
		k.evictForRoom(k.recent.Back().Value.(*Client))
	}
}

// evictForRoom reports the limit only if the session loses something. Most have ended, or have no settings.
func (k *Clients) evictForRoom(s *Client) {
	if !s.ended && (s.hasStream() || s.Level() != "" || len(s.URIs()) > 0) {
		k.limit.noteEviction()
	}
	k.evict(s)
}

// Listen keeps a session from being swept until stop is called, because a client with an open stream may send no request for days.
func (k *Clients) Listen(s *Client) (stop func()) {
	s.beginStream()
	return func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		s.endStream()
		if k.m[s.id] == s {
			k.touch(s)
		}
	}
}

func (k *Clients) touch(s *Client) {
	s.used = time.Now()
	k.recent.MoveToFront(s.inAll)
	k.each[s.caller].recent.MoveToFront(s.inOwn)
}

func (k *Clients) evict(s *Client) {
	delete(k.m, s.id)
	k.recent.Remove(s.inAll)
	own := k.each[s.caller]
	for _, uri := range s.URIs() {
		own.watched -= len(uri)
	}
	if own.recent.Remove(s.inOwn); own.recent.Len() == 0 {
		delete(k.each, s.caller)
	}
}

// End ends a session permanently.
func (k *Clients) End(s *Client) {
	k.mu.Lock()
	defer k.mu.Unlock()
	s.ended = true
}

// Watch subscribes a session to a resource, or unsubscribes it. Above maxWatchedEach, it evicts the caller's least recently used sessions.
func (k *Clients) Watch(s *Client, uri string, on bool) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.m[s.id] != s {
		return nil // the session has been evicted since Get
	}
	more, err := s.watch(uri, on)
	own := k.each[s.caller]
	for own.watched += more; own.watched > maxWatchedEach; {
		k.evict(own.recent.Back().Value.(*Client))
	}
	return err
}

// Sweep evicts the sessions that have not been used for pipeline.SessionMemory.
func (k *Clients) Sweep(now time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for range len(k.m) {
		switch oldest := k.recent.Back().Value.(*Client); {
		case now.Sub(oldest.used) <= pipeline.SessionMemory:
			return
		case oldest.hasStream():
			k.touch(oldest)
		default:
			k.evict(oldest)
		}
	}
}

// Client holds the settings of one session.
type Client struct {
	Presence
	id, caller string

	// Guarded by Clients.mu.
	used         time.Time
	ended        bool
	inAll, inOwn *list.Element // the session's elements in Clients.recent and callerSessions.recent

	mu      sync.Mutex // protects the following
	level   string
	uris    []string
	refused map[string]int                 // the error codes with which upstreams have refused some of uris
	asked   map[string]chan<- *mcp.Message // requests to the client that await a response, by request id
	changed chan struct{}                  // closed and replaced when uris change
	applied chan struct{}                  // closed when a stream listens to the present uris, and nil from then on
}

// SetLevel sets the minimum level of the log messages that the client receives.
func (s *Client) SetLevel(level string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.level = level
}

// Level returns the minimum log level, or "" if the client has not set one.
func (s *Client) Level() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.level
}

// watch adds or removes a subscription, and returns the change in the total bytes of the session's URIs.
func (s *Client) watch(uri string, on bool) (more int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.refused, uri) // the upstream may have accepted a later attempt
	i := slices.Index(s.uris, uri)
	switch {
	case on == (i >= 0):
		return 0, nil
	case on && len(uri) > maxWatchedURI:
		return 0, errLongURI
	case on && len(s.uris) >= maxWatchedURIs:
		return 0, errManyURIs
	case on:
		s.uris, more = append(s.uris, uri), len(uri)
	default:
		s.uris, more = slices.Delete(s.uris, i, i+1), -len(uri)
	}
	close(s.changed)
	s.changed = make(chan struct{})
	if s.applied == nil {
		s.applied = make(chan struct{})
	}
	return more, nil
}

// URIs returns the resources to which the client has subscribed.
func (s *Client) URIs() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.uris)
}

// Changes returns a channel that is closed at the next change of the subscriptions.
func (s *Client) Changes() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changed
}

// NoteApplied records that a stream listens to the subscriptions that the client had when Changes returned version.
func (s *Client) NoteApplied(version <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if version == s.changed && s.applied != nil {
		close(s.applied)
		s.applied = nil
	}
}

// AwaitApplied waits until the client's stream, if it has one, listens to the present subscriptions.
func (s *Client) AwaitApplied(ctx context.Context) {
	s.mu.Lock()
	applied := s.applied
	s.mu.Unlock()
	if applied != nil && s.hasStream() {
		select {
		case <-applied:
		case <-ctx.Done():
		}
	}
}

// NoteRefusal records the error code with which an upstream has refused one of the subscriptions.
func (s *Client) NoteRefusal(uri string, code int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.Index(s.uris, uri); i >= 0 {
		if s.refused == nil {
			s.refused = map[string]int{}
		}
		s.refused[s.uris[i]] = code
	}
}

// Refusal returns the code that NoteRefusal has recorded since the client last subscribed to a resource.
func (s *Client) Refusal(uri string) (code int, isRefused bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	code, isRefused = s.refused[uri]
	return code, isRefused
}

// Ask registers a request to the client. The channel receives at most one response. The caller must call unregister when it stops waiting.
func (s *Client) Ask(key string) (answer <-chan *mcp.Message, unregister func()) {
	given := make(chan *mcp.Message, 1)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asked[key] = given
	return given, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.asked, key)
	}
}

// Answer delivers the client's response to a request registered by Ask. Unsolicited and repeated responses are dropped.
func (s *Client) Answer(key string, m *mcp.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if given, ok := s.asked[key]; ok {
		delete(s.asked, key)
		given <- m
	}
}
