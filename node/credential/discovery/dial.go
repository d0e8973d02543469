package discovery

import (
	"context"
	"net"

	"github.com/sallyport-gateway/sallyport/transport"
)

// Dial opens a TCP connection for use with TLS. It refuses the same addresses as Transport.
func (c *Client) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	if c.byProxy {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		return transport.DialByProxy(ctx, network, address)
	}
	return (&net.Dialer{Timeout: dialTimeout, ControlContext: checkTLSAddress(c.allow)}).DialContext(ctx, network, address)
}

// DialPlain opens a TCP connection for use without TLS, which is permitted only to the allowed networks.
func (c *Client) DialPlain(ctx context.Context, network, address string) (net.Conn, error) {
	return (&net.Dialer{Timeout: dialTimeout, ControlContext: checkPlainAddress(c.allow)}).DialContext(ctx, network, address)
}
