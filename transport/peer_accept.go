package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// probeLinger is how long a connection that only tests reachability (see PeerSocket.Probe) stays open if the peer does not close it.
const probeLinger = 2 * time.Second

var errTooManyHandshakes = errors.New("too many handshakes")

// incomingPeer holds the result of verifying a peer that dialled this node. It is set during the handshake and read-only afterwards.
type incomingPeer struct {
	handshakeEnded func()

	service     *peerService // nil until the peer has been checked
	peer        string
	chain       []*x509.Certificate
	refusal     error
	disconnects uint64 // the count of Disconnect calls before the peer was verified, to detect one during the handshake
}

type incomingPeerKey struct{}

// incomingPeerOf returns nil unless ctx belongs to an incoming peer connection.
func incomingPeerOf(ctx context.Context) *incomingPeer {
	from, _ := ctx.Value(incomingPeerKey{}).(*incomingPeer)
	return from
}

// beginHandshake limits the handshakes in flight. quic-go calls it before it allocates any state for a connection.
func (s *PeerSocket) beginHandshake(ctx context.Context, _ *quic.ClientInfo) (context.Context, error) {
	if s.handshakes.Add(1) > handshakesInFlight {
		s.handshakes.Add(-1)
		return nil, errTooManyHandshakes
	}
	from := &incomingPeer{handshakeEnded: sync.OnceFunc(func() { s.handshakes.Add(-1) })}
	task.AfterDone(ctx, from.handshakeEnded)
	return context.WithValue(ctx, incomingPeerKey{}, from), nil
}

// listenTLS returns a TLS config that selects the service by the ALPN protocol that the peer offers.
func (s *PeerSocket) listenTLS() *tls.Config {
	// This base config applies if the peer offers no served protocol, and makes the handshake fail.
	none := s.serverTLS(ProbeProtocol)
	none.VerifyConnection = func(tls.ConnectionState) error { return errors.New("no protocol was agreed on") }
	none.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		for _, protocol := range hello.SupportedProtos {
			if service := s.service(protocol); service != nil {
				return s.serviceTLS(service, incomingPeerOf(hello.Context())), nil
			}
		}
		return nil, nil
	}
	return none
}

func (s *PeerSocket) serverTLS(protocol string) *tls.Config {
	return &tls.Config{
		MinVersion:     tls.VersionTLS13,
		NextProtos:     []string{protocol},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return s.certificate() },
		// Session resumption would skip the verification of the certificate.
		SessionTicketsDisabled: true,
	}
}

// ErrHidden is the error with which PeerConfig.Certificate refuses handshakes on purpose. It is not logged.
var ErrHidden = errors.New("the node does not identify itself at the moment")

// certificate returns this node's certificate. It logs a failure, because the peer sees only a TLS alert without the cause.
func (s *PeerSocket) certificate() (*tls.Certificate, error) {
	certificate, err := s.config.Certificate()
	if err != nil && !errors.Is(err, ErrHidden) && !s.problemLog.exceeded(nil) {
		s.config.Logger.Error("cannot accept connections from other nodes: this node has no certificate", "error", err)
	}
	return certificate, err
}

func (s *PeerSocket) serviceTLS(service *peerService, from *incomingPeer) *tls.Config {
	config := s.serverTLS(service.protocol)
	if !service.anonymous {
		config.ClientAuth = tls.RequireAnyClientCert
	}
	// A refusal does not fail the handshake, because a TLS alert cannot carry a reason. Instead, serveConn closes the connection with the
	// reason before it reads anything.
	config.VerifyConnection = func(state tls.ConnectionState) error {
		if from == nil || state.NegotiatedProtocol != service.protocol {
			return errors.New("no protocol was agreed on")
		}
		s.checkIncoming(service, from, state.PeerCertificates)
		return nil
	}
	return config
}

// checkIncoming verifies an incoming peer, and records its node id or the reason for refusing it in from.
func (s *PeerSocket) checkIncoming(service *peerService, from *incomingPeer, chain []*x509.Certificate) {
	from.disconnects = s.disconnects.Load()
	from.chain = chain
	if !service.anonymous {
		from.peer, from.refusal = s.verify(service.protocol, chain)
	}
	from.service = service
}

