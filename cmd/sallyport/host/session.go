package host

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

const maxSubscriptions = 1000 // of one session

// session is a legacy client's session. It needs no process, and outlasts those that it uses. All sessions of a caller use the same one.
type session struct {
	id, server   string
	caller       caller
	capabilities jsontext.Value
	ctx          context.Context // ends when the client ends the session
	end          context.CancelFunc

	mu         sync.Mutex // protects the following
	subscribed map[string]bool
	logLevel   string
	// processes are those that may still run a call of the session. The last one has the session's state.
	processes []*process
	loss      error // why state was lost that the client has not been told of
}

// use records that the session's calls now go to p, and repeats the session's settings to a process that is new to it.
func (s *session) use(p *process) {
	level, uris := s.addProcess(p)
	if level != "" {
		p.router.tell("logging/setLevel", "level", level)
	}
	for _, uri := range uris {
		p.router.tell("resources/subscribe", "uri", uri)
	}
}

// addProcess returns the settings that p has yet to be told.
func (s *session) addProcess(p *process) (logLevel string, uris []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.Contains(s.processes, p) {
		return "", nil
	}
	if n := len(s.processes); n > 0 && !p.key.server.Shared {
		s.loss = context.Cause(s.processes[n-1].ctx)
		if s.loss == nil {
			s.loss = stopReason("its credential or its entry changed")
		}
	}
	s.processes = append(slices.DeleteFunc(s.processes, func(old *process) bool { return old.ctx.Err() != nil }), p)
	return s.logLevel, slices.Collect(maps.Keys(s.subscribed))
}

// takeLoss returns, once, why the session's earlier process has ended.
func (s *session) takeLoss() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	loss := s.loss
	s.loss = nil
	return loss
}

// forget removes a process whose end the client has learnt from a failed call.
func (s *session) forget(p *process) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.processes = slices.DeleteFunc(s.processes, func(other *process) bool { return other == p })
}

func (s *session) used() []*process {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.processes)
}

func (s *session) setLogLevel(level string) {
	s.mu.Lock()
	s.logLevel = level
	s.mu.Unlock()
	for _, p := range s.used() {
		p.router.tell("logging/setLevel", "level", level)
	}
}

// subscribe records a subscription to a resource, or its end. The server is never told of the end, because other sessions may have the
// same subscription.
func (s *session) subscribe(uri string, on bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !on:
		delete(s.subscribed, uri)
	case len(s.subscribed) >= maxSubscriptions:
		return limitError{fmt.Errorf("already has %d subscriptions of this client", maxSubscriptions)}
	default:
		s.subscribed[uri] = true
	}
	return nil
}

func (s *session) isSubscribed(uri string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.subscribed[uri]
}

// accepts reports whether the session's client can answer a server's request. s may be nil.
func (s *session) accepts(m *mcp.Message) bool {
	return s != nil && mcp.AcceptsRequest(s.capabilities, m.Method, m.Params())
}
