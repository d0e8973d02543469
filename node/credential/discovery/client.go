// Package discovery finds what an OAuth client needs before it can request tokens for an upstream: the authorization server (RFC 9728), its
// endpoints (RFC 8414, OpenID Connect Discovery), the scopes, and a client id (RFC 7591, Client ID Metadata Documents). It follows the MCP
// specification 2026-07-28, basic/authorization.
//
// Most URLs come from upstreams, which are untrusted. Every request therefore goes through a transport that blocks non-public addresses,
// and every response is limited in size.
package discovery

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/transport"
)

const (
	maxHeaderBytes = 64 << 10
	maxQuotedBytes = 200

	dialTimeout    = 10 * time.Second
	defaultTimeout = 20 * time.Second
)

// Config configures a Client.
type Config struct {
	// Allow lists the non-public networks that may be reached. Plain http is permitted only to these networks. An IPv4 network also covers its
	// IPv4-mapped and NAT64 forms.
	Allow []netip.Prefix
	// ByProxy sends TLS connections through the proxy from the environment. The proxy resolves names, so addresses cannot be checked: use it
	// only for servers that an operator has configured.
	ByProxy bool
	// RootCAs are the trusted CAs. If it is nil, the system's CAs are used.
	RootCAs *x509.CertPool
	// Access supplies the client certificate and headers that some URLs need. It may be nil.
	Access transport.AccessFunc
	// Timeout limits each method call, including all of its requests. The default is 20 s.
	Timeout time.Duration
}

// Client finds and fetches metadata, and registers clients. It is safe for concurrent use.
type Client struct {
	transport http.RoundTripper
	allow     []netip.Prefix
	byProxy   bool
	http      *http.Client
	timeout   time.Duration
	now       func() time.Time
	reader    oauthmeta.Reader

	servers     lru.Cache[string, ServerMetadata] // cached authorization server metadata, by issuer
	lookups     task.Flights[ServerMetadata]
	lookupSlots *semaphore.Weighted // limits the lookups in flight
}

// New returns a Client with an empty metadata cache.
func New(conf Config) *Client {
	conf.Timeout = cmp.Or(conf.Timeout, defaultTimeout)
	allow := canonicalPrefixes(conf.Allow)
	guard := &guardedTransport{
		secure: newTransport(checkTLSAddress(allow), conf.RootCAs),
		plain:  newTransport(checkPlainAddress(allow), nil),
		access: conf.Access,
	}
	if conf.ByProxy {
		guard.secure.Proxy, guard.secure.OnProxyConnectResponse = transport.ProxyOf, transport.CheckProxyResponse
	}
	client := &http.Client{Transport: guard, CheckRedirect: doNotFollow}
	return &Client{
		transport: guard, allow: allow, byProxy: conf.ByProxy, http: client, timeout: conf.Timeout, now: time.Now,
		reader:      oauthmeta.Reader{Client: client, RequireJSONType: true},
		servers:     lru.New[string, ServerMetadata](lru.Limits{Entries: maxIssuers, TTL: metadataTTL}),
		lookupSlots: semaphore.NewWeighted(maxIssuers),
	}
}

// Transport returns the Client's transport, for requests to other untrusted URLs. It fails with ErrAddress for an address that is neither
// public nor allowed, and for plain http outside the allowed networks. It requests no compression. Each request has its own HTTP/1.1
// connection, so net/http never retries it. The caller must limit the time and the response size, and disable redirects.
func (c *Client) Transport() http.RoundTripper { return c.transport }

// newTransport returns a transport that dials only addresses that pass check. It has no proxy, because check would then see the proxy's
// address instead of the server's.
func newTransport(check control, roots *x509.CertPool) *http.Transport {
	return &http.Transport{
		DialContext:            (&net.Dialer{Timeout: dialTimeout, ControlContext: check}).DialContext,
		TLSClientConfig:        &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
		TLSHandshakeTimeout:    dialTimeout,
		MaxResponseHeaderBytes: maxHeaderBytes,
		DisableKeepAlives:      true,
		DisableCompression:     true,
	}
}

// guardedTransport selects a transport by URL scheme, because plain http has stricter address rules than https.
type guardedTransport struct {
	secure, plain *http.Transport
	access        transport.AccessFunc
}

// RoundTrip implements http.RoundTripper.
func (g *guardedTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	access, err := g.access.For(req.Context(), req.URL)
	if err != nil {
		return refuse(req, err)
	}
	secure := g.secure
	if access.Certificate != nil {
		secure = secure.Clone()
		access.ConfigureTLS(secure.TLSClientConfig)
	}
	if len(access.Header) > 0 {
		req = req.Clone(req.Context())
		req.Header = access.AddHeaders(req.Header)
	}
	switch {
	case req.URL.User != nil:
		return refuse(req, errors.New("the URL contains a user name or password"))
	case req.URL.Scheme == "https":
		return secure.RoundTrip(req)
	case req.URL.Scheme == "http":
		return g.plain.RoundTrip(req)
	}
	return refuse(req, fmt.Errorf("the URL has the scheme %s instead of https", quote(req.URL.Scheme)))
}

// refuse fails a request and closes its body, as the RoundTripper contract requires.
func refuse(req *http.Request, why error) (*http.Response, error) {
	if req.Body != nil {
		_ = req.Body.Close()
	}
	return nil, why
}

// doNotFollow returns a redirect as the response, so that a validated URL cannot lead to an unvalidated one.
func doNotFollow(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

// checkURL validates an untrusted URL before it is fetched or sent to a browser. The caller must prefix the error with the URL's name.
func checkURL(raw string, allowHTTP bool) (*url.URL, error) {
	if len(raw) > oauthmeta.MaxURLBytes {
		return nil, fmt.Errorf("is longer than %d bytes", oauthmeta.MaxURLBytes)
	}
	u, err := url.Parse(raw)
	switch {
	case err != nil || u.Hostname() == "":
		return nil, fmt.Errorf("is not an absolute URL: %s", quote(raw))
	case u.Scheme != "https" && (u.Scheme != "http" || !allowHTTP):
		return nil, fmt.Errorf("is not https: %s", quote(raw))
	case u.User != nil || strings.Contains(raw, "#"):
		return nil, errors.New("contains a user name, a password or a fragment")
	}
	return u, nil
}

// quote shortens and escapes untrusted text for an error message.
func quote(text string) string {
	if len(text) > maxQuotedBytes {
		return fmt.Sprintf("%+q...", text[:maxQuotedBytes])
	}
	return fmt.Sprintf("%+q", text)
}
