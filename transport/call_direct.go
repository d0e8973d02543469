package transport

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/sallyport-gateway/sallyport/internal/compression"
	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

// CallTransport sends calls to upstreams. Small calls over HTTP/1.1 take a direct path, on which the calling goroutine writes the
// request and reads the response itself (RFC 9112). net/http hands each request to two other goroutines, which makes a small call about a
// fifth more expensive. All other requests use net/http.
type CallTransport struct {
	netHTTP *UpstreamTransport // for calls that cannot take the direct path
	// withoutHTTP2 replaces netHTTP once a server has demanded HTTP/1.1.
	withoutHTTP2 atomic.Pointer[UpstreamTransport]
	limits       UpstreamLimits
	// http1 holds the https URLs that net/http has found to speak only HTTP/1.1, and that need no proxy.
	http1 lru.Cache[string, struct{}]

	mu       sync.Mutex         // protects the following
	targets  map[string]*target // targets with idle connections, by URL
	sweeping bool
}

// target is a parsed upstream URL with its pool of idle connections.
type target struct {
	address string // host and port
	host    string // for the Host header
	path    string // the URL's path, as written in the HTTP request line
	query   string
	tlsName string        // the name that the certificate must have; empty without TLS
	idle    []*directConn // the idle connections, most recently used last
}

// NewCallTransport returns a CallTransport that falls back to NewUpstreamTransport.
func NewCallTransport(limits UpstreamLimits) *CallTransport {
	limits.setDefaults()
	const maxHTTP1URLs, http1TTL = 4096, 10 * time.Minute // after that, net/http checks whether the upstream has learned HTTP/2
	return &CallTransport{
		netHTTP: newPoolForCalls(limits), limits: limits, targets: map[string]*target{},
		http1: lru.New[string, struct{}](lru.Limits{Entries: maxHTTP1URLs, TTL: http1TTL}),
	}
}

// maxDirectBody is the largest request body, in bytes, that CallTransport writes itself instead of using net/http. The whole body is
// written before the response is read, so it must fit in the socket buffers.
const maxDirectBody = 32 << 10

// Do sends a call. It decompresses a gzip response, whether or not the call asked for one. The caller must close the response body.
func (t *CallTransport) Do(ctx context.Context, call *Call) (*http.Response, error) {
	resp, err := t.send(ctx, call)
	if err == nil {
		compression.Decode(resp, int64(t.limits.DecompressedBytes))
	}
	return resp, err
}

func (t *CallTransport) send(ctx context.Context, call *Call) (*http.Response, error) {
	isCall := call.Method == http.MethodPost || call.Base != ""
	if !isCall || call.Body.Len() > maxDirectBody || !t.speaksHTTP1(call.poolKey()) {
		return t.doByNetHTTP(ctx, call)
	}
	for {
		c, err := t.connect(ctx, call.poolKey())
		if err != nil {
			return nil, err
		}
		resp, err := c.exchange(ctx, call)
		if errors.Is(err, errNotWritten) && c.reused && ctx.Err() == nil {
			continue // the upstream had closed the idle connection, or was about to
		}
		return resp, err
	}
}

func (t *CallTransport) speaksHTTP1(url string) bool {
	if strings.HasPrefix(url, "http://") {
		return true
	}
	_, ok := t.http1.Get(url)
	return ok
}

// noteProtocol lets later calls take the direct path if net/http has negotiated HTTP/1.1 for this one.
func (t *CallTransport) noteProtocol(url string, resp *http.Response) {
	if resp.ProtoMajor != 1 || resp.TLS == nil || t.speaksHTTP1(url) {
		return
	}
	if _, err := parseTarget(url); err != nil {
		return // for example an international host name, which only net/http converts to Punycode
	}
	if proxy, err := t.netHTTP.pool.Proxy(resp.Request); proxy == nil && err == nil {
		t.http1.Put(url, struct{}{})
	}
}

// directConn is an HTTP/1.1 connection that CallTransport reads and writes without net/http. It carries one call at a time.
type directConn struct {
	net.Conn
	transport     *CallTransport
	url           string
	target        *target
	in            *bufio.Reader
	peek          *peeker
	headerLimit   io.LimitedReader // enforces the size limit of the response header
	reused        bool             // true if the connection came from the idle pool
	idle          idleTimer
	checked       time.Time // when the connection was last found to be reusable
	roundTripTime time.Duration
	abort         func()
}

// connect returns an idle connection to url, or dials a new one.
func (t *CallTransport) connect(ctx context.Context, url string) (*directConn, error) {
	if c := t.takeIdle(url); c != nil {
		return c, nil
	}
	to, err := parseTarget(url)
	if err != nil {
		return nil, err
	}
	conn, err := t.netHTTP.dialer.DialContext(ctx, "tcp", to.address)
	if err != nil {
		return nil, err
	}
	c := &directConn{Conn: conn, transport: t, url: url, target: to, peek: newPeeker(conn), abort: func() { _ = conn.Close() }}
	if to.tlsName != "" {
		c.Conn, err = t.handshake(ctx, conn, to.tlsName)
		if err != nil {
			c.abort()
			t.http1.Delete(url) // the upstream may speak only HTTP/2 by now
			return nil, err
		}
	}
	c.headerLimit.R, c.roundTripTime = c.Conn, tcpRoundTrip(conn)
	now := t.limits.now()
	c.idle = idleTimer{earliest: now, latest: now}
	const short = 2 << 10 // the read buffer's size; small because many connections may be open, and large reads bypass it anyway
	c.in = bufio.NewReaderSize(&c.headerLimit, short)
	return c, nil
}

