package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// ProbeProtocol is an ALPN protocol that every PeerSocket serves. It exchanges no data: a successful handshake proves that the holder of
// the certificate's key is listening at that address.
const ProbeProtocol = "sallyport-probe/1"

const (
	// peerHandshakeTimeout is how long the peer may be silent during a handshake. UDP has no "connection refused", so this timeout is the only
	// sign that the peer is down.
	peerHandshakeTimeout = 2 * time.Second

	// peerDialTimeout bounds name resolution, the handshake, and the wait for the peer to accept the connection.
	peerDialTimeout = 5 * time.Second

	// peerIdleTimeout is how long a peer may be silent before its connection is closed. quic-go accepts no less than 5 s. Detection takes up
	// to 7 s, because the first unanswered keep-alive restarts the timer (RFC 9000 section 10.1).
	peerIdleTimeout = 5 * time.Second
	peerKeepAlive   = 2 * time.Second

	// peerStreams is how many streams or calls may run at once on one connection.
	peerStreams = 1000

	// maxConnsPerPeer limits one peer's connections per protocol. A peer needs one for each of its clients, and connections that it abandoned
	// after packet loss linger briefly.
	maxConnsPerPeer = 8

	// Limits on anonymous connections, which present no certificate: the total, the number per IP address, the lifetime and the idle time.
	anonymousConns       = 128
	anonymousConnsPerIP  = 32
	anonymousLifetime    = time.Minute
	anonymousIdleTimeout = 10 * time.Second
	// anonymousStreams limits the concurrent calls on one anonymous connection.
	anonymousStreams = 8

	// handshakesInFlight limits the number of unfinished incoming handshakes, and so their memory. When more than peerHandshakesPerSecond
	// arrive, peers must first prove that they own their source address.
	handshakesInFlight      = 512
	peerHandshakesPerSecond = 100
)

// Application error codes with which connections are closed. 0 is a close without a reason.
const (
	codeRefused      quic.ApplicationErrorCode = 1 // the error message holds the reason
	codeDisconnected quic.ApplicationErrorCode = 2
)

var errTooManyAnonymous = errors.New("too many connections without a certificate; try again in a minute")

// PeerConfig configures how a node authenticates itself to its peers and verifies them.
type PeerConfig struct {
	// Conn is the UDP socket. Once ListenPeers has succeeded, the PeerSocket owns it and closes it.
	Conn net.PacketConn
	// Certificate is called on every handshake, so that the certificate can be renewed.
	Certificate func() (*tls.Certificate, error)
	// Verify checks the peer's certificate chain and returns its node id. It is called on both sides of every handshake. The chain has at
	// least one certificate and the peer has proved that it holds the key, but nothing else has been checked. The error text is sent to the
	// peer. Existing connections of a peer that Verify starts to refuse stay open until Disconnect is called.
	Verify func(protocol string, chain []*x509.Certificate) (peer string, err error)
	// Resolve finds the host:port at which a peer listens.
	Resolve func(peer string) (addr string, err error)
	// LookupIP resolves host names. nil means the system's resolver.
	LookupIP func(ctx context.Context, network, host string) ([]netip.Addr, error)
	// LastKnown holds the peers' addresses from an earlier run; see PeerSocket.LastKnown.
	LastKnown map[string]netip.AddrPort
	// ResetKey lets a restarted node send stateless resets (RFC 9000 section 10.3), so that peers drop their old connections immediately
	// instead of after 5 to 7 s. It must be secret and stable across restarts. nil disables resets.
	ResetKey *[32]byte
	// Logger receives connection errors. nil discards them.
	Logger *slog.Logger
}

// PeerSocket is the single UDP socket on which a node accepts and dials its peers, over QUIC with TLS 1.3. Each protocol has its own ALPN
// name and its own connections.
type PeerSocket struct {
	config     PeerConfig
	quic       *quic.Transport
	listener   *quic.Listener
	problemLog *handshakeLimiter // rate limit that keeps unauthenticated peers from flooding the log

	handshakes atomic.Int64 // incoming handshakes in flight
	// disconnects counts the calls to Disconnect, so that a handshake that overlapped one can be verified again.
	disconnects atomic.Uint64
	isRefusing  atomic.Bool // see RefuseNew

	ctx    context.Context // cancelled by Close
	cancel context.CancelCauseFunc
	work   task.Background // goroutines started by spawn

	mu        sync.Mutex // protects the following
	closed    bool
	services  map[string]*peerService // by protocol
	live      map[*quic.Conn]*livePeer
	lastKnown map[string]netip.AddrPort // by peer
	number    uint64                    // sequence number of the newest connection
}

// peerService is the server side of one ALPN protocol.
type peerService struct {
	protocol  string
	anonymous bool
	// serve handles one accepted connection, and returns when the connection is closed. It may close the connection itself.
	serve func(conn *quic.Conn, from *incomingPeer)
}

// livePeer describes a connection that both sides have accepted.
type livePeer struct {
	protocol string
	peer     string // the peer's node id; empty if the peer is anonymous or was dialled by address
	incoming bool
	ip       string // remote address, set for incoming connections
	number   uint64
}

