package forward

import (
	"context"
	"crypto/sha256"
	"iter"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

// A client may send a cancellation to another node than its call. Only the node that serves the call knows the id that the upstream got.

const (
	cancelTimeout = 2 * time.Second
	// maxCancelled limits the ids that are taken from one node, since each causes a request to the upstream.
	maxCancelled = 64
)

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
		ctx, stop := context.WithTimeout(ctx, cancelTimeout)
		defer stop()
		members, asked := p.cluster.Members(), 0
		answers := make(chan []string, len(members))
		for _, m := range members {
			if m.Record.ID != p.node && isAlive(m) {
				asked++
				task.Go(func() {
					// MCP lets a cancellation get lost.
					ids, _ := task.Get(func() ([]string, error) { return p.askToCancel(ctx, m.Record.ID, key) })
					answers <- ids[:min(len(ids), maxCancelled)]
				})
			}
		}
		for range asked {
			for _, id := range <-answers {
				if !yield(id) {
					return
				}
			}
		}
	}
}
