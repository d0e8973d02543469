package cluster

import (
	"context"
	"crypto/x509"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A node that is removed while it is cut off knows nothing of that, and serves calls for as long as a member would. Such a node lingers.
// No revocation can reach it, so every revocation reports it as missing.
//
// Each removed node is assumed to linger, as if its last contact had been at its removal. The leader then records a closer limit from the
// real last contact. The node stops lingering sooner if it sends a stop notice, or if an owner declares it switched off. If any of these
// writes fails, or an unfinished upgrade forbids it, revocations only count the node for longer than necessary.

// lingeringNodes returns the removed nodes that may still serve calls, by id.
func (rp *replica) lingeringNodes() map[string]revocation.Lingering {
	nodes := map[string]revocation.Lingering{}
	allowance := rp.proofs.LongestAllowance()
	for m := range rp.state.Read().Nodes() {
		limit := m.ServingLimit
		if !m.Removed() || limit.HasStopped {
			continue
		}
		if limit.StopTime == 0 {
			limit = rp.servingLimit(m.ID, time.UnixMilli(m.ModifyTime), allowance)
		}
		if stops := time.UnixMilli(limit.StopTime); time.Now().Before(stops) {
			nodes[m.ID] = revocation.Lingering{Stale: time.UnixMilli(limit.StaleTime), Stops: stops}
		}
	}
	return nodes
}

// servingLimit returns the limit of a node that has not reached the leader since lastContact.
func (rp *replica) servingLimit(id string, lastContact time.Time, allowance time.Duration) raftfsm.ServingLimit {
	bound := rp.state.Read().MaxStalenessOf(id, rp.fresh.Bound())
	lastContact = lastContact.Add(time.Millisecond) // UnixMilli rounds down
	return raftfsm.ServingLimit{StaleTime: lastContact.Add(bound).UnixMilli(), StopTime: lastContact.Add(max(bound, allowance)).UnixMilli()}
}

// RemovedUnderAllowance returns the removed nodes that may still serve calls under an allowance, and when each must have stopped.
// Operators need not hear of other lingering nodes, because a revocation outwaits those.
func (rp *replica) RemovedUnderAllowance() map[string]time.Time {
	stops := map[string]time.Time{}
	for id, node := range rp.lingeringNodes() {
		if node.Stops.After(node.Stale) {
			stops[id] = node.Stops
		}
	}
	return stops
}

// recordServingLimit commits the limit of a removed node. It does nothing during an upgrade.
func (mb *membership) recordServingLimit(ctx context.Context, id string, limit raftfsm.ServingLimit) error {
	if !mb.Read().Has(raftfsm.FeatureRemovedNodeAllowance) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	// The command needs no request id, because repeating it is harmless. Like the removal, it is written even to a nearly full disk.
	_, err := mb.writer.commit(ctx, &raftfsm.PutServingLimit{Node: id, Limit: limit}, raftfsm.RequestID{}, mb.authorOf(ctx))
	return err
}

// AwaitStopNotice gives a node that was alive at its removal a few seconds to confirm that it has stopped, so that the operator is not
// warned of it needlessly.
func (mb *membership) AwaitStopNotice(ctx context.Context, id string) {
	ctx, cancel := context.WithTimeout(ctx, stopNoticeTimeout)
	defer cancel()
	for mb.liveness.isAlive(id) {
		if _, lingers := mb.RemovedUnderAllowance()[id]; !lingers || !pause(ctx, stopNoticeRetry) {
			return
		}
	}
}

// stopNotice is a removed node's statement that it accepts no more calls, even after a restart. That a voter has refused the node is no
// substitute, because the refusal may have been lost.
//
// Members refuse the certificate of a removed node, so the notice is signed, and travels over the join protocol. A replay is harmless,
// because neither ids nor keys are used again.
type stopNotice struct {
	Node      string `cbor:"1,keyasint"`
	Signature []byte `cbor:"2,keyasint"`
}

const (
	stopNoticeContext = "stop notice"
	stopNoticeTimeout = 4 * time.Second
	stopNoticeRetry   = 200 * time.Millisecond
)

// SendStopNotice tells the cluster that this node, which has left or was removed, accepts no more calls. It tries all voters for a few
// seconds.
func (dp *departure) SendStopNotice() {
	signature, err := dp.identity.Key.SignMessage(stopNoticeContext, []byte(dp.id))
	if err == nil {
		err = dp.deliverStopNotice(stopNotice{Node: dp.id, Signature: signature})
	}
	if err != nil {
		dp.log.Warn("cannot tell the cluster that this node has stopped: run `sallyport node remove "+dp.id+" --switched-off`", "error", err)
	}
}

func (dp *departure) deliverStopNotice(notice stopNotice) error {
	ctx, cancel := context.WithTimeout(dp.ctx, stopNoticeTimeout)
	defer cancel()
	var isDelivered atomic.Bool
	var sending task.WaitGroup
	for _, voter := range dp.dir.OtherVoters() {
		sending.Go(func() {
			for dp.sendStopNoticeTo(ctx, voter, notice) != nil {
				if !pause(ctx, stopNoticeRetry) {
					return
				}
			}
			isDelivered.Store(true)
			cancel()
		})
	}
	sending.Wait()
	if !isDelivered.Load() {
		return fmt.Errorf("no voter accepted the notice within %s", stopNoticeTimeout)
	}
	return nil
}

func (dp *departure) sendStopNoticeTo(ctx context.Context, voter string, notice stopNotice) error {
	address, err := dp.dir.Resolve(voter)
	if err != nil {
		return err
	}
	client := dp.peerNet.sock.ClientTo(protocolJoin, address, func(chain []*x509.Certificate) error {
		_, err := dp.dir.Verify(chain)
		return err
	}, false)
	defer client.CloseIdleConnections()
	_, err = ask[struct{}](ctx, client, voter, pathStopped, notice)
	return err
}

// handleStopNotice records a notice, or relays it to the leader, which a node that was cut off may not know.
func (dp *departure) handleStopNotice(ctx context.Context, from Peer, notice stopNotice) (done struct{}, err error) {
	m, ok := dp.Read().Node(notice.Node)
	if !ok || !m.Removed() || crypto.VerifyVoucher(m.KeyHash, stopNoticeContext, []byte(m.ID), notice.Signature) != nil {
		return done, fmt.Errorf("%w: the notice is not signed by a removed node", ErrRefused)
	}
	switch {
	case m.ServingLimit.HasStopped:
		return done, nil
	case dp.leadership.Leads():
		return done, dp.membership.recordServingLimit(ctx, m.ID, raftfsm.ServingLimit{HasStopped: true})
	case from.IsVoter(): // the notice has been relayed already
		return done, ErrNotLeader
	}
	leader, err := dp.leadership.otherLeader()
	if err != nil {
		return done, err
	}
	return askLeader[struct{}](ctx, dp.forwarder, leader, pathStopped, notice)
}