// ListenPeers starts QUIC on config.Conn. Incoming connections are served once Serve is called.
func ListenPeers(config PeerConfig) (*PeerSocket, error) {
	if config.Logger == nil {
		config.Logger = slog.New(slog.DiscardHandler)
	}
	s := &PeerSocket{
		config:     config,
		problemLog: &handshakeLimiter{perSecond: 1, now: time.Now},
		services:   map[string]*peerService{},
		live:       map[*quic.Conn]*livePeer{},
		lastKnown:  map[string]netip.AddrPort{},
	}
	maps.Copy(s.lastKnown, config.LastKnown)
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	s.services[ProbeProtocol] = &peerService{protocol: ProbeProtocol, anonymous: true, serve: s.serveProbe}

	limiter := &handshakeLimiter{perSecond: peerHandshakesPerSecond, now: time.Now}
	s.quic = &quic.Transport{
		Conn:                config.Conn,
		VerifySourceAddress: limiter.exceeded,
		ConnContext:         s.beginHandshake,
		StatelessResetKey:   (*quic.StatelessResetKey)(config.ResetKey),
	}
	var err error
	// Do not use ListenEarly: no request may be processed before the peer's certificate is verified.
	s.listener, err = s.quic.Listen(s.listenTLS(), withUploadWindows(peerWindow, withSmallPackets(&quic.Config{
		HandshakeIdleTimeout:  peerHandshakeTimeout,
		MaxIdleTimeout:        peerIdleTimeout,
		KeepAlivePeriod:       peerKeepAlive,
		MaxIncomingStreams:    peerStreams,
		MaxIncomingUniStreams: uniStreams,
	})))
	if err != nil {
		s.cancel(nil)
		return nil, fmt.Errorf("listen on %s for peers: %w", config.Conn.LocalAddr(), err)
	}
	return s, nil
}

// Addr returns the local address of the socket.
func (s *PeerSocket) Addr() net.Addr { return s.config.Conn.LocalAddr() }

// Serve accepts peers until Close is called, and then returns nil. It must be called once. If the socket fails, Serve closes everything and
// returns the error.
func (s *PeerSocket) Serve() error {
	for {
		conn, err := s.listener.Accept(s.ctx)
		if err != nil && s.ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return errors.Join(fmt.Errorf("serve peers on %s: %w", s.Addr(), err), s.Close())
		}
		if !s.spawn(func() { s.serveConn(conn) }) {
			_ = conn.CloseWithError(0, "")
		}
	}
}

// RefuseNew makes every later dial to this socket fail. The open connections and this socket's own dials go on working.
func (s *PeerSocket) RefuseNew() { s.isRefusing.Store(true) }

// Close closes every connection, waits up to 5 s for handlers to return, and frees the socket. It may be called more than once.
func (s *PeerSocket) Close() error {
	s.mu.Lock()
	again := s.closed
	s.closed = true
	s.mu.Unlock()
	if again {
		return nil
	}

	s.cancel(net.ErrClosed)
	err := s.listener.Close()
	s.closeLive(0, "", func(*livePeer) bool { return true })
	ended := make(chan struct{})
	task.Go(func() {
		defer close(ended)
		s.work.Wait()
	})
	timeout := time.NewTimer(hardCloseWait)
	defer timeout.Stop()
	select {
	case <-ended:
	case <-timeout.C:
		err = errors.Join(err, fmt.Errorf("close %s: handlers are still running although their connections are closed", s.Addr()))
	}
	return errors.Join(err, s.quic.Close(), s.config.Conn.Close())
}

// Disconnect closes all connections with a peer, for every protocol and in both directions. To keep the peer out, Verify must already
// refuse it when Disconnect is called. Handshakes that are in flight are then verified again.
func (s *PeerSocket) Disconnect(peer string) {
	s.disconnects.Add(1)
	s.closeLive(codeDisconnected, "disconnected", func(l *livePeer) bool { return l.peer == peer && peer != "" })
}

// RTT returns the smoothed round-trip time of the newest live connection with a peer. ok is false if there is none.
func (s *PeerSocket) RTT(peer string) (rtt time.Duration, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var newest *quic.Conn
	for conn, l := range s.live {
		isOpenToPeer := l.peer == peer && peer != "" && conn.Context().Err() == nil
		if isOpenToPeer && (newest == nil || l.number > s.live[newest].number) {
			newest = conn
		}
	}
	if newest == nil {
		return 0, false
	}
	return newest.ConnectionStats().SmoothedRTT, true
}

// spawn runs f in a goroutine that Close waits for. It reports false if the socket is closed.
func (s *PeerSocket) spawn(f func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	s.work.Go(f)
	return true
}

// register tracks a connection for Disconnect and Close. It fails if the socket is closed or there are too many anonymous connections.
func (s *PeerSocket) register(conn *quic.Conn, l *livePeer) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return net.ErrClosed
	}
	if l.incoming && l.peer == "" {
		all, same := 0, 0
		for _, other := range s.live {
			if other.incoming && other.peer == "" {
				all++
				if other.ip == l.ip {
					same++
				}
			}
		}
		if all >= anonymousConns || same >= anonymousConnsPerIP {
			return errTooManyAnonymous
		}
	}
	s.number++
	l.number = s.number
	s.live[conn] = l
	return nil
}

func (s *PeerSocket) unregister(conn *quic.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.live, conn)
}

func (s *PeerSocket) closeLive(code quic.ApplicationErrorCode, text string, which func(*livePeer) bool) {
	var conns []*quic.Conn
	task.Locked(&s.mu, func() {
		for conn, l := range s.live {
			if which(l) {
				conns = append(conns, conn)
			}
		}
	})
	for _, conn := range conns {
		_ = conn.CloseWithError(code, text)
	}
}

// addService starts accepting connections for a protocol.
func (s *PeerSocket) addService(service *peerService) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.services[service.protocol] != nil {
		panic("transport: " + service.protocol + " is already served")
	}
	s.services[service.protocol] = service
}

func (s *PeerSocket) removeService(service *peerService) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.services[service.protocol] == service {
		delete(s.services, service.protocol)
	}
}

func (s *PeerSocket) service(protocol string) *peerService {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.services[protocol]
}
