package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/sallyport-gateway/sallyport/cluster/directory"
	"github.com/sallyport-gateway/sallyport/cluster/freshness"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/cluster/pki"
	"github.com/sallyport-gateway/sallyport/cluster/raftnet"
	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// LeaderTask is background work that runs only on the leader. Its context ends when leadership is lost. It must call health.ReportJob.
type LeaderTask struct {
	Name string
	Run  func(context.Context)
}

// Node is one member of a cluster. It is assembled from parts that each own their state; the embedded parts provide most of its API.
type Node struct {
	*replica
	*leadership
	*peerNet
	*writer
	*forwarder
	*reporter
	*membership
	*departure
	*readIndexer
	*issuer
	*keyRotator
	*joinService
	*revoker
	*gossiper
	*backups
	*backupSaver

	// Proofs saves when the leader last confirmed this node's state, and knows for how long nodes may serve without a leader.
	Proofs *freshness.Store

	runner          *raftRunner
	rollback        *rollback
	history         *historyCheck
	liveness        *liveness
	tree            *followerTree
	logServer       *logServer
	follower        *follower
	renewer         *renewer
	revocationPeers *revocationPeers
	leaderLoop      *leaderLoop
	locator         *locator

	cfg       Config
	lastKnown directory.LastKnown // the region and voter addresses that the node saved before it restarted

	cancel  context.CancelFunc // cancels replica.ctx, which stops the background work
	healing task.Background    // waits for healLivelock, the goroutine that may restart Raft
}

// Open opens a node's data directory and starts Raft, so the node takes part in elections immediately. Start must be called next. If Open
// fails, it closes cfg.Conn.
func Open(cfg Config) (*Node, error) {
	n, err := loadNode(cfg)
	if err != nil {
		return nil, errors.Join(storage.WithDiskRepair(err), cfg.Conn.Close())
	}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.assemble()
	if err = n.peerNet.listen(cfg.lookupIP, n.lastKnown.Voters); err == nil {
		err = checkNotClone(n.peerNet)
	}
	if err == nil {
		err = n.peerNet.checkVoterReleases(n.lastKnown.Level)
	}
	if err == nil {
		err = n.runner.openRaft()
	}
	if err != nil {
		n.cancel()
		return nil, errors.Join(storage.WithDiskRepair(err), n.closeFiles())
	}
	return n, nil
}

// loadNode validates the configuration and reads the node's keys, peers and pending revocations. It leaves nothing open.
func loadNode(cfg Config) (*Node, error) {
	t, err := cfg.applyDefaults()
	if err != nil {
		return nil, err
	}
	data := cfg.DataDir
	if data.Cluster == "" && !cfg.Bootstrap {
		return nil, ErrNoNode
	}
	if err := checkNotOldCopy(data); err != nil {
		return nil, err
	}
	n := &Node{cfg: cfg, replica: &replica{
		id: data.Node, log: cfg.Logger, conditions: cfg.Health, timing: t, bootTime: cfg.BootTime,
		fresh: freshness.New(cfg.MaxStaleness, cfg.BootTime), disk: storage.NewDisk(data.Path), failed: make(chan error, 1),
		dataDir: data, reports: newReportLog(cfg.BootTime),
	}}
	n.state, err = raftfsm.New()
	if err != nil {
		return nil, err
	}
	n.identity, err = pki.OpenIdentity(data, cfg.KEK, cfg.Bootstrap && data.Cluster == "")
	if err != nil {
		return nil, err
	}
	n.dir, err = directory.Open(data, n.log)
	if err != nil {
		return nil, err
	}
	if err := checkStoredVerdicts(data, n.dir); err != nil {
		return nil, err
	}
	if err := n.identity.CheckNotLost(); err != nil && data.Cluster != "" && !n.dir.IsAlone() {
		return nil, err
	}
	n.lastKnown, err = directory.ReadLastKnown(data)
	if err != nil {
		n.log.Warn("the last known addresses of the voters are ignored", "error", err)
	}
	self := cfg.Self
	self.Region = cmp.Or(n.lastKnown.Region, self.Region)
	n.self.Store(&self)
	n.proofs, err = freshness.OpenStore(freshness.StoreConfig{
		Path: data.File(freshness.FileName), Tracker: n.fresh, Applied: n.state.Applied, Logger: n.log,
		Allowance: func() time.Duration { return cfg.LongestAllowance(n.state.Read()) },
	})
	n.Proofs = n.proofs
	if err != nil {
		return nil, err
	}
	n.keys = keyrings.New(n.state, n.id, self.Region, n.identity.Wrap)
	n.pending, err = revocation.Open(data.File("revocations"), n.log)
	return n, err
}

