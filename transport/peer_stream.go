package transport

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// PeerConn is a stream to a peer. Every net.Conn that PeerStreams returns implements it.
type PeerConn interface {
	net.Conn
	// Peer returns the node id in the peer's certificate.
	Peer() string
	// Certificates returns the peer's chain for an accepted stream, and nil for a dialled one.
	Certificates() []*x509.Certificate
}

// PeerStreams accepts and dials the streams of one protocol. It is a net.Listener.
type PeerStreams struct {
	socket  *PeerSocket
	service *peerService
	links   *peerLinks
	ctx     context.Context // cancelled by Close
	cancel  context.CancelCauseFunc
	streams chan *peerStream
}

// Streams serves a protocol of raw streams, on one QUIC connection per peer and direction. It must be called before Serve, or after the
// previous PeerStreams of the same protocol was closed.
func (s *PeerSocket) Streams(protocol string) *PeerStreams {
	l := &PeerStreams{socket: s, streams: make(chan *peerStream)}
	l.ctx, l.cancel = context.WithCancelCause(s.ctx)
	l.service = &peerService{protocol: protocol, serve: l.serve}
	l.links = newPeerLinks(s, l.ctx, func(peer string) peerTarget { return s.peerTarget(protocol, peer, false) })
	s.addService(l.service)
	return l
}

// peerTarget returns the target for dialling a peer by node id.
func (s *PeerSocket) peerTarget(protocol, peer string, http bool) peerTarget {
	return peerTarget{
		protocol:        protocol,
		peer:            peer,
		verify:          func(chain []*x509.Certificate) (string, error) { return s.verify(protocol, chain) },
		withCertificate: true,
		http:            http,
	}
}

// Accept returns the next stream that a peer opened, as a PeerConn. A stream is accepted only once its first byte arrives.
func (l *PeerStreams) Accept() (net.Conn, error) {
	select {
	case stream := <-l.streams:
		return stream, nil
	case <-l.ctx.Done():
		return nil, fmt.Errorf("accept %s: %w", l.service.protocol, net.ErrClosed)
	}
}

// Close stops accepting streams. It also closes every accepted and dialled stream of the protocol, whose readers set no deadlines and would
// otherwise block forever. It does not wait for those readers.
func (l *PeerStreams) Close() error {
	l.socket.removeService(l.service)
	l.cancel(net.ErrClosed)
	l.socket.closeLive(0, "", func(live *livePeer) bool { return live.protocol == l.service.protocol })
	return nil
}

// Addr returns the local address of the socket.
func (l *PeerStreams) Addr() net.Addr { return l.socket.Addr() }

// Dial opens a stream to a peer, as a PeerConn, and connects first if necessary. The peer accepts the stream when the first byte arrives.
func (l *PeerStreams) Dial(ctx context.Context, peer string) (net.Conn, error) {
	for retried := false; ; retried = true {
		link, err := l.links.acquire(ctx, peer)
		if err != nil {
			return nil, err
		}
		stream, err := link.conn.OpenStreamSync(ctx)
		if err == nil {
			return &peerStream{stream: stream, conn: link.conn, peer: peer, link: link}, nil
		}
		link.evict()
		link.release()
		if retried || ctx.Err() != nil {
			return nil, link.target.dialError(wrapClosed(err))
		}
	}
}

// serve hands the streams of one connection to Accept.
func (l *PeerStreams) serve(conn *quic.Conn, from *incomingPeer) {
	if err := sendAcceptance(conn); err != nil {
		return
	}
	for {
		stream, err := conn.AcceptStream(l.ctx)
		if err != nil {
			return
		}
		accepted := &peerStream{stream: stream, conn: conn, peer: from.peer, chain: from.chain}
		select {
		case l.streams <- accepted:
		case <-l.ctx.Done():
			return
		case <-conn.Context().Done():
			return
		}
	}
}

// sendAcceptance sends one byte to signal to the dialling peer that it was accepted. See peerLink.awaitAcceptance.
func sendAcceptance(conn *quic.Conn) error {
	stream, err := conn.OpenUniStream()
	if err != nil {
		return err
	}
	if _, err := stream.Write([]byte{0}); err != nil {
		return err
	}
	_ = stream.Close() // fails if the peer has already read the byte and cancelled the stream
	return nil
}

// peerStream adapts a QUIC stream to net.Conn. Close ends both directions and unblocks Read and Write.
type peerStream struct {
	stream *quic.Stream
	conn   *quic.Conn
	peer   string
	chain  []*x509.Certificate // nil if this node dialled
	link   *peerLink           // nil if the peer dialled

	writing sync.Mutex // keeps stream.Close from running concurrently with stream.Write

	mu     sync.Mutex // protects the following, and deadlines
	closed bool
}

func (c *peerStream) Peer() string { return c.peer }

// Certificates implements PeerConn.
func (c *peerStream) Certificates() []*x509.Certificate { return c.chain }

func (c *peerStream) LocalAddr() net.Addr  { return c.conn.LocalAddr() }
func (c *peerStream) RemoteAddr() net.Addr { return c.conn.RemoteAddr() }

// Read implements net.Conn. It returns io.EOF if the peer closed the stream or its socket.
func (c *peerStream) Read(p []byte) (int, error) {
	n, err := c.stream.Read(p)
	return n, c.translate(err, io.EOF)
}

// Write implements net.Conn. It returns io.ErrClosedPipe if the peer closed the stream or its socket.
func (c *peerStream) Write(p []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	if c.isClosed() {
		return 0, net.ErrClosed
	}
	n, err := c.stream.Write(p)
	return n, c.translate(err, io.ErrClosedPipe)
}

// Close implements net.Conn. Data that was already written is still sent.
func (c *peerStream) Close() error {
	var wasClosed bool
	task.Locked(&c.mu, func() {
		wasClosed, c.closed = c.closed, true
		if !wasClosed {
			c.stream.CancelRead(0)
			_ = c.stream.SetWriteDeadline(time.Unix(1, 0))
		}
	})
	if wasClosed {
		return nil
	}

	c.writing.Lock()
	defer c.writing.Unlock()
	_ = c.stream.Close() // fails only if the stream has already ended
	if c.link != nil {
		c.link.release()
	}
	return nil
}

func (c *peerStream) SetDeadline(t time.Time) error {
	return c.setDeadline(func() error { return c.stream.SetDeadline(t) })
}

func (c *peerStream) SetReadDeadline(t time.Time) error {
	return c.setDeadline(func() error { return c.stream.SetReadDeadline(t) })
}

func (c *peerStream) SetWriteDeadline(t time.Time) error {
	return c.setDeadline(func() error { return c.stream.SetWriteDeadline(t) })
}

// setDeadline calls set unless the stream is closed, so that it cannot undo the deadline with which Close interrupts a Write.
func (c *peerStream) setDeadline(set func() error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	return set()
}

func (c *peerStream) isClosed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closed
}

// translate turns the errors of QUIC into those of a net.Conn.
func (c *peerStream) translate(err, ended error) error {
	var (
		reset *quic.StreamError
		gone  *quic.ApplicationError
	)
	switch {
	case err == nil || err == io.EOF:
		return err
	case c.isClosed():
		return net.ErrClosed
	case errors.Is(err, os.ErrDeadlineExceeded):
		// The connection may be dead. Evict it, so that a retry does not run into the same timeout.
		if c.link != nil {
			c.link.evict()
		}
		return err
	case errors.As(err, &reset) && reset.ErrorCode == 0, errors.As(err, &gone) && gone.ErrorCode == 0:
		return ended
	}
	return fmt.Errorf("stream with %s: %w", c.peer, wrapClosed(err))
}
