package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
)

// CallsTimeout is how long a node that stops or leaves waits for its running calls.
const CallsTimeout = 30 * time.Second

// leaveTimeout is shorter than the patience of `sallyport node leave`, so that the operator learns why the node stays.
const leaveTimeout = 57 * time.Second

// leave ends the node's membership, and then closes Done.
//
// Other nodes refuse a node as soon as it is removed, so whatever only this node has must reach the cluster first. The node refuses new
// calls, hands over, and only then asks for its removal. If any step fails, the node remains a member and serves again.
func (n *Node) leave(ctx context.Context) error {
	if err := n.cluster.CheckMayLeave(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, leaveTimeout, errors.New("the time limit has passed"))
	defer cancel()
	resume := n.refuseNewWork()
	err := n.handOver(ctx)
	if err == nil {
		err = n.cluster.Leave(ctx)
	}
	if err != nil {
		resume()
		n.log.Warn("this node could not leave the cluster, and serves again", "error", err)
		return fmt.Errorf("%w: the node could not leave, and serves again: %v", cluster.ErrRefused, err)
	}
	n.log.Info("this node has left the cluster and stops")
	n.closeDone(nil)
	n.cluster.SendStopNotice() // the shutdown waits for the request that called leave
	return nil
}

// refuseNewWork makes /readyz fail, ends streams, and lets no call or refresh begin, until resume is called.
func (n *Node) refuseNewWork() (resume func()) {
	reopenGate := n.calls.close()
	allowStreams := n.monitor.Drain()
	resumeRefreshes := n.creds.PauseRefreshes()
	return func() {
		resumeRefreshes()
		allowStreams()
		reopenGate()
	}
}

// handOver finishes the work of a node that accepts no more. Leadership goes first, because running calls may wait for refreshes, which
// the next leader must make. Calls that outlast CallsTimeout are cut off only once the outbox can no longer keep the node from leaving.
func (n *Node) handOver(ctx context.Context) error {
	draining, cancel := context.WithTimeout(ctx, cluster.DrainTimeout)
	defer cancel()
	if err := n.cluster.StepDown(); err != nil {
		return err
	}
	n.gateway.HandOverSessions(ctx)
	haveCallsFinished := n.calls.awaitIdle(ctx, CallsTimeout)
	if err := n.creds.DrainOutbox(draining); err != nil {
		return fmt.Errorf("%w: repeat the command when the cluster accepts writes", err)
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if !haveCallsFinished {
		n.log.Warn("calls are cut off, because they have not finished within the time limit", "limit", CallsTimeout.String())
		n.monitor.Stop()
		n.calls.awaitIdle(ctx, stopNotice)
	}
	n.peers.AnnounceStop(ctx) // before the removal, because only members may announce a stop
	n.denials.Flush(n.audit)
	if err := n.records.HandOver(ctx, true); err != nil { // last, because the steps above write records
		return fmt.Errorf("its audit records could be lost: %w: `sallyport doctor` says more", err)
	}
	return nil
}
