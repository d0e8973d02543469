package transport

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"sync/atomic"
	"time"
)

// pooledConn is a TCP connection in net/http's pool. It carries the idle timer from one request to the next.
type pooledConn struct {
	net.Conn
	roundTripTime time.Duration
	idle          atomic.Pointer[idleTimer] // nil while a request uses the connection
}

func (t *UpstreamTransport) dialPooled(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := t.dialer.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	c, now := &pooledConn{Conn: conn, roundTripTime: tcpRoundTrip(conn)}, t.now()
	c.idle.Store(&idleTimer{earliest: now, latest: now}) // net/http keeps a new connection whose request has found another
	return c, nil
}

// NetConn returns the underlying connection, as that of tls.Conn does.
func (c *pooledConn) NetConn() net.Conn { return c.Conn }

// takeIdleTimer marks the connection as in use.
func (c *pooledConn) takeIdleTimer(now time.Time) idleTimer {
	if idle := c.idle.Swap(nil); idle != nil {
		return *idle
	}
	return idleTimer{earliest: now, latest: now} // net/http passes a connection on just before the last read of a response returns
}

// http1ConnOf returns the connection below the TLS of the server and of a proxy, or nil if conn uses HTTP/2.
func http1ConnOf(conn net.Conn) *pooledConn {
	secured, ok := conn.(*tls.Conn)
	if ok && secured.ConnectionState().NegotiatedProtocol == "h2" {
		return nil
	}
	for ; ok; secured, ok = conn.(*tls.Conn) {
		conn = secured.NetConn()
	}
	return conn.(*pooledConn)
}

// pooledBody is a response body. Its end gives the connection its idle timer, and Close cancels the request's context.
type pooledBody struct {
	io.ReadCloser
	cancel context.CancelCauseFunc
	conn   *pooledConn // nil for HTTP/2, and after the body's end
	idle   idleTimer
	now    func() time.Time
}

// Read implements io.Reader.
func (b *pooledBody) Read(p []byte) (int, error) {
	if b.conn == nil {
		return b.ReadCloser.Read(p)
	}
	n, err := b.idle.readBody(b.ReadCloser, p, b.now)
	if err == io.EOF {
		b.releaseConn()
	}
	return n, err
}

func (b *pooledBody) releaseConn() {
	b.conn.idle.Store(new(b.idle)) // a copy, so that an idle connection does not keep the request in memory
	b.conn = nil
}

// Close implements io.Closer.
func (b *pooledBody) Close() error {
	err := b.ReadCloser.Close()
	b.cancel(nil)
	return err
}
