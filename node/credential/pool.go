package credential

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/pemfile"
	"github.com/sallyport-gateway/sallyport/node/credential/regional"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// Pool holds the connections to upstreams. Upstreams with the same CAs and timeout share a transport, unless they have a client
// certificate. REST APIs share none with MCP servers.
type Pool struct {
	// Dialer, if it is set before the first call, replaces the system's network.
	Dialer transport.Dialer

	transports lru.Cache[poolKey, *transport.CallTransport]
	origin     originSecrets    // set by New
	regions    *regional.Router // set by New
}

type poolKey struct {
	ca      [sha256.Size]byte
	timeout time.Duration
	isREST  bool
	// client identifies the upstream, its URL and its certificate. It is zero without a client certificate.
	client [sha256.Size]byte
}

// These limit the pool. Evicting a transport closes its idle connections, and lets its calls finish. An edit of an upstream can leave a
// transport behind, with its own copy of the system's CAs.
const maxTransports, transportIdleTime = 256, 5 * time.Minute

// NewPool returns an empty pool.
func NewPool() *Pool {
	limits := lru.Limits{Entries: maxTransports, Idle: transportIdleTime}
	return &Pool{transports: lru.NewWithRelease[poolKey](limits, (*transport.CallTransport).CloseIdleConnections)}
}

// Do sends a call to an upstream. Every MCP request passes here, so this is where a node outside the upstream's regions is stopped.
func (p *Pool) Do(ctx context.Context, u *raftfsm.Upstream, call *transport.Call) (*http.Response, error) {
	if err := p.regions.CheckDial(u); err != nil {
		return nil, err
	}
	t, err := p.transport(u)
	if err != nil {
		return nil, err
	}
	return t.Do(ctx, call)
}

func (p *Pool) transport(u *raftfsm.Upstream) (*transport.CallTransport, error) {
	key := poolKey{timeout: time.Duration(u.TimeoutMillis) * time.Millisecond, isREST: u.IsREST()}
	if len(u.CACert) > 0 {
		key.ca = sha256.Sum256(u.CACert)
	}
	if len(u.ClientCert) > 0 {
		key.client = sha256.Sum256(slices.Concat([]byte(u.Name+" "+u.URL+" "), u.ClientCert))
	}
	if t, ok := p.transports.Get(key); ok {
		return t, nil
	}
	roots, err := pemfile.RootsWith(u.CACert)
	if err != nil {
		return nil, fmt.Errorf("server %s: spec.%w", u.Name, err)
	}
	limits := transport.UpstreamLimits{ResponseHeaderTimeout: key.timeout, RootCAs: roots, Dialer: p.Dialer, NeverResends: key.isREST}
	if len(u.ClientCert) > 0 {
		limits.ClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return p.origin.certificate(u) }
	}
	return p.transports.GetOrPut(key, func() *transport.CallTransport { return transport.NewCallTransport(limits) }), nil
}

// Close drops idle connections.
func (p *Pool) Close() {
	p.transports.DeleteFunc(func(poolKey, *transport.CallTransport) bool { return true })
}
