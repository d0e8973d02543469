package upstream

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
)

const (
	methodSetLevel = "logging/setLevel"
	// setLevelWait is how long a client's logging/setLevel waits for its upstreams. A slower upstream still gets the level.
	setLevelWait = time.Second
)

// logLevel is the level from which an upstream sends a session's log messages.
type logLevel struct {
	turn turn // keeps the requests of a session with one client in order

	mu               sync.Mutex // protects the following
	wanted, answered string
}

// want records a client's level. If clients share the session, the level is never raised, and the gateway filters for each of them.
func (l *logLevel) want(current func() string, mayRaise bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	// Read the level under the lock, so that a call cannot undo a logging/setLevel that has overtaken it.
	if level := current(); mayRaise || !mcp.AtLeast(level, l.wanted) {
		l.wanted = level
	}
}

// due returns the level that the upstream has yet to be asked for, or "".
func (l *logLevel) due() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.wanted == l.answered {
		return ""
	}
	return l.wanted
}

func (l *logLevel) noteAnswered(level string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.answered = level
}

// SetLogLevel passes a client's new level on to the sessions that were opened for the client's session.
func (c *Client) SetLogLevel(ctx context.Context, clientSession, level string) {
	var sending task.Background
	for _, s := range c.sessions.OfClient(clientSession) {
		if s.hasOneClient() && s.announces(methodSetLevel) {
			s.logLevel.want(func() string { return level }, true)
			sending.Go(func() { _ = s.sendUnderLease(methodSetLevel, s.sendLogLevel) }) // after a failure, the next call sends the level
		}
	}
	ctx, done := context.WithTimeout(ctx, setLevelWait)
	task.Go(func() {
		defer done()
		sending.Wait()
	})
	<-ctx.Done()
}

// SetLogLevel asks the upstream to send log messages of the given level and above, unless it already does. "" means no change.
func (s *Session) SetLogLevel(ctx context.Context, p *permit.Permit, level func() string) error {
	if level() == "" || !s.announces(methodSetLevel) {
		return nil
	}
	s.logLevel.want(level, s.hasOneClient())
	return s.sendLogLevel(ctx, p)
}

func (s *Session) sendLogLevel(ctx context.Context, p *permit.Permit) error {
	if s.hasOneClient() {
		if err := s.logLevel.turn.take(ctx); err != nil {
			return err
		}
		defer s.logLevel.turn.release()
	}
	level := s.logLevel.due()
	if level == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, cleanupTimeout)
	defer cancel()
	id := s.newID()
	_, _, err := s.client.Ask(ctx, p, id, s.request(id, methodSetLevel, mcp.Object{{Name: "level", Value: mcp.Quote(level)}}.JSON()))
	if err == nil || errors.Is(ctx.Err(), context.DeadlineExceeded) { // to repeat a refused or ignored request would delay every call
		s.logLevel.noteAnswered(level)
		return nil
	}
	if _, wasSent := errors.AsType[*noResponseError](err); wasSent { // the call finds out whether the session is lost
		return nil
	}
	return err
}
