package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/transport"
)

// fail closes Done with the result of a listener or of the cluster, unless that result is a normal close.
func (n *Node) fail(err error) {
	if err != nil && !errors.Is(err, http.ErrServerClosed) {
		n.closeDone(err)
	}
}

// closeDone closes Done and sets Err. Only the first call counts, and none after the node has begun to stop.
func (n *Node) closeDone(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.ended && !n.draining {
		n.err, n.ended = err, true
		close(n.done)
	}
}

// beginDrain marks the node as stopping. It returns false if the node was already stopping.
func (n *Node) beginDrain() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	first := !n.draining
	n.draining = true
	return first
}

// load reports to gossip how busy the node is.
func (n *Node) load() (calls int, draining bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.public != nil { // a Simulated node has no listener
		calls = int(n.public.CallsInFlight())
	}
	return calls, n.draining || n.calls.isClosed()
}

// stopNotice is how long before the deadline of a shutdown the remaining calls are failed, so that their clients still get the error.
const stopNotice = time.Second

// ShutdownTimeout is how long after --shutdown-delay a shutdown should be over. The manual, the systemd unit and the chart allow 60
// seconds.
//
// Calls, forwarded ones included, get CallsTimeout (30 seconds), their responses 2, the outbox drainGrace (5), the gateway's sessions 4,
// the audit hand-over 10 and telemetry 2. That makes 53, so the audit export gets only the rest. A handler, a token request or a restore
// that hangs takes its time from the hand-over and the export, and can exceed the limit. The caller must then exit without waiting for
// Shutdown.
const ShutdownTimeout = 55 * time.Second

// drainGrace is how long token refreshes may outlast the calls. A node that still leads begins refreshes until its last call has ended.
const drainGrace = 5 * time.Second

// exportFlushTimeout bounds the delivery of the last audit records. An edge may have no disk to come back to.
const exportFlushTimeout = 10 * time.Second

// auditHandOverTimeout bounds the wait for a voter to copy those records.
const auditHandOverTimeout = 10 * time.Second

// Shutdown makes /readyz fail and goes on serving for --shutdown-delay. Then it stops accepting calls, lets those in flight
// finish until ctx ends and its token refreshes for drainGrace longer, and closes everything. It fails if calls were cut off.
func (n *Node) Shutdown(ctx context.Context) error {
	if !n.beginDrain() {
		return nil
	}
	end := time.Now().Add(n.cfg.ShutdownDelay + ShutdownTimeout)
	if n.cfg.ShutdownDelay > 0 {
		select {
		case <-time.After(n.cfg.ShutdownDelay):
		case <-n.done: // the node has failed or left its cluster, so it cannot serve during the delay
		case <-ctx.Done():
		}
	}
	n.gateway.HandOverSessions(ctx)
	n.monitor.Drain()
	n.adminAPI.EndStreams()
	var cutOff atomic.Bool
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) > 2*stopNotice {
		defer task.AfterFunc(time.Until(deadline)-stopNotice, func() {
			cutOff.Store(true)
			n.monitor.Stop()
		}).Stop()
	}
	if len(n.cluster.Members()) > 1 { // transfer leadership, so that writes need not wait for an election
		if err := n.cluster.StepDown(); err != nil {
			n.log.Info("leadership could not be transferred; the other voters will elect a leader", "error", err)
		}
	}
	err := n.public.Shutdown(ctx)
	if n.admin != nil {
		err = errors.Join(err, n.admin.Shutdown(ctx))
	}
	n.calls.close() // other nodes forward calls to this one for the sessions that it holds
	n.calls.awaitIdle(ctx, CallsTimeout)
	if err == nil && cutOff.Load() {
		err = errors.New("calls were cut off, because they had not finished within the time limit")
	}
	if n.local != nil && n.local.Shutdown(ctx) != nil {
		err = errors.Join(err, fmt.Errorf("calls over %s were cut off: %w", n.dir.File(LocalSocket), ctx.Err()))
	}
	n.finishRefreshes(ctx)
	err = errors.Join(err, n.stopWork())
	select {
	case <-n.done: // a node that has left has already handed over and announced its stop; a failed or removed one cannot
	default:
		n.handOverAuditLog(end)
		n.cluster.RefuseNewConnections()                 // only now, because a voter dials this node to copy its records
		n.peers.AnnounceStop(context.WithoutCancel(ctx)) // ctx has ended if calls were cut off, and their errors must arrive too
	}
	return errors.Join(err, n.release(end))
}

