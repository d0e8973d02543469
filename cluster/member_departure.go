package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/directory"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/cluster/seeds"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// departure handles the end of a membership: it leaves the cluster on request, stops a node that was removed, and disconnects removed
// peers. It also searches for the cluster when this node has lost the leader.
type departure struct {
	*replica
	copies     *copyWatch
	leadership *leadership
	peerNet    *peerNet
	writer     *writer
	forwarder  *forwarder
	reporter   *reporter
	follower   *follower
	membership *membership
	seeds      []string

	leaving  atomic.Bool // this node asked for its own removal, which is therefore not a failure
	stopping atomic.Bool // stopAsRemoved has begun
}

// CheckMayLeave returns ErrQuorum if this node knows that the cluster cannot do without it. Only the leader knows that.
func (dp *departure) CheckMayLeave() error {
	if !dp.leadership.Leads() {
		return nil
	}
	return dp.membership.checkRemovable(dp.id)
}

// Leave ends this node's membership, after transferring leadership if necessary. The caller must have stopped accepting calls and drained
// its outbox. Afterwards it must call SendStopNotice and shut the node down.
func (dp *departure) Leave(ctx context.Context) error {
	const every = 200 * time.Millisecond
	if err := dp.CheckMayLeave(); err != nil {
		return err
	}
	dp.leaving.Store(true)
	for {
		err := dp.leaveOnce(ctx)
		if err == nil {
			dp.preventRestart()
			return nil
		}
		if errors.Is(err, ErrQuorum) {
			dp.leaving.Store(false)
			return err
		}
		if !pause(ctx, every) {
			dp.leaving.Store(false)
			return fmt.Errorf("leave the cluster: %w: %w", err, context.Cause(ctx))
		}
	}
}

func (dp *departure) leaveOnce(ctx context.Context) error {
	if m, ok := dp.Read().Node(dp.id); ok && m.Removed() {
		return nil
	}
	if err := dp.writer.StepDown(); err != nil {
		return err
	}
	leader, err := dp.leadership.otherLeader()
	if err != nil {
		if dp.pollVoters(ctx) {
			return nil
		}
		return err
	}
	_, err = askLeader[uint64](ctx, dp.forwarder, leader, pathLeave, leaveRequest{Author: dp.authorOf(ctx)})
	if errors.Is(err, raftfsm.ErrRemoved) || dp.isRemovalRefusal(err) {
		return nil
	}
	return err
}

// isRemovalRefusal reports whether a peer, which the handshake has authenticated, refused this node as removed.
func (dp *departure) isRemovalRefusal(err error) bool {
	var refused *transport.PeerRefusedError
	return errors.As(err, &refused) && directory.IsRemovedMessage(refused.Reason, dp.id)
}

// pollVoters contacts every voter while no leader is known, and stops this node if a voter says that it was removed. Polling also repairs
// outdated addresses: the request carries this node's current address, and voters that are not the leader are asked for the addresses that
// they know.
func (dp *departure) pollVoters(ctx context.Context) (removed bool) {
	ctx, cancel := context.WithTimeout(ctx, dp.timing.rpc)
	defer cancel()
	voters := dp.dir.OtherVoters()
	refused := make([]bool, len(voters))
	var led atomic.Bool
	var refusal atomic.Pointer[transport.PeerRefusedError]
	var asking task.WaitGroup
	for i, v := range voters {
		asking.Go(func() {
			got, err := ask[indexResponse](ctx, dp.peerNet.peer, v, pathIndex, dp.reporter.report())
			if err == nil {
				led.Store(true)
				err = dp.follower.onLeaderIndex(ctx, v, got)
			}
			dp.copies.noteResponse(err)
			refused[i] = dp.isRemovalRefusal(err)
			if reason, ok := errors.AsType[*transport.PeerRefusedError](err); ok {
				refusal.Store(reason)
			}
			if answered := new(rpc.Error); errors.As(err, &answered) {
				if peers, err := ask[map[string]directory.Entry](ctx, dp.peerNet.peer, v, pathPeers, struct{}{}); err == nil {
					dp.dir.Learn(peers)
				}
			}
		})
	}
	asking.Wait()
	if !led.Load() {
		dp.leadership.setFollowedLeader("")
	}
	dp.leadership.diagnosis.notePoll(led.Load() && dp.leadership.Leader() == "", refusal.Load())
	if removed = slices.Contains(refused, true); removed {
		dp.stopAsRemoved()
	}
	return removed
}

