package forward

import (
	"context"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
)

// Closing a QUIC connection discards the requests and responses that are still under way, and the sender must then report that its call
// may have run. Gossip is too slow to prevent that, so a node that stops first lets the others close their connections, as after HTTP's
// GOAWAY.

// ReceiveStops lets another node announce that it is about to close its connections. This node answers once its calls there have ended.
func (p *Peers) ReceiveStops() {
	route := rpc.ForMembers("/calls/stopping", 1<<10, rpc.PerSecond(1, 10))
	p.announceStop = cluster.AskNode(p.cluster, route, func(ctx context.Context, stopping cluster.Peer, _ struct{}) (struct{}, error) {
		p.Avoid(stopping.ID)
		p.cluster.PeerTransport().Drain(ctx, stopping.ID)
		return struct{}{}, nil
	})
}

// AnnounceStop returns when the other live nodes have read the responses to what they have forwarded, or after broadcastTimeout.
func (p *Peers) AnnounceStop(ctx context.Context) {
	for range broadcast(ctx, p, p.announceStop, struct{}{}) {
	}
}
