package forward

import (
	"context"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
)

// A client's stream outlasts a replaced key while a call runs in the same session, and another node may be serving that call.

// ReceiveCallSearches lets other nodes ask whether this node serves a call in a session. The session's name grants nothing without a token.
func (p *Peers) ReceiveCallSearches(isPassing func(clientSession string) bool) {
	route := rpc.ForMembers("/calls/running", 1<<10, rpc.Unlimited()) // the asking node limits each of its callers
	p.askIfPassing = cluster.AskNode(p.cluster, route, func(_ context.Context, _ cluster.Peer, clientSession string) (bool, error) {
		return isPassing(clientSession), nil
	})
}

// IsPassingCall reports whether another live node serves a call in a session.
func (p *Peers) IsPassingCall(ctx context.Context, clientSession string) bool {
	for isPassing := range broadcast(ctx, p, p.askIfPassing, clientSession) {
		if isPassing {
			return true
		}
	}
	return false
}
