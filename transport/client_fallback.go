package transport

import (
	"context"
	"errors"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"
)

// A Client falls back to TCP by itself only when it dials. If a network begins to drop UDP later, the connection just falls silent. Only
// the caller knows how long its requests may wait, so the caller tests TCP with OverTCP, and moves with SwitchToTCP.

type overTCPKey struct{}

// OverTCP makes a Client send a request over TCP, even if it has an HTTP/3 connection.
func OverTCP(ctx context.Context) context.Context { return context.WithValue(ctx, overTCPKey{}, true) }

// SwitchToTCP sends later requests to host over TCP. It returns the HTTP/3 connection, on which the running requests remain, or nil if
// there is none. The caller must close that connection. Ping, RTT and HangUp no longer see it.
func (c *Client) SwitchToTCP(host string) *StrandedConn {
	c.mu.Lock()
	defer c.mu.Unlock()
	conn := c.conns[withPort(host)]
	if conn == nil {
		return nil
	}
	delete(c.conns, withPort(host))
	c.tcpOnly[host] = c.now().Add(tcpFallbackTTL)
	return &StrandedConn{conn}
}

// StrandedConn is an HTTP/3 connection that gets no new requests.
type StrandedConn struct{ conn *quic.Conn }

// Ping returns nil as soon as a packet arrives on the connection. Otherwise it fails when ctx ends or the connection closes.
func (s *StrandedConn) Ping(ctx context.Context) error {
	err := ping(ctx, s.conn)
	if errors.Is(err, ErrNoConnection) { // unanswered pings hold all streams, and QUIC repeats those pings by itself
		return awaitPacket(ctx, s.conn, s.conn.ConnectionStats().PacketsReceived)
	}
	return err
}

// Close closes the connection, which fails the requests on it.
func (s *StrandedConn) Close() { hangUp(s.conn) }

func hangUp(conn *quic.Conn) {
	_ = conn.CloseWithError(quic.ApplicationErrorCode(http3.ErrCodeRequestCanceled), "")
}
