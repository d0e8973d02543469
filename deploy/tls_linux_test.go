package deploy

import (
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"net/netip"
	"testing"

	"k8s.io/client-go/util/cert"
)

// newCertificate creates a new CA and a server certificate for the given hosts. It returns the chain and the server's key as PEM.
func newCertificate(t *testing.T, host string, more ...string) (chain, key string) {
	chainPEM, keyPEM, err := cert.GenerateSelfSignedCertKey(host, nil, more)
	check(t, err)
	return string(chainPEM), string(keyPEM)
}

// serveTLS starts an HTTPS server on the containers' network. It returns the server's IP address and the CA that clients must trust.
func (n *network) serveTLS(handler http.Handler) (addr netip.Addr, ca string) {
	addr = n.addAddress()
	chain, key := newCertificate(n.t, addr.String())
	pair, err := tls.X509KeyPair([]byte(chain), []byte(key))
	check(n.t, err)
	listener, err := net.Listen("tcp", netip.AddrPortFrom(addr, 443).String())
	check(n.t, err)
	server := &http.Server{
		Handler: handler, TLSConfig: &tls.Config{Certificates: []tls.Certificate{pair}},
		ErrorLog: log.New(io.Discard, "", 0), // The error log is discarded, because the tests kill pods in the middle of TLS handshakes.
	}
	go func() { _ = server.ServeTLS(listener, "", "") }()
	n.t.Cleanup(func() { server.Close() })
	return addr, chain
}
