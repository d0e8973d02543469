// Package tokenclient sends a request to a token endpoint at most once, and reports whether the server may have processed it.
//
// Rotating refresh tokens, authorization codes and assertions are single-use. Each request therefore gets its own connection, and is never
// retried, redirected or put on a connection that the server is about to close. The package speaks only HTTP/1.1 and avoids http.Client,
// whose connection pool and HTTP/2 code (GOAWAY, REFUSED_STREAM) resend requests and do not report what was sent.
package tokenclient

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"time"

	"github.com/sallyport-gateway/sallyport/transport"
)

// DefaultTimeout bounds one request, from connecting to the last byte of the response.
const DefaultTimeout = 20 * time.Second

// A request that was delayed, for example by a stalled disk, is not sent, because its outcome would probably be unknown: the server may
// have closed a connection that was idle for maxIdle, and after maxPreparation too little of the timeout is left for the response.
const (
	maxIdle        = 5 * time.Second
	maxPreparation = DefaultTimeout / 2
)

// tlsSessionCacheSize is the size of the TLS session cache. Resumption saves most of the cost of a new connection.
const tlsSessionCacheSize = 256

// Dial opens a connection like net.Dialer.DialContext. Callers use it to check addresses that come from untrusted metadata.
type Dial func(ctx context.Context, network, address string) (net.Conn, error)

// Config configures a Client. The zero value is usable.
type Config struct {
	// Dial connects to https endpoints. The default is a net.Dialer.
	Dial Dial
	// DialPlain connects to http endpoints. If it is nil, they are refused.
	DialPlain Dial
	// RootCAs are the CAs to trust. The default is the system's.
	RootCAs *x509.CertPool
	// Access supplies the client certificate and headers that some endpoints need. It may be nil.
	Access transport.AccessFunc
	// Timeout bounds one request. The default is DefaultTimeout.
	Timeout time.Duration
	// UserAgent is sent if it is not empty.
	UserAgent string
}

// Client sends token requests. It never reuses a connection.
type Client struct {
	conf Config
	tls  *tls.Config
}

// New returns a Client with the defaults of conf filled in.
func New(conf Config) *Client {
	if conf.Dial == nil {
		conf.Dial = new(net.Dialer).DialContext
	}
	if conf.Timeout <= 0 {
		conf.Timeout = DefaultTimeout
	}
	return &Client{conf: conf, tls: &tls.Config{
		RootCAs:            conf.RootCAs,
		MinVersion:         tls.VersionTLS12,
		NextProtos:         []string{"http/1.1"},
		ClientSessionCache: tls.NewLRUClientSessionCache(tlsSessionCacheSize),
	}}
}

// Do sends the request once and reads the response. Every error is an *Error.
//
// If ctx ends while the request is in flight, the outcome is Unknown. A caller that needs the response in any case must not cancel ctx.
func (c *Client) Do(ctx context.Context, r Request) (Response, error) {
	ctx, cancel := context.WithTimeout(ctx, c.conf.Timeout)
	defer cancel()
	started := time.Now()
	var access transport.Access
	if to, err := url.Parse(r.Endpoint); err == nil { // message reports an invalid URL
		if access, err = c.conf.Access.For(ctx, to); err != nil {
			return Response{}, notSent(err)
		}
		r.Header = access.AddHeaders(r.Header)
	}
	endpoint, message, err := r.message(started, c.conf.UserAgent)
	if err != nil {
		return Response{}, notSent(err)
	}
	conn, err := c.connect(ctx, endpoint, access)
	if err != nil {
		return Response{}, notSent(fmt.Errorf("connect to %s: %w", endpoint.Host, causeOf(ctx, err)))
	}
	defer conn.Close()
	connected := time.Now()
	if r.BeforeFirstByte != nil {
		if err := r.BeforeFirstByte(); err != nil {
			return Response{}, notSent(err)
		}
	}
	if ctx.Err() != nil {
		return Response{}, notSent(context.Cause(ctx))
	}
	began := time.Now()
	if began.Sub(connected) > maxIdle || began.Sub(started) > maxPreparation {
		return Response{}, notSent(fmt.Errorf("connecting and writing the audit record took %s", began.Sub(started).Round(time.Millisecond)))
	}
	got, err := exchange(ctx, conn, message)
	if err != nil {
		return Response{}, &Error{Outcome: Unknown, Status: got.status, Err: causeOf(ctx, err)}
	}
	got.sent = message
	return r.read(got, began)
}

// connect opens the connection for one request.
func (c *Client) connect(ctx context.Context, endpoint *url.URL, access transport.Access) (net.Conn, error) {
	if endpoint.Scheme == "http" {
		if c.conf.DialPlain == nil {
			return nil, errors.New("plain http is not allowed")
		}
		return c.conf.DialPlain(ctx, "tcp", address(endpoint, "80"))
	}
	conn, err := c.conf.Dial(ctx, "tcp", address(endpoint, "443"))
	if err != nil {
		return nil, err
	}
	conf := c.tls.Clone()
	conf.ServerName = endpoint.Hostname()
	access.ConfigureTLS(conf)
	secured := tls.Client(conn, conf)
	if err := secured.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("TLS handshake: %w", err)
	}
	return secured, nil
}

func address(u *url.URL, defaultPort string) string {
	port := u.Port()
	if port == "" {
		port = defaultPort
	}
	return net.JoinHostPort(u.Hostname(), port)
}

// causeOf returns the context's cause if it has ended, because that explains more than the resulting I/O error.
func causeOf(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}