// handOverAuditLog waits until a voter has the node's last records, but not beyond end.
func (n *Node) handOverAuditLog(end time.Time) {
	ctx, cancel := context.WithTimeout(context.Background(), min(auditHandOverTimeout, time.Until(end)))
	defer cancel()
	if err := n.records.HandOver(ctx, false); err != nil {
		n.log.Warn("the last audit records may exist only on this node's disk: keep it, or start the node again", "error", err)
	}
}

// finishRefreshes waits until the cluster has the tokens that were issued to this node, which may never start again. It follows the calls,
// because the only voter must go on refreshing for them. Any other voter has stepped down, so its refreshes have run alongside the calls.
func (n *Node) finishRefreshes(ctx context.Context) {
	n.creds.PauseRefreshes()
	if n.Err() != nil { // a node that has failed or was removed cannot commit anything
		return
	}
	if n.creds.DrainOutbox(ctx) == nil {
		return
	}
	grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainGrace)
	defer cancel()
	if err := n.creds.DrainOutbox(grace); err != nil {
		n.log.Warn("the outbox keeps tokens that the cluster lacks: start this node again, or their users must reconnect", "error", err)
	}
}

// Kill closes everything immediately, like a crash: other nodes are not notified, and calls in flight are cut off.
func (n *Node) Kill() error {
	if !n.beginDrain() {
		return nil
	}
	return n.abandon()
}

// abandon closes the node without waiting for calls in flight. It also cleans up after a failed start.
func (n *Node) abandon() error {
	now, cancel := context.WithCancel(context.Background())
	cancel()
	for _, s := range []*transport.Server{n.public, n.admin} {
		if s != nil {
			_ = s.Shutdown(now) // the error only counts the calls that were cut off
		}
	}
	return errors.Join(n.stopWork(), n.release(time.Now()))
}

// flushTelemetry exports the remaining traces and metrics. The timeout keeps an unresponsive collector from delaying the shutdown.
func (n *Node) flushTelemetry() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if err := n.telemetry.Shutdown(ctx); err != nil {
		n.log.Warn("the last traces and metrics were not sent", "error", err)
	}
}

// stopWork stops the jobs, and closes the opened parts that serve calls.
func (n *Node) stopWork() error {
	var errs []error
	if n.cancel != nil {
		n.cancel()
	}
	if n.local != nil {
		// A leftover socket would break tools that copy the data directory.
		if err := os.Remove(n.dir.File(LocalSocket)); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
		errs = append(errs, n.local.Close())
	}
	for _, server := range n.plain {
		errs = append(errs, server.Close())
	}
	if n.gateway != nil {
		n.gateway.Close()
	}
	if n.creds != nil {
		n.creds.Close()
	}
	if n.pool != nil {
		n.pool.Close()
	}
	n.work.Wait()
	return errors.Join(errs...)
}

// release closes the remaining parts that were opened, in reverse order. The audit export may deliver the last records until end, for
// at most exportFlushTimeout.
func (n *Node) release(end time.Time) error {
	var errs []error
	if n.providerKeys != nil {
		n.providerKeys.Close()
	}
	if n.telemetry != nil {
		n.flushTelemetry()
	}
	if n.cluster != nil {
		errs = append(errs, n.cluster.Shutdown())
	}
	if n.clusterConn != nil {
		errs = append(errs, n.clusterConn.Close())
	}
	if n.gossipPort != nil {
		errs = append(errs, n.gossipPort.Close())
	}
	if n.outbox != nil {
		errs = append(errs, n.outbox.Close())
	}
	if n.audit != nil {
		errs = append(errs, n.audit.Close())
	}
	if n.exports != nil {
		n.exports.Stop(min(exportFlushTimeout, time.Until(end)))
	}
	if n.dir != nil {
		errs = append(errs, n.dir.Close())
	}
	return errors.Join(errs...)
}
