package forward

import (
	"context"
	"crypto/sha256"
	"iter"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
)

// A client may send a cancellation to another node than its call. Only the node that serves the call knows the id that the upstream got.

// maxCancelled limits the ids that are taken from one node, since each causes a request to the upstream.
const maxCancelled = 64

// callKey is a hash of the caller, the session and the request's id. It reveals none of them, and cancels only that id.
type callKey = [sha256.Size]byte

// ReceiveCancellations lets other nodes end this node's calls. cancel returns the ids by which the upstream must be told.
func (p *Peers) ReceiveCancellations(cancel func(callKey) []string) {
	// Each node limits its callers separately. A limit on the node would let one caller use it up for the others.
	route := rpc.ForMembers("/calls/cancel", 1<<10, rpc.Unlimited())
	p.askToCancel = cluster.AskNode(p.cluster, route, func(_ context.Context, _ cluster.Peer, key callKey) ([]string, error) {
		return cancel(key), nil
	})
}

// Cancel asks all other live nodes to end the calls with a key, and yields the ids that they return.
func (p *Peers) Cancel(ctx context.Context, key callKey) iter.Seq[string] {
	return func(yield func(string) bool) {
		for ids := range broadcast(ctx, p, p.askToCancel, key) { // MCP lets a cancellation get lost
			for _, id := range ids[:min(len(ids), maxCancelled)] {
				if !yield(id) {
					return
				}
			}
		}
	}
}
