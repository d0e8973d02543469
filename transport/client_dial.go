package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

const (
	// quicDialTimeout limits a QUIC handshake. It is short because a firewall that drops UDP packets gives the client no error, so only this
	// timeout triggers the fallback to TCP.
	quicDialTimeout = 1500 * time.Millisecond

	// quicHeadStart is how long a QUIC handshake runs before the client also tests whether TCP connects. If TCP does, the handshake gets at
	// least this much more time.
	quicHeadStart = 250 * time.Millisecond
)

var (
	errClientClosed = errors.New("client is closed")
	errUDPSilent    = errors.New("no response over UDP, although TCP connects")
)

// dialError means that no HTTP/3 connection was established, so the request cannot have been sent.
type dialError struct{ cause error }

func (e *dialError) Error() string { return e.cause.Error() }
func (e *dialError) Unwrap() error { return e.cause }

// dialQUIC opens the connection that subsequent requests to addr share.
func (c *Client) dialQUIC(ctx context.Context, addr string, tlsConfig *tls.Config, config *quic.Config) (*quic.Conn, error) {
	tlsConfig = tlsConfig.Clone()
	tlsConfig.NextProtos = slices.Concat(tlsConfig.NextProtos, c.hints) // add the CA hints again, because http3 has overwritten NextProtos
	conn, err := c.handshake(ctx, addr, tlsConfig, config)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	c.conns[addr] = conn
	c.mu.Unlock()
	task.AfterDone(conn.Context(), func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.conns[addr] == conn {
			delete(c.conns, addr)
		}
	})
	return conn, nil
}

// handshake dials addr and waits for the full handshake. 0-RTT is not used.
func (c *Client) handshake(ctx context.Context, addr string, tlsConfig *tls.Config, config *quic.Config) (*quic.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, quicDialTimeout)
	defer cancel()
	remote, err := resolveUDP(ctx, addr)
	if err != nil {
		return nil, &dialError{err}
	}
	transport, err := c.quicTransport()
	if err != nil {
		return nil, &dialError{err}
	}
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	task.Go(func() { raceTCP(ctx, remote, giveUp) })
	conn, err := transport.Dial(ctx, remote, tlsConfig, config)
	if err != nil {
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		}
		return nil, &dialError{fmt.Errorf("dial udp %s: %w", remote, err)}
	}
	return conn, nil
}

// raceTCP probes the same port over TCP when a QUIC handshake is slow. If TCP is refused, it aborts the handshake. If TCP connects, it
// allows a few more round trips and then aborts.
func raceTCP(ctx context.Context, remote *net.UDPAddr, giveUp context.CancelCauseFunc) {
	if retry.Sleep(ctx, quicHeadStart) != nil {
		return
	}
	begun := time.Now()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", remote.String())
	if IsRefused(err) {
		giveUp(err)
		return
	}
	if err != nil {
		return
	}
	_ = conn.Close()
	if retry.Sleep(ctx, max(quicHeadStart, 4*time.Since(begun))) == nil {
		giveUp(errUDPSilent)
	}
}

// quicTransport opens the one UDP socket that all connections share.
func (c *Client) quicTransport() (*quic.Transport, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, errClientClosed
	}
	if c.quic == nil {
		udp, err := net.ListenUDP("udp", nil)
		if err != nil {
			return nil, err
		}
		c.udp, c.quic = udp, &quic.Transport{Conn: udp}
	}
	return c.quic, nil
}