// verify calls PeerConfig.Verify, and rejects an empty chain or an empty node id.
func (s *PeerSocket) verify(protocol string, chain []*x509.Certificate) (string, error) {
	if len(chain) == 0 {
		return "", errors.New("no certificate was presented")
	}
	peer, err := task.Get(func() (string, error) { return s.config.Verify(protocol, chain) }) // the handshake has quic-go's goroutine
	if err == nil && peer == "" {
		err = errors.New("the certificate names no node")
	}
	if err != nil {
		return "", err
	}
	return peer, nil
}

// serveConn serves a connection from the end of its handshake until it is closed.
func (s *PeerSocket) serveConn(conn *quic.Conn) {
	from := incomingPeerOf(conn.Context())
	if from == nil || from.service == nil {
		s.refuse(conn, "", errors.New("the peer's certificate was not verified"))
		return
	}
	from.handshakeEnded()
	if s.isRefusing.Load() {
		_ = conn.CloseWithError(0, "")
		return
	}
	defer s.unregister(conn)
	if err := s.trackIncoming(conn, from); err != nil {
		s.refuse(conn, from.service.protocol, err)
		return
	}
	if from.service.anonymous {
		timer := task.AfterFunc(anonymousLifetime, func() { _ = conn.CloseWithError(codeDisconnected, "open for too long") })
		defer timer.Stop()
	}
	defer func() { _ = conn.CloseWithError(0, "") }()
	from.service.serve(conn, from)
}

// trackIncoming registers a connection, or returns the reason for refusing it.
func (s *PeerSocket) trackIncoming(conn *quic.Conn, from *incomingPeer) error {
	if from.refusal != nil {
		return from.refusal
	}
	l := &livePeer{protocol: from.service.protocol, peer: from.peer, incoming: true, ip: ipOf(conn.RemoteAddr())}
	if err := s.register(conn, l); err != nil {
		return err
	}
	if from.service.anonymous {
		return nil
	}
	// Disconnect may have run between verifying the certificate and registering the connection.
	if s.disconnects.Load() != from.disconnects {
		if _, err := s.verify(from.service.protocol, from.chain); err != nil {
			return err
		}
	}
	s.setLastKnown(from.peer, conn.RemoteAddr())
	s.closeSurplus(l)
	return nil
}

// closeSurplus enforces maxConnsPerPeer by closing all but a peer's newest connections, which are the ones it uses. Closing only the single
// oldest would not be enough: that one may be closed already, since it stays registered until its handlers return.
func (s *PeerSocket) closeSurplus(added *livePeer) {
	same := func(l *livePeer) bool { return l.incoming && l.peer == added.peer && l.protocol == added.protocol }
	var numbers []uint64
	task.Locked(&s.mu, func() {
		for _, l := range s.live {
			if same(l) {
				numbers = append(numbers, l.number)
			}
		}
	})
	if surplus := len(numbers) - maxConnsPerPeer; surplus > 0 {
		slices.Sort(numbers)
		s.closeLive(codeDisconnected, "too many connections", func(l *livePeer) bool { return same(l) && l.number < numbers[surplus] })
	}
}

// refuse closes a connection and sends the reason to the peer.
func (s *PeerSocket) refuse(conn *quic.Conn, protocol string, reason error) {
	if s.ctx.Err() != nil {
		_ = conn.CloseWithError(0, "")
		return
	}
	_ = conn.CloseWithError(codeRefused, cleanReason(reason.Error()))
	if !s.problemLog.exceeded(nil) {
		s.config.Logger.Warn("refused a peer", "protocol", protocol, "address", conn.RemoteAddr().String(), "error", reason)
	}
}

// serveProbe waits until the peer closes the connection or opens a stream, or probeLinger passes. The caller then closes the connection.
func (s *PeerSocket) serveProbe(conn *quic.Conn, _ *incomingPeer) {
	ctx, cancel := context.WithTimeout(s.ctx, probeLinger)
	defer cancel()
	_, _ = conn.AcceptStream(ctx)
}

func ipOf(addr net.Addr) string {
	if udp, ok := addr.(*net.UDPAddr); ok {
		return udp.IP.String()
	}
	return fmt.Sprint(addr)
}
