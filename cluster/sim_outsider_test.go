package cluster

import (
	"crypto/tls"
	"crypto/x509"
	"net"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/transport"
)

// socket opens an extra peer socket on n's simulated machine, from which a test can send its own requests. The socket presents the given
// certificate, or none if that is nil, and trusts every peer.
func (s *sim) socket(n *simNode, certificate *tls.Certificate) *transport.PeerSocket {
	s.t.Helper()
	s.mu.Lock()
	s.strangers++
	addr := &net.UDPAddr{IP: net.IPv4(10, 0, 9, byte(s.strangers)), Port: 7443}
	s.mu.Unlock()
	sock, err := transport.ListenPeers(transport.PeerConfig{
		Conn:        s.wires.listen(n.id, addr),
		Certificate: func() (*tls.Certificate, error) { return certificate, nil },
		Verify: func(_ string, chain []*x509.Certificate) (string, error) {
			id, err := crypto.IdentityOf(chain[0])
			return id.Node, err
		},
		Resolve: func(id string) (string, error) { return s.nodes[id].addr.String(), nil },
		Logger:  s.log.logger(n.id),
	})
	if err != nil {
		s.t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- sock.Serve() }()
	s.t.Cleanup(func() {
		if err := sock.Close(); err != nil {
			s.t.Error(err)
		}
		<-served
	})
	return sock
}