func (t *CallTransport) handshake(ctx context.Context, conn net.Conn, name string) (net.Conn, error) {
	bounded, cancel := context.WithTimeout(ctx, t.limits.HandshakeTimeout)
	defer cancel()
	config := upstreamTLS(t.limits)
	config.ServerName, config.NextProtos = name, []string{"http/1.1"}
	secured := tls.Client(conn, config)
	if err := secured.HandshakeContext(bounded); err != nil {
		err = fmt.Errorf("TLS handshake: %w", err)
		if ctx.Err() == nil {
			err = explainHandshake(err)
		}
		return nil, err
	}
	return secured, nil
}

// Close closes the connection without the TLS alert, which could block. HTTP/1.1 does not need it to delimit a request.
func (c *directConn) Close() error {
	c.abort()
	return nil
}

// isReusable reports whether an idle connection is open, and not about to be closed by the upstream.
func (c *directConn) isReusable(now time.Time) bool {
	return c.idle.allowsReuse(now, c.roundTripTime) && c.isQuiet()
}

// isStillReusable repeats isReusable if the Authorizer was slow. Other calls are spared the system call.
func (c *directConn) isStillReusable(now time.Time) bool {
	const negligible = 10 * time.Millisecond
	return now.Sub(c.checked) < negligible || c.isReusable(now)
}

// isQuiet reports whether the upstream has neither closed an idle connection nor sent anything on it.
func (c *directConn) isQuiet() bool {
	if c.in.Buffered() > 0 || !c.peek.isQuiet() {
		return false
	}
	if c.target.tlsName == "" {
		return true
	}
	// TLS has a buffer of its own. With a deadline in the past, a read returns what is in there, and does not touch the socket.
	_ = c.SetReadDeadline(time.Unix(1, 0))
	_, err := c.in.Peek(1)
	return errors.Is(err, os.ErrDeadlineExceeded) && c.SetReadDeadline(time.Time{}) == nil
}

func parseTarget(text string) (*target, error) {
	u, err := url.Parse(text)
	if err != nil {
		return nil, errors.New("the server's URL is invalid")
	}
	to := &target{address: u.Host, host: u.Host}
	to.path, to.query, _ = strings.Cut(u.RequestURI(), "?")
	port := "80"
	if u.Scheme == "https" {
		to.tlsName, port = u.Hostname(), "443"
	}
	if u.Port() == "" {
		to.address = net.JoinHostPort(u.Hostname(), port)
	}
	if !httpguts.ValidHostHeader(to.host) {
		return nil, fmt.Errorf("the host %q is not valid in a Host header", to.host)
	}
	return to, nil
}

// takeIdle returns a reusable idle connection, or nil.
func (t *CallTransport) takeIdle(url string) *directConn {
	for {
		t.mu.Lock()
		to := t.targets[url]
		if to == nil || len(to.idle) == 0 {
			t.mu.Unlock()
			return nil
		}
		last := len(to.idle) - 1
		c := to.idle[last]
		to.idle[last] = nil
		to.idle = to.idle[:last]
		t.mu.Unlock()
		if now := t.limits.now(); c.isReusable(now) {
			c.reused, c.checked = true, now
			return c
		}
		_ = c.Close()
	}
}

// putIdle returns a connection to the idle pool.
func (t *CallTransport) putIdle(c *directConn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	to := t.targets[c.url]
	if to == nil {
		to = c.target
		t.targets[c.url] = to
	}
	if len(to.idle) >= t.limits.IdleConnsPerHost {
		_ = c.Close()
		return
	}
	to.idle = append(to.idle, c)
	if !t.sweeping {
		t.sweeping = true
		task.AfterFunc(idleConnTimeout, func() { t.sweep(idleConnTimeout) })
	}
}

// sweep closes the connections that have been idle for at least maxIdle.
func (t *CallTransport) sweep(maxIdle time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for url, to := range t.targets {
		to.idle = slices.DeleteFunc(to.idle, func(c *directConn) bool {
			old := t.limits.now().Sub(c.idle.latest) >= maxIdle
			if old {
				_ = c.Close()
			}
			return old
		})
		if len(to.idle) == 0 {
			delete(t.targets, url)
		}
	}
	t.sweeping = len(t.targets) > 0
	if t.sweeping {
		task.AfterFunc(idleConnTimeout, func() { t.sweep(idleConnTimeout) })
	}
}

// CloseIdleConnections closes the connections that no call is using.
func (t *CallTransport) CloseIdleConnections() {
	t.netHTTP.CloseIdleConnections()
	if pool := t.withoutHTTP2.Load(); pool != nil {
		pool.CloseIdleConnections()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, to := range t.targets {
		for _, c := range to.idle {
			_ = c.Close()
		}
		to.idle = nil // clear the list, because a connection in use may later put this target back in the map
	}
	clear(t.targets)
}
