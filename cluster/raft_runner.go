package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/cluster/raftnet"
	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// raftRunner owns the Raft log and snapshots, and starts and restarts the Raft instance.
type raftRunner struct {
	*replica
	leadership     *leadership
	peerNet        *peerNet
	bootstrap      bool
	beforeLogWrite func([]*raft.Log)
	onDialError    func(peer string, err error)

	store      *storage.Log
	snapshots  *storage.Snapshots
	reserve    *storage.Reserve
	startIndex uint64 // the last index on disk when the node started
	acks       *raftnet.Acks
	edges      *raftnet.Edges
	transfers  *raftnet.Transfers
	notify     chan bool     // Raft sends true when this node is elected, and false when it steps down
	inbox      chan raft.RPC // on an edge, Raft reads its RPCs here: those from the network, and fetched entries (see feed)
	stuck      *livelock
	trimmer    *logTrimmer
	snapWriter *snapshotWriter
	applied    *appliedTracker
}

// openRaft opens the log and the snapshots and starts the first Raft instance.
func (rr *raftRunner) openRaft() (err error) {
	if err := resetLostLog(rr.dataDir, rr.log); err != nil {
		return err
	}
	rr.store, rr.snapshots, err = rr.dataDir.OpenRaft(storage.NewRetrier(rr.ctx, rr.log, rr.reserve), rr.log)
	if err != nil {
		return err
	}
	if err := rr.store.Shrink(rr.disk, rr.log); err != nil {
		return err
	}
	rr.snapshots.CheckRoom = func(size uint64) error { return rr.disk.CheckRoomToUse(size) }
	rr.transfers = raftnet.NewTransfers(func() uint64 { return rr.snapshots.Newest().Index })
	rr.trimmer = &logTrimmer{replica: rr.replica, runner: rr, policy: newTrimPolicy(), wake: make(chan struct{}, 1)}
	rr.snapWriter = &snapshotWriter{replica: rr.replica}
	rr.applied = &appliedTracker{replica: rr.replica, store: rr.store, snapshots: rr.snapshots}
	rr.store.BeforeWrite = rr.beforeLogWrite
	rr.startIndex, err = rr.lastOnDisk()
	if err != nil {
		return err
	}
	return rr.startRaft()
}

// lastOnDisk returns the highest index in the log or a snapshot.
func (rr *raftRunner) lastOnDisk() (uint64, error) {
	last, err := rr.store.LastIndex()
	if err != nil {
		return 0, fmt.Errorf("read the Raft log: %w", err)
	}
	taken, err := rr.snapshots.List()
	if err != nil {
		return 0, fmt.Errorf("list the snapshots: %w", err)
	}
	for _, s := range taken {
		last = max(last, s.Index)
	}
	return last, nil
}

// startRaft starts a Raft instance on the opened files.
func (rr *raftRunner) startRaft() error {
	dir := filepath.Dir(storage.LogPath(rr.dataDir.Path))
	logger, snaps := storage.NewRaftLogger(rr.log), rr.snapshots
	const cached = 512
	logs, err := raft.NewLogCache(cached, rr.store)
	if err != nil {
		return fmt.Errorf("cache the Raft log: %w", err)
	}
	guard := &logGuard{replica: rr.replica, peerNet: rr.peerNet, runner: rr}
	quiet := rr.newQuiet()
	hooks := raftnet.StreamHooks{Accepted: guard.callers.add, Dialed: quiet.NoteDial, DialFailed: rr.onDialError}
	network := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:  raftnet.NewStreamLayer(rr.ctx, rr.peerNet.sock.Streams(protocolRaft), rr.id, rr.log, hooks),
		MaxPool: 3, Timeout: rr.timing.rpc, Logger: logger, MsgpackUseNewTimeFormat: true,
	})
	started := false
	defer func() {
		if !started {
			_ = network.Close()
		}
	}()
	checked := make(chan raft.RPC)
	trans := &raftnet.Transport{
		NetworkTransport: network, Acks: rr.acks, Edges: rr.edges, Timeout: rr.timing.rpc, DiskHangs: rr.diskHangs,
		MayCampaign: rr.mayCampaign, RPCs: checked, Transfers: rr.transfers,
	}
	quiet.Transport = trans
	conf := rr.raftConfig(logger)
	exists, err := raft.HasExistingState(logs, rr.store, snaps)
	if err != nil {
		return fmt.Errorf("read the Raft log in %s: %w", dir, err)
	}
	if exists && rr.bootstrap && rr.dataDir.Cluster == "" {
		if exists, err = rr.resumeBootstrap(logs, snaps); err != nil {
			return err
		}
	}
	if !exists {
		if err := rr.initLog(conf, logs, snaps, trans); err != nil {
			return err
		}
	}
	if err := checkCommands(rr.store, snaps); err != nil {
		return err
	}
	if err := rr.applyRecovery(conf, logs, snaps, trans); err != nil {
		return err
	}
	if rr.store.OnFailure == nil { // set only once: goroutines of an earlier instance may still read the field
		rr.store.OnFailure = rr.fail
	}
	if err := rr.applied.load(); err != nil {
		return err
	}
	f := rr.newFSM()
	if rr.currentRaft() == nil && rr.dataDir.Rollback() == nil && rr.mayCampaign() {
		rr.resumeProof(f)
	}
	r, err := newRaft(conf, f, logs, rr.store, snaps, quiet)
	if err != nil {
		return fmt.Errorf("start Raft in %s: %w", dir, err)
	}
	started = true
	rr.leadership.changes.observe(r)
	instance := newRaftInstance(r, trans)
	rr.raft.Store(instance)
	go guard.filter(instance, rr.incomingRPCs(network.Consumer()), checked)
	go raftnet.NewHeartbeats(r.CurrentTerm, checked, instance.stopped).Serve(network)
	return nil
}

