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

// newCertificate returns, as PEM, a certificate followed by that of its new CA, and its key.
func newCertificate(t *testing.T, host string, more ...string) (chain, key string) {
	chainPEM, keyPEM, err := cert.GenerateSelfSignedCertKey(host, nil, more)
	check(t, err)
	return string(chainPEM), string(keyPEM)
}

// serveTLS serves HTTPS on a new address of the bridge. Its results include the certificate that clients must trust.
func (n *network) serveTLS(handler http.Handler) (addr netip.Addr, ca string) {
	addr = n.addAddress()
	chain, key := newCertificate(n.t, addr.String())
	pair, err := tls.X509KeyPair([]byte(chain), []byte(key))
	check(n.t, err)
	listener, err := net.Listen("tcp", netip.AddrPortFrom(addr, 443).String())
	check(n.t, err)
	server := &http.Server{
		Handler: handler, TLSConfig: &tls.Config{Certificates: []tls.Certificate{pair}},
		ErrorLog: log.New(io.Discard, "", 0), // clients are killed during handshakes
	}
	go func() { _ = server.ServeTLS(listener, "", "") }()
	n.t.Cleanup(func() { server.Close() })
	return addr, chain
}