// stopAsRemoved makes this node refuse calls at once. It reports the failure last, because the process then exits.
func (dp *departure) stopAsRemoved() {
	if dp.leaving.Load() || dp.stopping.Swap(true) {
		return
	}
	defer dp.fail(&directory.RemovedError{Node: dp.id})
	dp.proofs.Invalidate()
	dp.preventRestart()
	dp.SendStopNotice()
}

// preventRestart saves that this node is no longer a member. If it started again while cut off, it would resume its allowance.
func (dp *departure) preventRestart() {
	dp.dir.SetSelfRemoved(true)
	if err := dp.dir.Save(); err != nil {
		dp.log.Error("cannot save that this node is no longer a member: delete its data directory", "error", err)
	}
}

// watchRemoval polls the voters periodically while this node has no leader, because the reason may be that this node was removed.
func (dp *departure) watchRemoval() {
	const every = 2 * time.Second
	for range retry.Ticks(dp.ctx, every) {
		// An edge outside the Raft group gets no heartbeats. It notices that the leader is gone only when its periodic request to it fails.
		lost := dp.leadership.Leader() == "" || (dp.leadership.following.Load() && dp.fresh.LastError() != nil)
		if !lost {
			dp.leadership.diagnosis.notePoll(false, nil)
		} else if dp.pollVoters(dp.ctx) {
			return
		}
	}
}

// searchSeeds looks for members at the addresses given with --join whenever this node has lost the leader, since all members may have
// restarted with new addresses.
func (dp *departure) searchSeeds() {
	const every = 2 * time.Second
	for ok := len(dp.seeds) > 0; ok; ok = pause(dp.ctx, every) {
		if dp.leadership.Leader() != "" && dp.fresh.Check() == nil {
			continue
		}
		addresses, err := seeds.Resolve(dp.ctx, net.DefaultResolver, dp.seeds)
		if err != nil {
			dp.log.Debug("cannot resolve every address in --join", "error", err)
		}
		for i, seen := range probeAll(dp.ctx, dp.peerNet.sock, addresses) {
			if seen.err != nil {
				continue
			}
			if id, err := dp.dir.Verify(seen.chain); err == nil {
				// Add the node that was found, because every voter that this node knows may have been replaced. Index 1 is the lowest version, so the
				// node's replicated record supersedes this entry later.
				key := crypto.KeyHash(seen.chain[0])
				dp.dir.Learn(map[string]directory.Entry{id.Node: {
					ClusterAddr: addresses[i], Role: raftfsm.NodeRole(id.Role), KeyHash: key[:],
					Index: 1,
				}})
				dp.dir.FoundAt(id.Node, addresses[i])
			}
		}
	}
}

// syncDirectory copies every change of the replicated node records into the local list of peers, until the node stops.
func (dp *departure) syncDirectory(ctx context.Context) {
	for ctx.Err() == nil {
		view := dp.state.Read()
		nodes, cluster := view.WatchNodes(), view.WatchCluster()
		err := dp.dir.Update(view, dp.dropPeer)
		health.ReportJob(ctx, err)
		if err != nil {
			pause(ctx, time.Second)
			continue
		}
		raftfsm.WaitAny(ctx, nodes, cluster)
	}
}

// dropPeer closes a removed node's connections, or stops this node if it was the one removed.
func (dp *departure) dropPeer(id string) {
	if id == dp.id {
		dp.stopAsRemoved()
		return
	}
	dp.log.Warn("a node was removed: its connections are closed", "node", id)
	dp.conditions.Check(health.Node, id+"/history").Remove()
	dp.peerNet.sock.Disconnect(id)
}
