package editor

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
)

// Balancer spreads the connections to a cluster's public URL over its nodes, as a load balancer would, but without a process between.
type Balancer struct {
	origin string
	nodes  []string // host:port
	tls    *tls.Config
	dials  atomic.Int64
}

// NewBalancer returns a Balancer for nodes with these base URLs. The first is also the public URL.
func NewBalancer(roots *x509.CertPool, origins ...string) *Balancer {
	b := &Balancer{origin: origins[0], tls: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS13}}
	for _, origin := range origins {
		b.nodes = append(b.nodes, strings.TrimPrefix(origin, "https://"))
	}
	return b
}

// To returns a Balancer with the same public URL that connects only to the node with this base URL.
func (b *Balancer) To(node string) *Balancer {
	return &Balancer{origin: b.origin, nodes: []string{strings.TrimPrefix(node, "https://")}, tls: b.tls}
}

// Transport returns a transport with its own HTTP/2 connection to the gateway.
func (b *Balancer) Transport() *http.Transport { return b.transport(new(atomic.Pointer[connection])) }

// connection is a connection to the node with this index.
type connection struct {
	net.Conn
	node int
}

// transport keeps its latest connection in last. The next one goes to another node, if there is one.
func (b *Balancer) transport(last *atomic.Pointer[connection]) *http.Transport {
	dial := func(ctx context.Context, network, address string) (conn net.Conn, err error) {
		var dialer net.Dialer
		if "https://"+address != b.origin {
			return dialer.DialContext(ctx, network, address)
		}
		// Concurrent dials share the rotation, so one of them may meet a dead node more than once.
		const attempts = 20
		for range attempts {
			node := b.next(last.Load())
			conn, err = dialer.DialContext(ctx, network, b.nodes[node])
			if err == nil {
				last.Store(&connection{Conn: conn, node: node})
				break
			}
		}
		return conn, err
	}
	return &http.Transport{
		DialContext: dial, TLSClientConfig: b.tls.Clone(), ForceAttemptHTTP2: true, MaxConnsPerHost: 1, DisableCompression: true,
	}
}

func (b *Balancer) next(last *connection) int {
	for {
		node := int(b.dials.Add(1)) % len(b.nodes)
		if last == nil || last.node != node || len(b.nodes) == 1 {
			return node
		}
	}
}