// assemble creates the node's parts. Each part depends only on the parts before it.
func (n *Node) assemble() {
	cfg := n.cfg
	relayed := new(segmentCache)
	expelled := &expulsions{replica: n.replica}
	diagnosis := &diagnosis{replica: n.replica, configuredRegion: cfg.Self.Region}
	n.leadership = &leadership{replica: n.replica, diagnosis: diagnosis, changes: newLeaderChanges(), established: make(chan struct{})}
	n.peerNet = &peerNet{
		replica: n.replica, conn: cfg.Conn, members: &router{replica: n.replica}, joiners: &router{replica: n.replica},
		minVoterLevel: cmp.Or(cfg.minVoterLevel, raftfsm.ReleasedLevel),
	}
	n.locator = &locator{replica: n.replica, peerNet: n.peerNet, find: cfg.FindAddresses}
	n.runner = &raftRunner{
		replica: n.replica, leadership: n.leadership, peerNet: n.peerNet, bootstrap: cfg.Bootstrap, beforeLogWrite: cfg.beforeLogWrite,
		reserve: storage.NewReserve(cfg.DataDir.Path), acks: raftnet.NewAcks(), notify: make(chan bool, 10),
		inbox: make(chan raft.RPC), stuck: newLivelock(), edges: raftnet.NewEdges(n.isVoter, expelled.add),
	}
	n.writer = &writer{
		replica: n.replica, leadership: n.leadership, runner: n.runner, onCommit: cfg.Committed, onReject: cfg.AuthorRevoked,
		writes: semaphore.NewWeighted(allWrites), restores: semaphore.NewWeighted(1),
	}
	n.history = &historyCheck{replica: n.replica, peerNet: n.peerNet, writer: n.writer, runner: n.runner, challenged: make(chan struct{}, 1)}
	n.forwarder = &forwarder{replica: n.replica, leadership: n.leadership, peerNet: n.peerNet}
	n.forwarder.measuring.Interval = measureInterval
	n.liveness = &liveness{replica: n.replica, leadership: n.leadership}
	n.reporter = &reporter{
		replica: n.replica, runner: n.runner, diagnosis: diagnosis, load: cfg.Load, allowance: cfg.ReadyAllowance, process: rand.Text(),
		started: n.bootTime(),
	}
	n.rollback = &rollback{replica: n.replica, writer: n.writer, onDone: cfg.RolledBack, requested: make(chan storage.Rollback, 1)}
	n.tree = &followerTree{replica: n.replica, raftEdges: cfg.RaftEdges, fanOut: cfg.fanOut, expelled: expelled}
	n.logServer = &logServer{replica: n.replica, leadership: n.leadership, runner: n.runner, relayed: relayed}
	n.follower = &follower{
		replica: n.replica, leadership: n.leadership, peerNet: n.peerNet, runner: n.runner, tree: n.tree, relayed: relayed,
		activated: make(chan struct{}, 1),
	}
	n.membership = &membership{
		replica: n.replica, leadership: n.leadership, runner: n.runner, writer: n.writer, liveness: n.liveness, tree: n.tree,
		peerNet: n.peerNet, drainOutbox: cfg.DrainOutbox,
		deadVoterAfter: cfg.ReplaceDead, deadEdgeAfter: cfg.RemoveDeadEdge, kick: make(chan struct{}, 1),
	}
	n.departure = &departure{
		copies:  &copyWatch{replica: n.replica, liveness: n.liveness},
		replica: n.replica, leadership: n.leadership, peerNet: n.peerNet, writer: n.writer, forwarder: n.forwarder,
		reporter: n.reporter, follower: n.follower, membership: n.membership, seeds: cfg.Seeds,
	}
	n.readIndexer = &readIndexer{
		bounds:  &boundRecorder{replica: n.replica, writer: n.writer, written: map[string]time.Duration{}},
		replica: n.replica, leadership: n.leadership, runner: n.runner, forwarder: n.forwarder, reporter: n.reporter, tree: n.tree,
		follower: n.follower, departure: n.departure, rollback: n.rollback, liveness: n.liveness, heartbeatsWanted: make(chan struct{}, 1),
		history: n.history,
	}
	n.issuer = &issuer{
		replica: n.replica, leadership: n.leadership, writer: n.writer, liveness: n.liveness, pods: cfg.Pods,
		prober: &addressProber{replica: n.replica, peerNet: n.peerNet, probes: map[string]addressProbe{}},
	}
	n.renewer = &renewer{
		replica: n.replica, leadership: n.leadership, forwarder: n.forwarder, issuer: n.issuer, names: cfg.Names, hosts: cfg.Hosts,
	}
	n.keyRotator = &keyRotator{replica: n.replica, writer: n.writer, liveness: n.liveness}
	n.joinService = &joinService{
		replica: n.replica, leadership: n.leadership, peerNet: n.peerNet, writer: n.writer, forwarder: n.forwarder,
		liveness: n.liveness, membership: n.membership, readIndexer: n.readIndexer, issuer: n.issuer, pods: cfg.Pods,
		podVoters: cmp.Or(cfg.PodVoters, defaultPodVoters), podSharedName: cfg.PodSharedName, hosts: cfg.Hosts,
		turn: make(chan struct{}, 1), repeats: rpc.NewLimiter(certificateRate()),
	}
	n.revocationPeers = &revocationPeers{
		replica: n.replica, leadership: n.leadership, peerNet: n.peerNet, writer: n.writer, forwarder: n.forwarder,
	}
	n.revoker = &revoker{replica: n.replica, peerNet: n.peerNet, readIndexer: n.readIndexer}
	n.gossiper = &gossiper{
		replica: n.replica, keyRotator: n.keyRotator, revoker: n.revoker, listen: cfg.GossipListen, load: cfg.Load,
		listener: cfg.GossipListener, onMessage: cfg.OnBroadcast, preset: cfg.Preset,
	}
	n.backups = &backups{replica: n.replica, leadership: n.leadership, writer: n.writer, kek: cfg.KEK}
	n.backupSaver = &backupSaver{
		replica: n.replica, leadership: n.leadership, writer: n.writer, forwarder: n.forwarder, readIndexer: n.readIndexer, kek: cfg.KEK,
		wrappedKEK: cfg.WrappedKEK,
	}
	n.leaderLoop = &leaderLoop{
		replica: n.replica, leadership: n.leadership, peerNet: n.peerNet, runner: n.runner, writer: n.writer, rollback: n.rollback,
		history: n.history,
	}

	n.runner.onDialError = n.departure.stopIfRefused
	n.readIndexer.rounds.ask = n.readIndexer.confirmIndex
	n.readIndexer.catchUps.ask = n.readIndexer.readIndexBriefly
	n.keyRotator.keyKeeper = n.keyRotator.newKeeper()
	n.revoker.sender = revocation.NewSender(n.id, n.pending, n.revocationPeers, n.state, n.liveness.hasApplied, n.log)
	n.revoker.sender.Allowance = n.proofs.LongestAllowance
}

