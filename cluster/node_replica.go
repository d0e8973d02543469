package cluster

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/directory"
	"github.com/sallyport-gateway/sallyport/cluster/freshness"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/cluster/pki"
	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// replica is the local copy of the replicated state, with the node's identity, keys, peers and lifetime. Every part of a Node embeds it.
type replica struct {
	id         string
	self       atomic.Pointer[Self] // replaced when the address of the machine changes
	log        *slog.Logger
	conditions *health.Registry
	timing     timing
	bootTime   func() time.Duration

	state   *raftfsm.State
	awaited awaitedCommits
	pending *revocation.Pending
	fresh   *freshness.Tracker
	proofs  *freshness.Store
	disk    *storage.Disk
	raft    atomic.Pointer[raftInstance] // replaced when Raft is restarted

	dataDir  *DataDir
	identity *pki.NodeIdentity
	dir      *directory.Directory
	keys     *keyrings.Held
	reports  *reportLog

	ctx    context.Context // ends when the node shuts down
	work   task.Background // the background goroutines that Shutdown waits for
	failed chan error
}

// ID returns the node's id.
func (rp *replica) ID() string { return rp.id }

// Region returns the node's region. A member's recorded region overrides the configured one.
func (rp *replica) Region() string {
	if m, ok := rp.state.Read().Node(rp.id); ok {
		return m.Region
	}
	return rp.self.Load().Region
}

// State returns this node's copy of the replicated state.
func (rp *replica) State() *raftfsm.State { return rp.state }

// Read returns a consistent view of the local state. The view also honours revocations that other nodes have sent directly and that have
// not arrived through Raft yet.
func (rp *replica) Read() raftfsm.View {
	ending := rp.pending.PendingSubjects()
	return rp.state.Read().With(ending)
}

// Freshness returns the tracker that knows how far the local state can lag behind the leader's.
func (rp *replica) Freshness() *freshness.Tracker { return rp.fresh }

// Disk returns the monitor of free space in the data directory.
func (rp *replica) Disk() *storage.Disk { return rp.disk }

// Pending returns the revocations that this node already enforces although they have not arrived through Raft yet.
func (rp *replica) Pending() *revocation.Pending { return rp.pending }

// Failed returns a channel that receives an error when the node cannot continue and must be shut down.
func (rp *replica) Failed() <-chan error { return rp.failed }

// fail makes the node refuse all calls, and sends err on the channel that Failed returns.
func (rp *replica) fail(err error) {
	rp.proofs.Invalidate()
	select {
	case rp.failed <- err:
	default:
	}
}

// currentRaft returns the running Raft instance, which restartRaft may replace.
func (rp *replica) currentRaft() *raftInstance { return rp.raft.Load() }

// isVoter reports whether a node is known to have the role voter, with or without a vote.
func (rp *replica) isVoter(id string) bool {
	e, _ := rp.dir.Lookup(id)
	return e.Role == raftfsm.RoleVoter
}

// asPeer describes this node as the sender of a request, for requests that it handles itself instead of sending them to another node.
func (rp *replica) asPeer() Peer {
	p := Peer{ID: rp.id}
	if m, ok := rp.Read().Node(rp.id); ok {
		p.Role = string(m.Role)
	}
	return p
}
