package turn

import (
	"context"
	"net/netip"
	"time"
)

// Source returns the party of a client that is known only by its address, HOST:PORT. All connections of a host are one party, as are all
// addresses of an IPv6 /64, among which one host can choose. So are all clients whose address is unknown.
func Source(remoteAddr string) string {
	client, err := netip.ParseAddrPort(remoteAddr)
	if err != nil {
		return "unknown address"
	}
	host := client.Addr().Unmap()
	return netip.PrefixFrom(host, min(host.BitLen(), 64)).Masked().String()
}

// WaitToRefuse takes the turn of a request that has failed to authenticate. Tokens are checked before any turn, so that valid ones never
// wait behind a flood of invalid ones. Holding back the refusals slows that flood. The refusal is due even if the wait fails.
func (q *Queue) WaitToRefuse(ctx context.Context, remoteAddr string) {
	// Refusals are a party of their own, because people may be signing in from the same address.
	_ = q.Wait(ctx, Ticket{Lane: Anonymous, Party: "refused " + Source(remoteAddr), Since: time.Now()})
}