// incomingRPCs returns the requests for a new Raft instance: those from the network, and those that this node makes up.
func (rr *raftRunner) incomingRPCs(network <-chan raft.RPC) <-chan raft.RPC {
	if rr.dir.IsAlone() {
		return raftnet.ElectAtOnce(rr.ctx, rr.id, network)
	}
	if e, _ := rr.dir.Lookup(rr.id); e.Role == raftfsm.RoleEdge {
		return rr.mergeRPCs(rr.ctx, network)
	}
	return network
}

// diskHangs reports whether a write to the log is stuck. A sole voter keeps leading, since no other node could take over.
func (rr *raftRunner) diskHangs() bool {
	if !rr.store.Hangs(applyTimeout) {
		return false
	}
	voters, err := votersOf(rr.currentRaft())
	return err == nil && len(voters) > 1
}

// newFSM returns the state machine for a new Raft instance.
func (rr *raftRunner) newFSM() *fsm {
	f := &fsm{state: rr.state, awaited: &rr.awaited, fatal: rr.fail, stop: rr.ctx.Done(), lostReplay: rr.fresh.Discard}
	stuck := rr.stuck
	f.restored = func(index uint64) {
		rr.trimmer.discount(rr.trimmer.counted())
		stuck.restored(index)
		if err := rr.applied.load(); err != nil {
			rr.fail(err)
		}
	}
	f.beforeApply = func(batch []*raft.Log) {
		rr.trimmer.count(batch)
		revokes := hasRevocation(batch)
		rr.proofs.BeforeApply(batch[len(batch)-1].Index, func() bool { return revokes })
		if revokes {
			rr.applied.saveRevocation(batch)
		}
	}
	f.afterApply = rr.applied.advance
	f.writeSnapshot = func(sink io.Writer, encode func(io.Writer) error) error {
		return rr.snapWriter.write(sink, encode, rr.snapshots.Newest().Size)
	}
	return f
}

// resumeProof arranges for freshness.Store.Resume to run at startup, so that the node can serve without a leader if onStale allows it.
// Resume runs once the state holds the newest snapshot, which raft.NewRaft restores before it starts any goroutine.
func (rr *raftRunner) resumeProof(f *fsm) {
	resume := func() { rr.proofs.Resume(func(index uint64) error { return f.replay(rr.store, index) }) }
	if rr.newestSnapshot() == nil {
		resume()
		return
	}
	restored := f.restored
	f.restored = func(index uint64) {
		f.restored = restored
		restored(index)
		resume()
	}
}

// initLog initializes an empty log. A new cluster gets a single-voter configuration; a node that has just joined gets no entries.
func (rr *raftRunner) initLog(conf *raft.Config, logs raft.LogStore, snaps raft.SnapshotStore, trans raft.Transport) error {
	if rr.dataDir.Cluster != "" {
		return rr.store.SetUint64([]byte(storage.TermKey), 0) // create the term now, so that Raft need not write it while it starts
	}
	members := raft.Configuration{Servers: []raft.Server{{ID: conf.LocalID, Address: raft.ServerAddress(rr.id)}}}
	if err := raft.BootstrapCluster(conf, logs, rr.store, snaps, trans, members); err != nil {
		return fmt.Errorf("bootstrap the Raft group: %w", err)
	}
	return nil
}