// resolveUDP resolves a host:port to one UDP address.
func resolveUDP(ctx context.Context, addr string) (*net.UDPAddr, error) {
	host, service, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	port, err := net.DefaultResolver.LookupPort(ctx, "udp", service)
	if err != nil {
		return nil, err
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	return preferIPv4(ips, port), nil
}

// preferIPv4 picks the first IPv4 address, or else the first address. On the internet, UDP gets through more often over IPv4.
func preferIPv4(ips []netip.Addr, port int) *net.UDPAddr {
	best := ips[max(0, slices.IndexFunc(ips, func(ip netip.Addr) bool { return ip.Unmap().Is4() }))].Unmap()
	return &net.UDPAddr{IP: best.AsSlice(), Port: port, Zone: best.Zone()}
}

// ErrNoConnection means that Ping has no usable HTTP/3 connection to the host.
var ErrNoConnection = errors.New("no HTTP/3 connection to ping")

const (
	// pingStream is a reserved unidirectional stream type that HTTP/3 peers must ignore (RFC 9114 section 6.2.3).
	pingStream = 0x21

	pingRepeat       = 80 * time.Millisecond // how often Ping sends again; QUIC's own retransmission would back off and be too slow
	pingPollInterval = 5 * time.Millisecond
)

// RTT returns the smoothed round-trip time (RFC 9002 section 5.3) of the HTTP/3 connection to host, which has the form of url.URL.Host. It
// returns false if there is no connection.
func (c *Client) RTT(host string) (time.Duration, bool) {
	conn := c.connection(host)
	if conn == nil {
		return 0, false
	}
	return conn.ConnectionStats().SmoothedRTT, true
}

// Ping checks that the HTTP/3 connection to host is alive. It sends packets that the peer must acknowledge, and returns nil as soon as any
// packet arrives. Unlike a request, this works on a connection that is shutting down or has no free stream. The error is ErrNoConnection,
// the context's error, or the reason that the connection was closed.
func (c *Client) Ping(ctx context.Context, host string) error {
	conn := c.connection(host)
	if conn == nil {
		return ErrNoConnection
	}
	return ping(ctx, conn)
}

func ping(ctx context.Context, conn *quic.Conn) error {
	received := conn.ConnectionStats().PacketsReceived
	stream, err := conn.OpenUniStream()
	if err != nil {
		if closed := context.Cause(conn.Context()); closed != nil {
			return closed
		}
		return ErrNoConnection
	}
	asking, stop := context.WithCancel(ctx)
	var asked task.WaitGroup
	asked.Go(func() { sendPings(asking, stream) })
	defer asked.Wait()
	defer stream.CancelWrite(quic.StreamErrorCode(http3.ErrCodeNoError)) // also unblocks a pending Write
	defer stop()
	return awaitPacket(ctx, conn, received)
}

// awaitPacket waits until conn has received more than the given number of packets.
func awaitPacket(ctx context.Context, conn *quic.Conn, received uint64) error {
	look := time.NewTicker(pingPollInterval)
	defer look.Stop()
	for {
		select {
		case <-look.C:
			if conn.ConnectionStats().PacketsReceived > received {
				return nil
			}
		case <-conn.Context().Done():
			return context.Cause(conn.Context())
		case <-ctx.Done():
			if conn.ConnectionStats().PacketsReceived > received { // a busy machine may not have run this loop since the packet arrived
				return nil
			}
			return ctx.Err()
		}
	}
}

// sendPings writes a byte every pingRepeat, which the peer must acknowledge, until ctx is done or the peer rejects the stream.
func sendPings(ctx context.Context, stream *quic.SendStream) {
	for {
		if _, err := stream.Write([]byte{pingStream}); err != nil || retry.Sleep(ctx, pingRepeat) != nil {
			return
		}
	}
}

// Knock opens and closes a separate HTTP/3 connection to host. It shows whether the node is up even if the existing connection is dead.
func (c *Client) Knock(ctx context.Context, host string) error {
	addr := withPort(host)
	tlsConfig := c.h3.TLSClientConfig.Clone()
	tlsConfig.NextProtos = []string{http3.NextProtoH3}
	if tlsConfig.ServerName == "" {
		name, _, err := net.SplitHostPort(addr)
		if err != nil {
			return err
		}
		tlsConfig.ServerName = name
	}
	conn, err := c.handshake(ctx, addr, tlsConfig, c.h3.QUICConfig)
	if err != nil {
		return err
	}
	return conn.CloseWithError(quic.ApplicationErrorCode(http3.ErrCodeNoError), "")
}

// HangUp closes the HTTP/3 connection to host. Calls on it fail, and the next call reconnects.
func (c *Client) HangUp(host string) {
	if conn := c.connection(host); conn != nil {
		hangUp(conn)
	}
}

func (c *Client) connection(host string) *quic.Conn {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.conns[withPort(host)]
}

// withPort adds the default HTTPS port if host has none, as http3.Transport does before it dials.
func withPort(host string) string {
	name, port, err := net.SplitHostPort(host)
	if err != nil {
		name, port = strings.Trim(host, "[]"), "443"
	}
	return net.JoinHostPort(name, port)
}
