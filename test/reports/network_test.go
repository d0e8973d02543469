package reports

import (
	"net"
	"net/http"
	"sync"

	"github.com/quic-go/quic-go/testutils/simnet"

	"github.com/sallyport-gateway/sallyport/internal/testing/memnet"
)

// network connects HTTP clients and servers, and the nodes' sockets, in memory and without delay.
type network struct {
	memnet.Network
	sockets sync.Map // host:port to simnet.PacketReceiver
}

// AddNode implements simnet.Router.
func (n *network) AddNode(address net.Addr, socket simnet.PacketReceiver) {
	n.sockets.Store(address.String(), socket)
}

// SendPacket implements simnet.Router.
func (n *network) SendPacket(p simnet.Packet) error {
	if socket, ok := n.sockets.Load(p.To.String()); ok {
		socket.(simnet.PacketReceiver).RecvPacket(p)
	}
	return nil
}

// transport returns a transport that leaves out TLS, also for https URLs.
func (n *network) transport() http.RoundTripper {
	return &http.Transport{DialContext: n.DialContext, DialTLSContext: n.DialContext, DisableKeepAlives: true}
}
