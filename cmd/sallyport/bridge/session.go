package bridge

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// deleteTimeout limits the DELETE request that ends the session.
const deleteTimeout = 5 * time.Second

// session is the MCP session with the node, for a client that speaks a revision before 2026-07-28.
type session struct {
	relay *relay
	ctx   context.Context // the relay's context; the GET stream outlives any single request

	// reopening is held while a lost session is replaced, so that concurrent requests replace it only once.
	reopening sync.Mutex

	mu          sync.Mutex // protects the following
	state       sessionState
	initialize  message // the client's initialize request, replayed for a new session
	initialized message // the client's notifications/initialized; zero until it is sent
	stopListen  context.CancelFunc
}

// sessionState holds the session values that each request needs.
type sessionState struct {
	epoch    int // incremented for each new session; 0 before the first
	id       string
	version  string // the negotiated protocol version
	logLevel string // the last level that the client has set, if any
}

func (s *session) current() sessionState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state
}

func (s *session) recordLogLevel(level string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state.logLevel = level
}

// addHeaders adds the session id and protocol version to header.
func (s sessionState) addHeaders(header http.Header) http.Header {
	if s.version != "" {
		header.Set(mcp.HeaderVersion, s.version)
	}
	if s.id != "" {
		header.Set(mcp.HeaderSession, s.id)
	}
	return header
}

// legacyCall forwards a request of an MCP revision before 2026-07-28 in the current session. An initialize request opens a new session.
func (r *relay) legacyCall(c *call) ([]byte, error) {
	if c.Method == "initialize" {
		return r.session.open(c)
	}
	reply, err := r.withRetries(c.ctx, c.message, func() (message, error) { return r.legacyExchange(c) })
	if err != nil {
		return nil, err
	}
	if c.Method == "tools/list" {
		r.idempotent.record(reply)
	}
	if c.Method == "logging/setLevel" && reply.Error == nil {
		r.session.recordLogLevel(c.Level)
	}
	return reply.withID(c.ID), nil
}

func (r *relay) legacyExchange(c *call) (message, error) {
	state := r.session.current()
	resp, err := r.post(c.ctx, c.message, state.addHeaders(postHeader()))
	if err == nil {
		state, resp, err = r.recoverSession(c, state, resp)
	}
	if err != nil {
		return message{}, err
	}
	return r.follow(c.ctx, state, resp, c.ID)
}

// follow forwards the messages in resp to the client and returns the response to id. It resumes a broken stream if the server sent an event
// id.
func (r *relay) follow(ctx context.Context, state sessionState, resp *http.Response, id []byte) (message, error) {
	var at cursor
	var reply message
	for failures := 1; ; failures++ {
		err := readResponse(resp, &at, func(m message) bool {
			if m.isResponseTo(id) {
				reply = m
				return true
			}
			r.forwardToClient(m)
			return false
		})
		url := resp.Request.URL
		go drain(resp)
		if !errors.Is(err, errNoResponse) {
			return reply, err
		}
		if at.progressed {
			failures = 1
		}
		if at.lastID == "" || failures > maxResumes || ctx.Err() != nil {
			return message{}, streamEndedEarly(url, err, at.broken)
		}
		if resp, err = r.resume(ctx, state, &at, failures); err != nil {
			return message{}, streamEndedEarly(url, err, true)
		}
	}
}

// streamEndedEarly returns the failure for a request whose stream ended before the response and cannot be resumed.
func streamEndedEarly(url fmt.Stringer, err error, broken bool) *failure {
	f := unknownOutcome("the stream from %s broke (%v)", url, err)
	f.connectionBroke = broken
	return f
}

// forwardToClient forwards a server's request or notification to the client. It drops responses, which here belong to no request of this
// stream.
func (r *relay) forwardToClient(m message) {
	if m.Kind == mcp.Response {
		r.log.Warn("dropped a response whose id matches no request on its stream")
		return
	}
	if m.Method == "notifications/tools/list_changed" {
		r.idempotent.clear()
	}
	r.out.writeLine(m.raw)
}

// open starts the session with the client's initialize request.
func (s *session) open(c *call) ([]byte, error) {
	state, reply, err := s.handshake(c.ctx, c.message)
	if err != nil {
		return nil, err
	}
	if reply.Error == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		state.epoch = s.state.epoch + 1
		s.state = state
		s.initialize = c.message
		s.initialized = message{}
		s.restartListen(nil)
	}
	return reply.withID(c.ID), nil
}

