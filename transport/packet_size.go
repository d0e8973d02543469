package transport

import "github.com/quic-go/quic-go"

// packetSize is the smallest UDP payload that QUIC allows (RFC 9000 section 14). quic-go's default of 1280 plus the IP and UDP headers does
// not fit a path with an MTU of 1280, as many VPNs have.
const packetSize = 1200

// withSmallPackets makes a connection send packets of at most packetSize for its whole life.
//
// quic-go's path MTU discovery only ever raises the size: it does not detect black holes (RFC 8899 section 4.3). If the path narrowed
// later, every full packet would be lost, while acknowledgements and keep-alives kept the connection from timing out.
func withSmallPackets(config *quic.Config) *quic.Config {
	config.InitialPacketSize = packetSize
	config.DisablePathMTUDiscovery = true
	return config
}
