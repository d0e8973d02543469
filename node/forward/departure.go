package forward

import (
	"context"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

// Only the node that has a client's stream notices that the client has left, but nodes of other regions hold upstream streams for it too.

const departureTimeout = 10 * time.Second

// ReceiveDepartures lets other nodes report that a client has left. The name of its session is random, and grants nothing without a token.
func (p *Peers) ReceiveDepartures(stopListening func(clientSession string)) {
	route := rpc.ForMembers("/clients/departed", 1<<10, rpc.Unlimited())
	p.reportDeparture = cluster.AskNode(p.cluster, route, func(_ context.Context, _ cluster.Peer, clientSession string) (struct{}, error) {
		stopListening(clientSession)
		return struct{}{}, nil
	})
}

// ReportDeparture tells a node, in the background, that a client has left.
func (p *Peers) ReportDeparture(node, clientSession string) {
	task.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), departureTimeout)
		defer cancel()
		_, _ = p.reportDeparture(ctx, node, clientSession) // a node that misses this, or lacks the route, ends the sessions when they are idle
	})
}
