package forward

import (
	"context"
	"crypto/sha256"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
)

// elicitationOffer looks for the node that has a client's stream, which must tell the client when its user has finished with a link.
type elicitationOffer struct {
	// Stream is a hash of the caller and the session.
	Stream [sha256.Size]byte `json:"stream"`
	// ID is sealed to the same caller and session.
	ID string `json:"id"`
}

// ReceiveElicitations lets other nodes offer elicitations to this node's streams. take reports whether a stream has taken one.
func (p *Peers) ReceiveElicitations(take func(stream [sha256.Size]byte, id string) bool) {
	route := rpc.ForMembers("/clients/elicitation", 4<<10, rpc.Unlimited()) // the asking node limits each of its callers
	p.offerElicitation = cluster.AskNode(p.cluster, route, func(_ context.Context, _ cluster.Peer, offer elicitationOffer) (bool, error) {
		return take(offer.Stream, offer.ID), nil
	})
}

// OfferElicitation offers an elicitation to all other live nodes, and reports whether one has taken it.
func (p *Peers) OfferElicitation(ctx context.Context, stream [sha256.Size]byte, id string) bool {
	// The first node that takes it may hold a dead connection, so the other offers must arrive although the call has ended.
	for isTaken := range broadcast(context.WithoutCancel(ctx), p, p.offerElicitation, elicitationOffer{stream, id}) {
		if isTaken {
			return true
		}
	}
	return false
}
