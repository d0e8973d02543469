package backend

import (
	"context"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
)

const (
	methodSetLevel = "logging/setLevel"
	// setLevelWait is how long a client's logging/setLevel waits for its upstreams. A slower upstream still gets the level.
	setLevelWait = time.Second
)

// logLevel is the level from which an upstream sends a session's log messages.
type logLevel struct {
	turn chan struct{} // keeps the requests of a session with one client in order

	mu               sync.Mutex // protects the following
	wanted, accepted string
}

// want records a client's level. If clients share the session, the level is never raised, and the gateway filters for each of them.
func (l *logLevel) want(level string, mayRaise bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if mayRaise || !mcp.AtLeast(level, l.wanted) {
		l.wanted = level
	}
}

// due returns the level that the upstream has yet to accept, or "".
func (l *logLevel) due() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.wanted == l.accepted {
		return ""
	}
	return l.wanted
}

func (l *logLevel) noteAccepted(level string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.accepted = level
}

// SetLogLevel passes a client's new level on to the sessions that were opened for the client's session.
func (c *Client) SetLogLevel(ctx context.Context, clientSession, level string) {
	var sending sync.WaitGroup
	for _, s := range c.sessions.OfClient(clientSession) {
		if s.hasOneClient() && s.announces(methodSetLevel) {
			s.logLevel.want(level, true)
			sending.Go(func() { _ = s.sendAlone(methodSetLevel, s.sendLogLevel) }) // after a failure, the next call sends the level
		}
	}
	ctx, done := context.WithTimeout(ctx, setLevelWait)
	go func() {
		defer done()
		sending.Wait()
	}()
	<-ctx.Done()
}

// SetLogLevel asks the upstream to send log messages of the given level and above, unless it already does. level may be empty.
func (s *Session) SetLogLevel(ctx context.Context, p *permit.Permit, level string) error {
	if level == "" || !s.announces(methodSetLevel) {
		return nil
	}
	s.logLevel.want(level, s.hasOneClient())
	return s.sendLogLevel(ctx, p)
}

func (s *Session) sendLogLevel(ctx context.Context, p *permit.Permit) error {
	if s.hasOneClient() {
		select {
		case s.logLevel.turn <- struct{}{}:
			defer func() { <-s.logLevel.turn }()
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	level := s.logLevel.due()
	if level == "" {
		return nil
	}
	id := s.newID()
	resp, err := s.client.Do(ctx, p, s.request(id, methodSetLevel, mcp.Object{{Name: "level", Value: mcp.Quote(level)}}.JSON()))
	if err != nil {
		return err
	}
	defer Discard(resp)
	if m, err := readReply(resp, id); err == nil && m.Error == nil {
		s.logLevel.noteAccepted(level)
	}
	return nil
}
