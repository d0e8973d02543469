package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
	"unicode"

	"github.com/quic-go/quic-go"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// PeerDialError means that no connection to a peer was established, so nothing was sent to it.
type PeerDialError struct {
	Peer     string // empty if an address was dialled
	Addr     string // empty if the peer's address is unknown
	Protocol string
	Cause    error
}

func (e *PeerDialError) Error() string {
	who := e.Peer
	switch {
	case who == "":
		who = e.Addr
	case e.Addr != "":
		who += " at " + e.Addr
	}
	return fmt.Sprintf("reach %s for %s: %v", who, e.Protocol, e.Cause)
}

func (e *PeerDialError) Unwrap() error { return e.Cause }

// PeerRefusedError means that the peer refused this node, because of its certificate or its number of connections.
type PeerRefusedError struct {
	// Reason is the peer's explanation. It has no control characters and at most 512 bytes.
	Reason string
}

func (e *PeerRefusedError) Error() string { return "the peer refused the connection: " + e.Reason }

// certificateError marks a handshake that failed because this node rejected the certificate of the peer that it dialled.
type certificateError struct{ cause error }

func (e *certificateError) Error() string { return e.cause.Error() }
func (e *certificateError) Unwrap() error { return e.cause }

// lostError reports that a connection to a peer ended. quic-go's errors for that match net.ErrClosed even if the peer closed the
// connection, and an accept loop would conclude that its own listener was closed. So lostError exposes its cause to errors.As, but not to
// errors.Is.
type lostError struct{ cause error }

func (e *lostError) Error() string      { return e.cause.Error() }
func (e *lostError) As(target any) bool { return errors.As(e.cause, target) }

// maxReason limits the bytes in the text sent to a peer when its connection is closed, so that the text fits in one packet.
const maxReason = 512

// cleanReason truncates text and replaces unprintable characters, so that a reason is safe to send, or to log if a peer sent it.
func cleanReason(text string) string {
	text = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, text)
	if len(text) > maxReason {
		text = strings.ToValidUTF8(text[:maxReason], "")
	}
	return text
}

// peerTarget describes a connection to dial.
type peerTarget struct {
	protocol string
	peer     string // the node id to expect; empty when dialling by address
	addr     string // if empty, PeerConfig.Resolve looks it up
	// verify checks the dialled peer's chain and returns its node id, or "" when dialling by address.
	verify          func(chain []*x509.Certificate) (string, error)
	withCertificate bool
	http            bool // true for HTTP/3, false for raw streams
	eager           bool // see EagerClient
}

func (t peerTarget) dialError(cause error) error {
	return &PeerDialError{Peer: t.peer, Addr: t.addr, Protocol: t.protocol, Cause: cause}
}

// verifyChain verifies the dialled peer's chain, and that it belongs to the expected node.
func (t peerTarget) verifyChain(chain []*x509.Certificate) error {
	if len(chain) == 0 {
		return &certificateError{errors.New("the peer presented no certificate")}
	}
	peer, err := task.Get(func() (string, error) { return t.verify(chain) }) // the handshake has quic-go's goroutine
	if err != nil {
		return &certificateError{fmt.Errorf("the peer's certificate was refused: %w", err)}
	}
	if peer != t.peer {
		return &certificateError{fmt.Errorf("a different node, %s, is listening at that address", peer)}
	}
	return nil
}

// dial connects to a peer and waits until the peer has accepted this node.
func (s *PeerSocket) dial(ctx context.Context, target peerTarget) (*peerLink, error) {
	if target.addr == "" {
		addr, err := s.config.Resolve(target.peer)
		if err != nil {
			return nil, target.dialError(fmt.Errorf("find its address: %w", err))
		}
		target.addr = addr
	}
	remote, err := s.resolveTarget(ctx, target)
	if err != nil {
		return nil, target.dialError(err)
	}
	disconnects := s.disconnects.Load()
	link, config := &peerLink{target: target}, s.dialTLS(target)
	if target.withCertificate {
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			certificate, err := s.config.Certificate()
			if err == nil {
				link.ownCertificate = certificate.Certificate[0]
			}
			return certificate, err
		}
	}
	conn, err := s.quic.Dial(ctx, remote, config, target.quicConfig())
	if err != nil {
		return nil, target.dialError(explainDialError(ctx, err))
	}
	link.conn = conn
	if target.http {
		link.h3 = newPeerHTTP3().NewClientConn(conn)
	}
	if err := link.awaitAcceptance(ctx); err != nil {
		_ = conn.CloseWithError(0, "")
		return nil, target.dialError(explainDialError(ctx, err))
	}
	if err := s.registerDialled(link, disconnects); err != nil {
		_ = conn.CloseWithError(codeDisconnected, "disconnected")
		return nil, target.dialError(err)
	}
	return link, nil
}

// registerDialled registers a dialled connection for as long as it is open.
func (s *PeerSocket) registerDialled(link *peerLink, disconnects uint64) error {
	if err := s.register(link.conn, &livePeer{protocol: link.target.protocol, peer: link.target.peer}); err != nil {
		return err
	}
	// Disconnect may have run between verifying the certificate and registering the connection.
	if s.disconnects.Load() != disconnects {
		if err := link.target.verifyChain(link.conn.ConnectionState().TLS.PeerCertificates); err != nil {
			s.unregister(link.conn)
			return err
		}
	}
	if !s.spawn(func() {
		<-link.conn.Context().Done()
		s.unregister(link.conn)
	}) {
		s.unregister(link.conn)
		return net.ErrClosed
	}
	return nil
}

