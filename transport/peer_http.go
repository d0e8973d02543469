package transport

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// peerHeaderBytes limits the header of a request from another node. It is above the limit for clients, because nodes add headers when they
// forward a call.
const peerHeaderBytes = 64 << 10

// Handle serves HTTP/3 under an ALPN protocol name. It must be called before Serve. Clients of an anonymous protocol present no certificate
// and are not verified. Their connections allow few concurrent calls and last at most a minute. The handler must limit body sizes.
func (s *PeerSocket) Handle(protocol string, h http.Handler, anonymous bool) {
	h = task.Handler(h)
	server := &http3.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			filtered := &quicResponseWriter{ResponseWriter: w}
			h.ServeHTTP(filtered, r)
			filtered.dropHopByHop()
		}),
		MaxHeaderBytes: peerHeaderBytes,
		ConnContext:    quicContext,
		// Drop records below level Warn, in which quic-go logs full request URIs.
		Logger: slog.New(warnHandler{s.config.Logger.Handler()}),
	}
	tuneQUICUploads(server)
	streams := peerStreams
	if anonymous {
		streams = anonymousStreams
		server.IdleTimeout = anonymousIdleTimeout
	}
	s.addService(&peerService{
		protocol:  protocol,
		anonymous: anonymous,
		serve:     func(conn *quic.Conn, _ *incomingPeer) { serveHTTP3(server, conn, streams) },
	})
}

// serveHTTP3 serves a connection until it is closed and all handlers have returned. It replaces http3.Server.ServeQUICConn, which cannot
// limit concurrent calls per protocol and must not run concurrently with Close.
func serveHTTP3(server *http3.Server, conn *quic.Conn, streams int) {
	h3, err := server.NewRawServerConn(conn)
	if err != nil {
		return
	}
	var work task.Background
	defer work.Wait()
	work.Go(func() {
		for {
			stream, err := conn.AcceptUniStream(context.Background())
			if err != nil {
				return
			}
			work.Go(func() { h3.HandleUnidirectionalStream(stream) })
		}
	})
	slots := make(chan struct{}, streams)
	for {
		stream, err := conn.AcceptStream(context.Background())
		if err != nil {
			return
		}
		select {
		case slots <- struct{}{}:
			work.Go(func() {
				defer func() { <-slots }()
				h3.HandleRequestStream(stream)
			})
		default:
			stream.CancelRead(quic.StreamErrorCode(http3.ErrCodeRequestRejected))
			stream.CancelWrite(quic.StreamErrorCode(http3.ErrCodeRequestRejected))
		}
	}
}

// PeerCertificates returns the caller's verified chain from a handler's context, or nil if the protocol is anonymous.
func PeerCertificates(ctx context.Context) []*x509.Certificate {
	from := incomingPeerOf(ctx)
	if from == nil {
		return nil
	}
	return from.chain
}

// PeerClient is an http.RoundTripper that calls peers over HTTP/3 and never retries. Each client has its own connections, so its calls
// cannot block those of another client. It allows 1000 concurrent calls per peer.
type PeerClient struct {
	links *peerLinks
	addr  string // the host:port to which all requests go; empty if each URL's host is a node id to look up
}

// Client returns a client that addresses peers by node id: https://NODE-ID/path. Connections are kept until CloseIdleConnections.
func (s *PeerSocket) Client(protocol string) *PeerClient {
	return &PeerClient{
		links: newPeerLinks(s, s.ctx, func(peer string) peerTarget { return s.peerTarget(protocol, peer, true) }),
	}
}

// EagerClient is like Client, for callers that read every response as it arrives. Large responses then cross a long distance four times as
// fast.
func (s *PeerSocket) EagerClient(protocol string) *PeerClient {
	return &PeerClient{links: newPeerLinks(s, s.ctx, func(peer string) peerTarget {
		target := s.peerTarget(protocol, peer, true)
		target.eager = true
		return target
	})}
}

// ClientTo returns a client that sends all requests to addr (host:port), regardless of their URL, if verify accepts the peer's chain.
// withCertificate controls whether this node presents its own certificate. Call CloseIdleConnections when done.
func (s *PeerSocket) ClientTo(protocol, addr string, verify func(chain []*x509.Certificate) error, withCertificate bool) *PeerClient {
	target := addressTarget(protocol, addr, verify, withCertificate)
	target.http = true
	return &PeerClient{
		links: newPeerLinks(s, s.ctx, func(string) peerTarget { return target }),
		addr:  addr,
	}
}

// RoundTrip implements http.RoundTripper. A *PeerDialError means that the request was not sent.
func (c *PeerClient) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := c.roundTrip(r)
	if err != nil && r.Body != nil {
		_ = r.Body.Close()
	}
	return answer, err
}

func (c *PeerClient) roundTrip(r *http.Request) (*http.Response, error) {
	if r.URL == nil || r.URL.Scheme != "https" || r.URL.Host == "" {
		return nil, errors.New("call a peer: the URL must be https://NODE-ID/path")
	}
	key := cmp.Or(c.addr, r.URL.Host)
	link, err := c.links.acquire(r.Context(), key)
	if err != nil {
		return nil, err
	}
	answer, err := link.h3.RoundTrip(r)
	if err != nil {
		link.release()
		return nil, fmt.Errorf("call %s: %w", key, wrapClosed(err))
	}
	answer.Body = &peerBody{responseBody{ReadCloser: answer.Body, ended: sync.OnceFunc(link.release)}}
	return answer, nil
}

// peerBody is a response body whose read errors report which side closed the connection.
type peerBody struct{ responseBody }

func (b *peerBody) Read(p []byte) (int, error) {
	n, err := b.responseBody.Read(p)
	return n, wrapClosed(err)
}

// Drain lets the running calls to a peer end, and returns when their connection is closed or ctx has ended. Later calls dial again.
func (c *PeerClient) Drain(ctx context.Context, peer string) { c.links.drain(ctx, peer) }

// CloseIdleConnections closes the connections that have no running call and no unread response.
func (c *PeerClient) CloseIdleConnections() { c.links.closeIdle() }

func newPeerHTTP3() *http3.Transport {
	return &http3.Transport{
		MaxResponseHeaderBytes: maxResponseHeader,
		DisableCompression:     true,
		// Discard quic-go's log: it has request URIs at debug level, and nothing useful to a client at higher levels.
		Logger: slog.New(slog.DiscardHandler),
	}
}