// Start starts the node's background work. duties are additional tasks that run whenever this node is the leader. Call Start once.
func (n *Node) Start(duties ...LeaderTask) {
	n.leaderLoop.duties = append([]LeaderTask{
		{Name: "membership", Run: n.membership.reconcileLoop},
		{Name: "dead edges", Run: n.membership.removeDeadEdges},
		{Name: "rollback marks", Run: n.rollback.run},
		{Name: "history", Run: n.history.answerChallenges},
		{Name: "CA for pods", Run: n.issuer.publishCA},
		{Name: "node records", Run: n.issuer.syncRecords},
		{Name: "gossip keys", Run: n.keyRotator.rotateGossipKeys},
		{Name: "keyrings", Run: n.keyRotator.keyKeeper.Run},
	}, duties...)
	n.routePeers()
	n.conditions.Watch(n.reporter.explainReadiness)
	n.conditions.Watch(n.reporter.diagnosis.currentConditions)
	n.conditions.Watch(n.runner.diskSpeed)
	n.conditions.Watch(n.runner.trimmer.currentConditions)
	n.conditions.Watch(n.tree.expelled.currentConditions)
	n.startVital(&n.work, n.leaderLoop.watchLeadership)
	n.work.Keep(n.ctx, n.leadership.changes.run)
	n.startVital(&n.work, n.peerNet.servePeers)
	n.startJob("update the list of peers", n.departure.syncDirectory)
	n.work.Keep(n.ctx, func(ctx context.Context) { n.fresh.Poll(ctx, n.readIndexer.prove, n.log) })
	n.work.Keep(n.ctx, n.proofs.Run)
	n.startLoop((&absenceWatch{n.replica, n.leadership, n.peerNet}).run)
	n.startLoop(n.runner.watchDisk)
	n.startLoop(n.runner.trimmer.run)
	n.startJob("renew node certificates", n.renewer.runRenewal)
	n.work.Keep(n.ctx, n.revoker.sender.Run)
	n.startLoop(n.runner.markBegun)
	n.startLoop(n.watchHeldLevel)
	n.startLoop(n.peerNet.watchVoterReleases)
	n.startVital(&n.healing, n.runner.healLivelock)
	n.startLoop(n.departure.watchRemoval)
	n.startLoop(n.departure.pingVoters)
	n.startJob("save the last applied entry", n.runner.applied.run)
	n.startJob("settle interrupted restores", n.history.settleRestores)
	n.startLoop(n.departure.searchSeeds)
	n.startLoop(n.follower.runFetcher)
	n.startLoop(n.readIndexer.triggerHeartbeats)
	n.startJob("publish the backup key", n.backupSaver.keepKeyPublished)
	n.startJob("save the last known addresses", n.locator.keepLastKnown)
	if n.cfg.FindAddresses != nil {
		n.startLoop(n.locator.watchOwnAddresses)
	}
	if n.cfg.GossipListen != "" {
		n.startJob("gossip", n.gossiper.runGossip)
	}
}