// handshake sends the initialize request and reads the session id and protocol version from the response.
func (s *session) handshake(ctx context.Context, hello message) (sessionState, message, error) {
	var id, url string
	reply, err := s.relay.withRetries(ctx, hello, func() (message, error) {
		resp, err := s.relay.post(ctx, hello, postHeader())
		if err != nil {
			return message{}, err
		}
		id, url = resp.Header.Get(mcp.HeaderSession), resp.Request.URL.String()
		return s.relay.follow(ctx, sessionState{id: id}, resp, hello.ID)
	})
	if err != nil || reply.Error != nil {
		return sessionState{}, reply, err
	}
	state := sessionState{id: id, version: stringValue(member(reply.Result, "protocolVersion"))}
	if !isValidHeaderValue(state.version) || (id != "" && !isValidHeaderValue(id)) {
		return sessionState{}, reply, newFailure(codeBroken, "%s answered initialize with an unusable protocol version or session id", url)
	}
	return state, reply, nil
}

// reopen replaces a lost session by replaying the client's handshake, and returns the new session. If another request has already replaced
// the session, reopen returns that one.
func (s *session) reopen(ctx context.Context, lost sessionState) (sessionState, error) {
	s.reopening.Lock()
	defer s.reopening.Unlock()

	s.mu.Lock()
	state := s.state
	hello := s.initialize
	initialized := s.initialized
	s.mu.Unlock()
	if state.epoch != lost.epoch {
		return state, nil
	}
	ctx, cancel := context.WithTimeout(ctx, notifyTimeout)
	defer cancel()
	state, reply, err := s.handshake(ctx, hello)
	switch {
	case err != nil:
		return sessionState{}, err
	case reply.Error != nil:
		return sessionState{}, newFailure(
			codeBroken, "the session has expired and the node refused a new one (%s); start the client again",
			stringValue(member(reply.Error, "message")),
		)
	case state.version != lost.version:
		// Fail if the new session has another protocol version, because the client would keep using the version that it negotiated.
		return sessionState{}, newFailure(
			codeBroken, "the session has expired and a new one would use MCP %s instead of %s; start the client again",
			state.version, lost.version,
		)
	}
	state.epoch = lost.epoch + 1
	if initialized.Kind != 0 {
		if err := s.send(ctx, state, initialized); err != nil {
			return sessionState{}, err
		}
	}
	s.relay.log.Warn("the session expired and was replaced; resource subscriptions and the log level are not carried over")

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state.epoch != lost.epoch {
		return s.state, nil // the client has started another session in the meantime
	}
	s.state = state
	if initialized.Kind != 0 {
		s.restartListen(s.relay.listen)
	}
	return state, nil
}

// post sends a notification or response from the client in the current session.
func (s *session) post(ctx context.Context, m message) error {
	state := s.current()
	err := s.send(ctx, state, m)
	if isBrokenConnection(err) && s.relay.isIdempotent(m) {
		err = s.send(ctx, state, m)
	}
	if errors.Is(err, errSessionLost) && m.Kind == mcp.Notification {
		if state, err = s.reopen(ctx, state); err == nil {
			err = s.send(ctx, state, m)
		}
	}
	if err == nil && state.epoch > 0 && m.Method == "notifications/initialized" {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.initialized = m
		s.restartListen(s.relay.listen)
	}
	return err
}

func (s *session) send(ctx context.Context, state sessionState, m message) error {
	resp, err := s.relay.post(ctx, m, state.addHeaders(postHeader()))
	if err != nil {
		return err
	}
	defer drain(resp)
	if lost, _ := state.isLostIn(resp, m.ID); lost {
		return errSessionLost
	}
	return checkAccepted(resp)
}

// restartListen stops the GET stream and, if listen is not nil, starts a new one for the current session. The caller holds s.mu.
func (s *session) restartListen(listen func(context.Context, sessionState)) {
	if s.stopListen != nil {
		s.stopListen()
	}
	s.stopListen = nil
	if listen != nil {
		var ctx context.Context
		ctx, s.stopListen = context.WithCancel(s.ctx)
		go listen(ctx, s.state)
	}
}

// end asks the node to delete the session.
func (s *session) end(ctx context.Context) {
	s.mu.Lock()
	state := s.state
	s.restartListen(nil)
	s.mu.Unlock()
	if state.id == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, deleteTimeout)
	defer cancel()
	resp, err := s.relay.nodes.send(ctx, request{method: http.MethodDelete, header: state.addHeaders(http.Header{})})
	if err != nil {
		s.relay.log.Warn("the session could not be ended on the node", "error", err)
		return
	}
	drain(resp)
}
