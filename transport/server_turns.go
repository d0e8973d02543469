package transport

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/turn"
)

const (
	// A TCP connection takes a turn whenever it has read bytesPerTurn. That paces uploads, and floods of frames that reach no handler.
	// A new connection gets to its first request without such a turn, so a health check or a revocation waits only for its handshake.
	bytesPerTurn = 128 << 10
	// eventBytes is added for each read and each request, which cost time however small they are.
	eventBytes = 2 << 10
)

// awaitHandshakeTurn must be called between the ClientHello and the key exchange. A turn at the accept would pace nothing, because the
// ClientHellos of a burst arrive later, and together.
func awaitHandshakeTurn(turns *turn.Queue, hello *tls.ClientHelloInfo, timeout time.Duration) error {
	if !turns.IsBusy() {
		return nil
	}
	ctx, cancel := context.WithTimeout(hello.Context(), 2*timeout) // by then the client has probably given up
	defer cancel()
	// The source of a UDP packet can be forged, so QUIC must not share a party with TCP.
	from := hello.Conn.RemoteAddr()
	ticket := turn.Ticket{Lane: turn.Handshakes, Party: from.Network() + " " + turn.Source(from.String()), Since: time.Now()}
	if err := turns.Wait(ctx, ticket); err != nil {
		return fmt.Errorf("wait for a processor: %w", err)
	}
	return hello.Conn.SetDeadline(time.Now().Add(timeout)) // the wait must not use up the client's time; QUIC ignores this
}

// pacedListener accepts connections whose reads take turns.
type pacedListener struct {
	net.Listener
	turns *turn.Queue
}

// Accept implements net.Listener.
func (l pacedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &pacedConn{Conn: conn, turns: l.turns}, nil
}

type pacedConn struct {
	net.Conn
	turns      *turn.Queue
	sinceTurn  atomic.Int64 // bytes
	exemptions atomic.Int32
}

// Read implements net.Conn. It waits after reading, because only then is there work to do.
func (c *pacedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 && c.exemptions.Load() == 0 && c.sinceTurn.Add(int64(n)+eventBytes) >= bytesPerTurn {
		c.sinceTurn.Store(0)
		ticket := turn.Ticket{Lane: turn.Reads, Party: turn.Source(c.RemoteAddr().String()), Since: time.Now()}
		_ = c.turns.Wait(context.Background(), ticket) // cannot fail
	}
	return n, err
}

// NetConn returns the underlying connection, as tls.Conn does.
func (c *pacedConn) NetConn() net.Conn { return c.Conn }

type pacedConnKey struct{}

// withPacedConn lets handlers find the pacedConn that lies below conn.
func withPacedConn(ctx context.Context, conn net.Conn) context.Context {
	switch conn := conn.(type) {
	case *pacedConn:
		return context.WithValue(ctx, pacedConnKey{}, conn)
	case interface{ NetConn() net.Conn }:
		return withPacedConn(ctx, conn.NetConn())
	}
	return ctx
}

// chargeRequest counts a request towards the next turn of its connection. One read of HTTP/2 can bring hundreds of requests.
func chargeRequest(ctx context.Context) {
	if conn, ok := ctx.Value(pacedConnKey{}).(*pacedConn); ok {
		conn.sinceTurn.Add(eventBytes)
	}
}

// ExemptFromTurns lets the connection of a handler's request read without turns until end is called.
func ExemptFromTurns(ctx context.Context) (end func()) {
	conn, ok := ctx.Value(pacedConnKey{}).(*pacedConn)
	if !ok {
		return func() {}
	}
	conn.exemptions.Add(1)
	return func() { conn.exemptions.Add(-1) }
}