// dialTLS returns a TLS config that trusts only the certificates that target.verify accepts.
func (s *PeerSocket) dialTLS(target peerTarget) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		NextProtos: []string{target.protocol},
		// VerifyConnection replaces the standard checks with checks of the node id and the cluster CA.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			if state.NegotiatedProtocol != target.protocol {
				return &certificateError{fmt.Errorf("the peer selected the unexpected protocol %q", state.NegotiatedProtocol)}
			}
			return target.verifyChain(state.PeerCertificates)
		},
	}
}

func (t peerTarget) quicConfig() *quic.Config {
	const window = responseWindow * (peerStreams + uniStreams)
	streamWindow := uint64(responseWindow)
	if t.eager { // no response stays unread, so the connection's window need not have room for all
		streamWindow = uploadWindow
	}
	return withSmallPackets(&quic.Config{
		HandshakeIdleTimeout:  peerHandshakeTimeout,
		MaxIdleTimeout:        peerIdleTimeout,
		KeepAlivePeriod:       peerKeepAlive,
		MaxIncomingStreams:    -1,
		MaxIncomingUniStreams: uniStreams,
		// The connection's window has room for every stream's, so unread responses cannot stall the others. The windows do not grow, because
		// agents control how fast forwarded responses are read and could tie up that memory.
		InitialStreamReceiveWindow:     streamWindow,
		MaxStreamReceiveWindow:         streamWindow,
		InitialConnectionReceiveWindow: window,
		MaxConnectionReceiveWindow:     window,
	})
}

// explainDialError converts a QUIC dial error into one that an operator can act on.
func explainDialError(ctx context.Context, err error) error {
	var (
		certificate *certificateError
		refused     *quic.ApplicationError
		failed      *quic.TransportError
		timeout     net.Error
	)
	switch {
	case errors.As(err, &certificate):
		return certificate
	case errors.As(err, &refused) && refused.Remote && refused.ErrorCode == codeRefused:
		return &PeerRefusedError{Reason: cleanReason(refused.ErrorMessage)}
	case errors.Is(ctx.Err(), context.Canceled):
		return context.Cause(ctx)
	case errors.As(err, &failed) && failed.Remote:
		return fmt.Errorf("%s: %w", describeHandshakeError(failed.ErrorCode), &lostError{err})
	case errors.As(err, &timeout) && timeout.Timeout():
		return fmt.Errorf("no answer; check the address, and that UDP gets through: %w", &lostError{err})
	}
	return wrapClosed(err)
}

// describeHandshakeError describes the error code with which a peer rejected the handshake.
func describeHandshakeError(code quic.TransportErrorCode) string {
	const tlsAlert = 0x100 // QUIC's offset for the TLS alerts of RFC 8446 section 6 (RFC 9001 section 4.8)
	switch code {
	case tlsAlert + 120:
		return "the peer does not support this protocol"
	case tlsAlert + 116:
		return "the peer requires a certificate, and this node presented none"
	case tlsAlert + 80:
		return "the peer had an internal error during the handshake; see its log"
	case quic.ConnectionRefused:
		return "the peer is not accepting connections at the moment"
	}
	return "the peer rejected the handshake"
}

// wrapClosed wraps an error about a closed connection in lostError, and adds which side closed it. Other errors are returned unchanged.
func wrapClosed(err error) error {
	if !errors.Is(err, net.ErrClosed) {
		return err
	}
	var closed *quic.ApplicationError
	if !errors.As(err, &closed) {
		return &lostError{err}
	}
	who, why := "this side", closed.ErrorMessage
	if closed.Remote {
		who = "the other side"
	}
	why = cmp.Or(why, "without a reason")
	return fmt.Errorf("%s closed the connection (%s): %w", who, cleanReason(why), &lostError{err})
}

// Probe returns nil if a peer at addr (host:port) completes a handshake with a certificate that verify accepts.
func (s *PeerSocket) Probe(ctx context.Context, addr string, verify func(chain []*x509.Certificate) error) error {
	ctx, cancel := context.WithTimeout(ctx, peerDialTimeout)
	defer cancel()
	target := addressTarget(ProbeProtocol, addr, verify, false)
	remote, err := s.resolve(ctx, addr)
	if err == nil {
		var conn *quic.Conn
		conn, err = s.quic.Dial(ctx, remote, s.dialTLS(target), target.quicConfig())
		if err == nil {
			return conn.CloseWithError(0, "")
		}
		err = explainDialError(ctx, err)
	}
	return target.dialError(err)
}

func addressTarget(protocol, addr string, verify func(chain []*x509.Certificate) error, withCertificate bool) peerTarget {
	return peerTarget{
		protocol:        protocol,
		addr:            addr,
		verify:          func(chain []*x509.Certificate) (string, error) { return "", verify(chain) },
		withCertificate: withCertificate,
	}
}
