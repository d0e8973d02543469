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
	batchingConn  // enabled for HTTP/2, whose client writes a request's header, its body and each window update separately
	roundTripTime time.Duration
	now           func() time.Time
	idle          atomic.Pointer[idleTimer] // nil while a request uses the connection
	isEstablished atomic.Bool               // a request has got the connection, so its handshakes are over
}

func (t *UpstreamTransport) dialPooled(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := t.dialer.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	c := &pooledConn{
		batchingConn: batchingConn{Conn: conn, buffers: t.batches, aborted: context.Background()}, roundTripTime: tcpRoundTrip(conn),
		now: t.now,
	}
	c.startIdleTimer() // net/http keeps a new connection whose request has found another
	return c, nil
}

func (c *pooledConn) startIdleTimer() {
	now := c.now()
	c.idle.Store(&idleTimer{earliest: now, latest: now})
}

// Write implements io.Writer. A new connection is idle only from the end of its TLS handshake. net/http does not say on which connection
// a handshake has ended, so each write before the first request starts the timer again.
func (c *pooledConn) Write(p []byte) (int, error) {
	if !c.isEstablished.Load() {
		c.startIdleTimer()
	}
	return c.batchingConn.Write(p)
}

// takeIdleTimer marks the connection as in use.
func (c *pooledConn) takeIdleTimer(now time.Time) idleTimer {
	if idle := c.idle.Swap(nil); idle != nil {
		return *idle
	}
	return idleTimer{earliest: now, latest: now} // net/http passes a connection on just before the last read of a response returns
}

// pooledConnOf returns the connection below the TLS of the server and of a proxy.
func pooledConnOf(conn net.Conn) (_ *pooledConn, isHTTP2 bool) {
	secured, ok := conn.(*tls.Conn)
	isHTTP2 = ok && secured.ConnectionState().NegotiatedProtocol == "h2"
	for ; ok; secured, ok = conn.(*tls.Conn) {
		conn = secured.NetConn()
	}
	return conn.(*pooledConn), isHTTP2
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