// resumeBootstrap handles a bootstrap that was interrupted between its two writes, the term and the first entry, by resetting the term. It
// returns true if the log has entries or snapshots, which means that the bootstrap completed.
func (rr *raftRunner) resumeBootstrap(logs raft.LogStore, snaps raft.SnapshotStore) (exists bool, err error) {
	last, err := logs.LastIndex()
	if err != nil {
		return false, fmt.Errorf("read the Raft log: %w", err)
	}
	taken, err := snaps.List()
	if err != nil {
		return false, fmt.Errorf("list the snapshots: %w", err)
	}
	if last > 0 || len(taken) > 0 {
		return true, nil
	}
	if err := rr.store.SetUint64([]byte(storage.TermKey), 0); err != nil {
		return false, fmt.Errorf("repeat the bootstrap: %w", err)
	}
	return false, nil
}

// newRaft calls raft.NewRaft, turns its panics on a corrupt log into errors, and adds repair advice.
func newRaft(
	c *raft.Config, f *fsm, l raft.LogStore, s raft.StableStore, sn raft.SnapshotStore, t raft.Transport,
) (r *raft.Raft, err error) {
	defer func() {
		if p := recover(); p != nil {
			r, err = nil, fmt.Errorf("the Raft log is corrupt (%v): %s", p, storage.RepairAdvice)
			if found, ok := p.(error); ok && !errors.Is(found, raft.ErrLogNotFound) {
				err = found
			}
		}
	}()
	r, err = raft.NewRaft(c, f, l, s, sn, t)
	if err != nil && f.versionErr != nil { // Raft's own error only says that no snapshot could be loaded
		return nil, f.versionErr
	}
	if err != nil && !strings.Contains(err.Error(), storage.RepairAdvice) { // compare text, because Raft does not wrap the store's errors
		return nil, fmt.Errorf("%w: %s", err, storage.RepairAdvice)
	}
	return r, err
}

func (rr *raftRunner) raftConfig(logger hclog.Logger) *raft.Config {
	conf := rr.timing.raft()
	conf.LocalID = raft.ServerID(rr.id)
	conf.NotifyCh = rr.notify
	// With a buffered apply channel, Raft would never respond to the writes that are still in the buffer at shutdown.
	conf.BatchApplyCh = false
	conf.NoLegacyTelemetry = true
	conf.Logger = logger
	return conf
}

// watchDisk periodically tests whether files can be written, and recreates the reserve. It stops the node if its disk is broken. Such a
// node could not write audit records.
func (rr *raftRunner) watchDisk() {
	for rr.ctx.Err() == nil {
		if err := rr.store.CheckWritable(); err != nil {
			rr.fail(err)
			return
		}
		rr.disk.Probe(rr.dataDir.Path)
		rr.reserve.Refill(rr.disk, rr.log)
		interval := 5 * time.Second
		if rr.disk.Low() {
			interval = time.Second // resume calls soon after space is freed
		}
		pause(rr.ctx, retry.UntilBeat(interval))
	}
}

// markBegun waits for the first log entry to be applied, and records that in the data directory. An empty log at a later start is then
// recognized as data loss.
func (rr *raftRunner) markBegun() {
	if rr.state.WaitApplied(rr.ctx, 1) != nil {
		return
	}
	if err := rr.dataDir.RecordFirstEntry(); err != nil {
		rr.fail(err)
	}
}

// termAt returns the term of an entry that is in the log or is the last entry of the newest snapshot.
func (rr *raftRunner) termAt(index uint64) (uint64, error) {
	if index == 0 {
		return 0, nil
	}
	var l raft.Log
	err := rr.store.GetLog(index, &l)
	if errors.Is(err, raft.ErrLogNotFound) {
		if meta := rr.newestSnapshot(); meta != nil && meta.Index == index {
			return meta.Term, nil
		}
	}
	return l.Term, err
}

func (rr *raftRunner) newestSnapshot() *raft.SnapshotMeta {
	if taken, _ := rr.snapshots.List(); len(taken) > 0 {
		return taken[0]
	}
	return nil
}

// mergeRPCs copies Raft's incoming RPCs from the network into rr.inbox and returns that channel. Raft reads only one channel, and an edge
// must also give it the entries that it fetches itself.
func (rr *raftRunner) mergeRPCs(ctx context.Context, network <-chan raft.RPC) <-chan raft.RPC {
	go func() {
		for {
			select {
			case call := <-network:
				select {
				case rr.inbox <- call:
				case <-ctx.Done():
				}
			case <-ctx.Done():
				return
			}
		}
	}()
	return rr.inbox
}

// feed passes a request to the local Raft instance as if it came from a leader, and returns Raft's response.
func (rr *raftRunner) feed(ctx context.Context, content io.Reader, command any) (any, error) {
	answered := make(chan raft.RPCResponse, 1)
	for rpcs := rr.inbox; ; rpcs = nil {
		select {
		case rpcs <- raft.RPC{Command: command, Reader: content, RespChan: answered}:
		case a := <-answered:
			return a.Response, a.Error
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}
