package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"
)

const (
	// tcpFallbackTTL is how long the client skips HTTP/3 for a host that was reachable only over TCP.
	tcpFallbackTTL = 10 * time.Minute

	tcpDialTimeout    = 10 * time.Second
	tcpIdleTimeout    = 90 * time.Second
	maxResponseHeader = 64 << 10

	// responseWindow is the initial QUIC flow-control window of one response, in bytes. It grows to maxResponseWindow if the response is read
	// quickly, since a link delivers only one window per round trip. connectionWindow has room for the initial windows of all 250 streams that
	// a node allows, so unread responses do not stall the others.
	responseWindow    = 256 << 10
	maxResponseWindow = 16 * responseWindow
	connectionWindow  = 250 * responseWindow
)

// ClientConfig configures how a Client verifies server certificates.
type ClientConfig struct {
	// RootCAs are the CAs to trust. nil means the system roots.
	RootCAs *x509.CertPool
	// ServerName is the name that certificates must carry; empty means the host of the URL.
	ServerName string
}

// Client is an http.RoundTripper that reaches nodes over HTTP/3, and falls back to HTTP/2 or HTTP/1.1 if UDP is blocked. It retries a
// request only if it cannot have been sent, or by the rules of http.Transport.
type Client struct {
	tcp *http.Transport
	h3  *http3.Transport
	now func() time.Time

	hints []string // ALPN entries that tell a node which cluster CAs this client trusts

	openResponses atomic.Int64 // HTTP/3 responses that are still being read

	mu      sync.Mutex // protects the following
	tcpOnly map[string]time.Time
	conns   map[string]*quic.Conn // the newest open connection to each host
	udp     *net.UDPConn
	quic    *quic.Transport
	closed  bool
}

// NewClient returns a client. It opens no socket before the first request.
func NewClient(config ClientConfig) *Client {
	tlsConfig := &tls.Config{RootCAs: config.RootCAs, ServerName: config.ServerName, MinVersion: tls.VersionTLS12}
	c := &Client{now: time.Now, tcpOnly: map[string]time.Time{}, conns: map[string]*quic.Conn{}}
	c.hints = authorityHints(config.RootCAs)
	tlsConfig.NextProtos = slices.Clone(c.hints) // net/http appends its own protocols
	c.tcp = &http.Transport{
		Proxy:                  http.ProxyFromEnvironment,
		OnProxyConnectResponse: CheckProxyResponse,
		DialContext:            (&net.Dialer{Timeout: tcpDialTimeout}).DialContext,
		TLSClientConfig:        tlsConfig.Clone(),
		TLSHandshakeTimeout:    tcpDialTimeout,
		MaxResponseHeaderBytes: maxResponseHeader,
		IdleConnTimeout:        tcpIdleTimeout,
		DisableCompression:     true,
		ForceAttemptHTTP2:      true,
		HTTP2:                  &http.HTTP2Config{SendPingTimeout: keepAlive, PingTimeout: pingTimeout},
	}
	c.h3 = &http3.Transport{
		TLSClientConfig:        tlsConfig.Clone(),
		Dial:                   c.dialQUIC,
		MaxResponseHeaderBytes: maxResponseHeader,
		DisableCompression:     true,
		// quic-go logs request URIs at debug level, and nothing useful to a client above it.
		Logger: slog.New(slog.DiscardHandler),
		QUICConfig: withSmallPackets(&quic.Config{
			HandshakeIdleTimeout:           quicDialTimeout,
			MaxIdleTimeout:                 quicIdleTimeout,
			KeepAlivePeriod:                keepAlive,
			InitialStreamReceiveWindow:     responseWindow,
			MaxStreamReceiveWindow:         maxResponseWindow,
			InitialConnectionReceiveWindow: connectionWindow,
			MaxConnectionReceiveWindow:     connectionWindow,
		}),
	}
	return c
}

type largeDownloadKey struct{}

// WithLargeDownload makes a Client try TCP first for a GET request. QUIC sends only while its goroutines get to run, so a busy node
// delivers a few megabytes a second.
func WithLargeDownload(ctx context.Context) context.Context {
	return context.WithValue(ctx, largeDownloadKey{}, true)
}

// RoundTrip implements http.RoundTripper.
func (c *Client) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL == nil || r.URL.Scheme != "https" || c.usesTCP(r.URL.Host) || r.Context().Value(overTCPKey{}) != nil {
		return c.tcp.RoundTrip(r)
	}
	if r.Method == http.MethodGet && r.Context().Value(largeDownloadKey{}) != nil {
		if answer, err := c.tcp.RoundTrip(r); err == nil {
			return answer, nil
		}
	}

	body := holdBody(r)
	answer, quicErr := c.roundTripQUIC(body.attach(r))
	var undialled *dialError
	if quicErr == nil || !errors.As(quicErr, &undialled) || r.Context().Err() != nil {
		body.release()
		return answer, quicErr
	}

	again, err := body.takeBack(r)
	if err != nil {
		return nil, errors.Join(err, quicErr)
	}
	answer, err = c.tcp.RoundTrip(again)
	if err != nil {
		return nil, fmt.Errorf("%w (HTTP/3 was tried first: %w)", err, quicErr)
	}
	// TCP worked, so the node is up and UDP is blocked. Skip HTTP/3 for this host for a while.
	c.rememberTCP(r.URL.Host)
	return answer, nil
}

// CloseIdleConnections closes connections that no call uses.
func (c *Client) CloseIdleConnections() {
	c.tcp.CloseIdleConnections()
	// http3.Transport considers a connection idle once the response header has arrived, even while the body is still being read.
	if c.openResponses.Load() == 0 {
		c.h3.CloseIdleConnections()
	}
}

// Close closes every connection over HTTP/3 and idle ones over TCP. The client cannot be used after that.
func (c *Client) Close() error {
	c.mu.Lock()
	c.closed = true
	transport, udp := c.quic, c.udp
	c.quic, c.udp = nil, nil
	c.mu.Unlock()

	c.tcp.CloseIdleConnections()
	err := c.h3.Close()
	if transport != nil {
		err = errors.Join(err, transport.Close(), udp.Close())
	}
	return err
}

func (c *Client) roundTripQUIC(r *http.Request) (*http.Response, error) {
	c.openResponses.Add(1)
	answer, err := c.h3.RoundTrip(r)
	if err != nil {
		c.openResponses.Add(-1)
		return nil, err
	}
	answer.Body = &responseBody{ReadCloser: answer.Body, ended: sync.OnceFunc(func() { c.openResponses.Add(-1) })}
	return answer, nil
}

func (c *Client) usesTCP(host string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	until, known := c.tcpOnly[host]
	if known && c.now().After(until) {
		delete(c.tcpOnly, host)
		return false
	}
	return known
}

func (c *Client) rememberTCP(host string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tcpOnly[host] = c.now().Add(tcpFallbackTTL)
}

// responseBody is a response body that calls ended when it is fully read, fails or is closed.
type responseBody struct {
	io.ReadCloser
	ended func()
}

func (b *responseBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil {
		b.ended()
	}
	return n, err
}

func (b *responseBody) Close() error {
	b.ended()
	return b.ReadCloser.Close()
}
