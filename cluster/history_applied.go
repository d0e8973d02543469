package cluster

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// appliedEntry identifies a log entry that a node has applied. It is stored, and sent between nodes.
type appliedEntry struct {
	Index uint64 `cbor:"1,keyasint"`
	Term  uint64 `cbor:"2,keyasint"`
	// Period is the current period of the node's history once the entry is applied. It is zero without raftfsm.FeatureHistoryComparison.
	Period raftfsm.Period `cbor:"3,keyasint,omitzero"`
}

// appliedSaveInterval is how often a voter saves which entry it has applied last. After a crash, logGuard does not protect the entries
// applied since the last save. Revocations are therefore saved at once: see saveRevocation.
const appliedSaveInterval = 2 * time.Second

// appliedTracker knows the last entry that this node has applied. Raft forgets that at a restart, and would let a leader replace the entry.
type appliedTracker struct {
	*replica
	store     *storage.Log
	snapshots *storage.Snapshots

	last atomic.Pointer[appliedEntry] // written only by Raft's state machine

	saving sync.Mutex // serializes save, and protects the following
	saved  appliedEntry
}

// isDurable reports whether the node remembers its last applied entry across restarts, so that logGuard goes on protecting the entry.
//
// Two kinds of node have nothing worth protecting, and simply follow the leader after a restart: an edge, from which a cluster is never
// recovered, and a voter that is marked as rolled back, whose later writes the operator has given up.
func (at *appliedTracker) isDurable() bool { return at.isVoter(at.id) && at.dataDir.Rollback() == nil }

// load reads the last applied entry from the disk. It is called before Raft starts, and whenever the state has loaded a snapshot.
func (at *appliedTracker) load() error {
	if !at.isDurable() {
		at.last.Store(&appliedEntry{})
		return nil
	}
	snapshot := at.snapshots.Newest()
	at.last.Store(&appliedEntry{snapshot.Index, snapshot.Term, at.state.Read().Period()})
	value, err := at.store.RecordedApplied()
	if value == nil {
		return err
	}
	var stored appliedEntry
	if err := cbor.Unmarshal(value, &stored); err != nil {
		return at.store.Corrupt("the last applied entry", err)
	}
	// The value is outdated if the log has been replaced since, as in a recovery.
	var l raft.Log
	if stored.Index > snapshot.Index && at.store.GetLog(stored.Index, &l) == nil && l.Term == stored.Term {
		at.last.Store(&stored)
	}
	return nil
}

// advance notes an entry that the state has applied.
func (at *appliedTracker) advance(l *raft.Log) {
	at.raise(appliedEntry{l.Index, l.Term, at.state.Read().Period()})
}

func (at *appliedTracker) raise(next appliedEntry) {
	if next.Index >= at.last.Load().Index { // a restarted node applies earlier entries again
		at.last.Store(&next)
	}
}

// saveRevocation saves the last entry of a committed batch that contains a revocation. This cannot wait for the periodic save, because the
// node confirms the revocation as soon as it has applied the batch, and must not forget it in a crash.
func (at *appliedTracker) saveRevocation(batch []*raft.Log) {
	view := at.state.Read()
	period := view.Period()
	for _, l := range batch {
		if l.Type == raft.LogCommand && l.Index > view.Index() && view.Has(raftfsm.FeatureHistoryComparison) {
			period = period.After(l.Index, l.Data)
		}
	}
	last := batch[len(batch)-1]
	at.raise(appliedEntry{last.Index, last.Term, period})
	_ = at.save() // a failure must not hold up the revocation; run tries again and reports it
}

func (at *appliedTracker) save() error {
	at.saving.Lock()
	defer at.saving.Unlock()
	last := *at.last.Load()
	if last == at.saved || !at.isDurable() || len(at.dir.OtherVoters()) == 0 {
		return nil
	}
	value, err := cbor.Marshal(last)
	if err == nil {
		err = at.store.RecordApplied(value)
	}
	if err != nil {
		return fmt.Errorf("store the last applied entry in the Raft log: %w", err)
	}
	at.saved = last
	return nil
}

// run saves the last applied entry periodically, and once more when ctx ends.
func (at *appliedTracker) run(ctx context.Context) {
	health.ReportJob(ctx, nil)
	for ctx.Err() == nil {
		pause(ctx, retry.UntilBeat(appliedSaveInterval))
		health.ReportJob(ctx, at.save())
	}
}
