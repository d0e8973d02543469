package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A voter that has led may be waiting for the responses to token requests, and their old refresh tokens are already spent. Only a member
// can commit the new ones, so a voter drains its outbox before its membership ends.

// DrainTimeout is how long a voter that is about to lose its membership has to drain its outbox. A token request takes at most 30 seconds.
const DrainTimeout = 40 * time.Second

// drainVoter waits until a voter has drained its outbox. It does not wait for a voter that cannot be reached.
func (mb *membership) drainVoter(ctx context.Context, id string) error {
	m, ok := mb.Read().Node(id)
	if !ok || m.Removed() || m.Role != raftfsm.RoleVoter {
		return nil
	}
	// A new leader has no status reports yet, so only a ping shows whether the node is alive.
	if mb.liveness.silence(id) >= mb.liveness.liveFor() || !mb.peerNet.IsReachable(ctx, id) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, DrainTimeout+mb.timing.rpc)
	defer cancel()
	_, err := rpc.Ask[struct{}](ctx, mb.peerNet.calls, peerProtocol(), id, pathDrain, struct{}{})
	if err == nil || errors.Is(err, raftfsm.ErrNotFound) { // releases up to 0.8.0 lack the route
		return nil
	}
	return fmt.Errorf("%w: removing node %s now could disconnect accounts, so repeat the command or add --force: %v", ErrRefused, id, err)
}

// handleDrain responds once this node has drained its outbox. The leader that asks is another node, so this one begins no more refreshes.
func (mb *membership) handleDrain(ctx context.Context, _ Peer, _ struct{}) (done struct{}, err error) {
	if mb.drainOutbox == nil {
		return done, nil
	}
	ctx, cancel := context.WithTimeout(ctx, DrainTimeout)
	defer cancel()
	return done, mb.drainOutbox(ctx)
}
