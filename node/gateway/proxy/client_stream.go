package proxy

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/upstream"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
)

const (
	// callPoll is how often the stream of a replaced key looks whether a call still needs it, and maxOverstay for how long.
	callPoll, maxOverstay = 2 * time.Second, time.Hour
	// returnTimeout is how long a call waits for the client to reopen its stream, which the client is told to do after a second.
	returnTimeout, returnPoll = 2 * time.Second, 20 * time.Millisecond
)

// FindCall reports whether any node serves a call in the session that the request's client has opened at the upstream.
type FindCall func(context.Context, *pipeline.Request) (isRunning, isKnown bool)

// clientStream is the GET stream of a session that a client has opened at the upstream.
//
// When calls move to another session, the stream is closed, so that the client opens it again there. If the upstream has lost or refused
// the session, that happens at once. If the key was replaced, it happens after the session's running calls, because many servers send a
// call's questions on this stream. The guard ends the stream for all other reasons, such as a revocation.
type clientStream struct {
	upstream.Stream
	from       permitted
	guard      *access.Guard
	isOutdated atomic.Bool // the guard has noticed that the key was replaced
	// hadCall reports whether a call was running when the replacement of the key was noticed. It may wait for other nodes.
	hadCall func() bool
}

func (p permitted) newClientStream(ctx context.Context, in upstream.Stream, guard *access.Guard) *clientStream {
	s := &clientStream{Stream: in, from: p, guard: guard}
	s.hadCall = sync.OnceValue(func() bool {
		isRunning, _ := p.findCall(ctx, p.permit.Request())
		return isRunning
	})
	terms := guard.Terms()
	terms.OnReplaced = func() {
		if !s.isOutdated.Swap(true) {
			task.Go(s.closeAfterCalls)
		}
	}
	guard.SetTerms(terms)
	return s
}

// Next implements upstream.Stream. Without a running call, no message passes after the key was replaced.
func (s *clientStream) Next() (upstream.Event, error) {
	e, err := s.Stream.Next()
	if err == nil {
		_, err = s.guard.Check()
	}
	if err == nil && s.isOutdated.Load() && !s.hadCall() {
		err = access.ErrAccountReplaced
	}
	return e, err
}

func (s *clientStream) closeAfterCalls() {
	defer s.guard.End(access.ErrAccountReplaced)
	if !s.hadCall() {
		return
	}
	ctx, cancel := context.WithTimeout(s.guard.Context(), maxOverstay)
	defer cancel()
	for range retry.Ticks(ctx, callPoll) {
		if isRunning, isKnown := s.from.findCall(ctx, s.from.permit.Request()); isKnown && !isRunning {
			return
		}
	}
}

// clientStreams holds the open streams that this node reads from upstreams. The zero value is ready to use.
type clientStreams struct {
	mu        sync.Mutex // protects bySession
	bySession map[string][]*clientStream
}

func (all *clientStreams) add(clientSession string, s *clientStream) (remove func()) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.bySession == nil {
		all.bySession = map[string][]*clientStream{}
	}
	all.bySession[clientSession] = append(all.bySession[clientSession], s)
	return func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		all.bySession[clientSession] = slices.DeleteFunc(all.bySession[clientSession], func(other *clientStream) bool { return other == s })
		if len(all.bySession[clientSession]) == 0 {
			delete(all.bySession, clientSession)
		}
	}
}

func (all *clientStreams) of(clientSession string) []*clientStream {
	all.mu.Lock()
	defer all.mu.Unlock()
	return slices.Clone(all.bySession[clientSession])
}

// close closes a client's streams of a replacement, or of its own session if lost is nil. It reports whether there were any.
func (all *clientStreams) close(clientSession string, lost *upstream.Session) (hadStream bool) {
	for _, s := range all.of(clientSession) {
		if s.from.replacement == lost {
			s.guard.End(access.ErrSessionReplaced)
			hadStream = true
		}
	}
	return hadStream
}

// awaitReturn waits for a client to reopen its stream, because servers drop a question that finds no stream.
func (all *clientStreams) awaitReturn(ctx context.Context, clientSession string) {
	ctx, cancel := context.WithTimeout(ctx, returnTimeout)
	defer cancel()
	for range retry.Ticks(ctx, returnPoll) {
		if slices.ContainsFunc(all.of(clientSession), func(s *clientStream) bool { return s.guard.Context().Err() == nil }) {
			return
		}
	}
}