// routePeers registers the handlers of requests from other nodes.
func (n *Node) routePeers() {
	const small, large = 1 << 10, 64 << 10
	members := n.peerNet.members
	joiners := n.peerNet.joiners
	unlimited := rpc.Unlimited()
	serve(joiners, rpc.ForAnyone(pathRole, maxJoinMessage), n.joinService.handleRole)
	serve(joiners, rpc.ForAnyone(pathJoin, maxJoinMessage), n.joinService.handleJoin)
	serve(joiners, rpc.ForAnyone(pathStopped, small), n.departure.handleStopNotice)
	serve(members, rpc.ForVoters(pathStopped, small), n.departure.handleStopNotice)
	serve(members, rpc.ForVoters(pathJoin, 2*maxJoinMessage), n.joinService.handleJoin)
	serve(members, rpc.ForVoters(pathBackupKey, large), n.backupSaver.handleKey)
	serve(members, rpc.ForVoters(pathBackupDone, small), n.backupSaver.handleDone)
	serve(members, rpc.ForVoters(pathDrain, small), n.membership.handleDrain)
	serve(members, rpc.ForVoters(pathProbe, small), n.peerNet.handleProbe)
	serve(members, rpc.ForVoters(pathHeard, small), n.revocationPeers.handleLastHeard)
	serve(members, rpc.ForMembers(pathLacks, small, rpc.PerSecond(20, 50)), n.runner.handleLacks)
	serve(members, rpc.ForMembers(pathPoint, small, rpc.PerSecond(20, 50)), n.history.handlePoint)

	// Freshness checks and revocations are never held back, nor is the ping that precedes a forwarded revocation.
	serve(members, rpc.ForMembers(pathIndex, large, unlimited), n.readIndexer.handleIndex)
	serve(members, rpc.ForMembers(pathPresent, small, unlimited), func(context.Context, Peer, struct{}) (struct{}, error) {
		return struct{}{}, nil
	})
	serve(members, rpc.ForMembers(pathPush, 2*revocation.MaxEventBytes, unlimited), n.revoker.handlePush)
	serve(members, rpc.ForMembers(pathSubmit, 2*revocation.MaxEventBytes, unlimited), n.revocationPeers.handleSubmit)

	serve(members, rpc.ForMembers(pathCertificate, large, certificateRate()), n.issuer.handleCertificate)
	serve(members, rpc.ForMembers(pathLeave, small, rpc.PerSecond(1, 20)), n.membership.handleLeave)
	serve(members, rpc.ForMembers(pathPeers, small, rpc.PerSecond(10, 50)),
		func(context.Context, Peer, struct{}) (map[string]directory.Entry, error) {
			return n.dir.VoterEntries(), nil
		})
	serve(members, rpc.ForMembers(pathLevel, small, rpc.PerSecond(1, 20)), func(context.Context, Peer, struct{}) (uint16, error) {
		return n.self.Load().Level, nil
	})
	serve(members, rpc.ForMembers(pathTail, small, rpc.PerSecond(100, 200)), n.logServer.handleTail) // a follower sends up to 40 a second
	n.Handle(rpc.ForMembers("GET "+pathSnapshot, 0, rpc.PerSecond(0.1, 10)), http.HandlerFunc(n.logServer.serveSnapshot))
}

// Keys returns the keyrings that this node has been given.
func (n *Node) Keys() *keyrings.Held { return n.keys }

// Identity returns the node's private keys and certificates.
func (n *Node) Identity() *pki.NodeIdentity { return n.identity }

// Shutdown stops the node and closes its files. The node keeps its data and remains a member.
func (n *Node) Shutdown() error {
	n.cancel()
	n.healing.Wait() // healLivelock may be about to replace the Raft instance
	n.writer.awaitRestore()
	err := n.currentRaft().stop()
	return errors.Join(err, n.closeFiles())
}

func (n *Node) closeFiles() error {
	var errs []error
	if n.peerNet.sock != nil {
		errs = append(errs, n.peerNet.sock.Close())
	} else {
		errs = append(errs, n.cfg.Conn.Close())
	}
	n.work.Wait()
	if n.runner.store != nil {
		errs = append(errs, n.runner.store.Close())
	}
	return errors.Join(errs...)
}
