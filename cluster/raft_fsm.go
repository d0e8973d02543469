package cluster

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/internal/format"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// fsm adapts the replicated state to raft.FSM.
type fsm struct {
	state   *raftfsm.State
	awaited *awaitedCommits // may be nil
	// fatal stops the node, with the reason why this replica cannot continue.
	fatal func(error)
	stop  <-chan struct{}
	// restored is called after each installed snapshot. It may be nil.
	restored func(index uint64)
	// versionErr is set once a snapshot turned out to have a format that this version cannot read. No other snapshot is loaded after that.
	versionErr error
	// halted is set once an entry could not be applied. Raft still delivers entries while it shuts down, and none of them may take effect.
	halted error
	// beforeApply is called with each batch of committed entries. It may be nil.
	beforeApply func([]*raft.Log)
	// afterApply is called with the last entry of each batch. It may be nil.
	afterApply func(*raft.Log)
	// replayed is the last log index that the node applied by itself at startup (see replay), or 0 once Raft has delivered that index too.
	// lostReplay is called if Raft installs a snapshot that is older than that index.
	replayed   uint64
	lostReplay func()
	// writeSnapshot calls encode to write a snapshot to sink, or refuses to.
	writeSnapshot func(sink io.Writer, encode func(io.Writer) error) error
}

// Apply implements raft.FSM.
func (f *fsm) Apply(l *raft.Log) any { return f.apply(l) }

// ApplyBatch implements raft.BatchingFSM.
func (f *fsm) ApplyBatch(logs []*raft.Log) []any {
	if f.beforeApply != nil && len(logs) > 0 && f.halted == nil {
		f.beforeApply(logs)
	}
	results := make([]any, len(logs))
	for i, l := range logs {
		results[i] = f.apply(l)
	}
	if f.afterApply != nil && len(logs) > 0 && f.halted == nil {
		f.afterApply(logs[len(logs)-1])
	}
	return results
}

func (f *fsm) apply(l *raft.Log) any {
	if f.halted != nil {
		return f.unapplied(l)
	}
	if f.skipReplayed(l.Index) {
		return nil
	}
	if l.Type != raft.LogCommand {
		f.state.Advance(l.Index)
		return nil
	}
	commit := f.awaited.find(l.Data)
	if commit != nil {
		commit.Before = f.state.Read()
	}
	res, err := applyCommand(f.state, l)
	if err != nil {
		f.halt(err)
		return f.unapplied(l)
	}
	if commit != nil {
		commit.After = f.state.Read()
	}
	return res
}

// halt stops the node because an entry could not be applied, and blocks Raft until then.
func (f *fsm) halt(err error) {
	if entry, ok := errors.AsType[*EntryError](err); ok {
		err = fmt.Errorf("%w: %s", err, entry.advice())
	} else if !errors.Is(err, format.ErrVersion) {
		err = fmt.Errorf("%w: %s", err, storage.RepairAdvice)
	}
	f.halted = fmt.Errorf("this node is stopping, because continuing would make its state differ from the other nodes': %w", err)
	f.fatal(f.halted)
	<-f.stop
}

// unapplied returns the result of an entry after halt. The entry is committed, so another node or a later version may still apply it.
func (f *fsm) unapplied(l *raft.Log) raftfsm.Result {
	return raftfsm.Result{Index: l.Index, Err: fmt.Errorf("%w: %w", ErrUnknownOutcome, f.halted)}
}

// checkCommands refuses a log that contains a command this version cannot decode, before anything is appended. It skips entries that the
// newest snapshot covers, since they are not applied again.
func checkCommands(logs raft.LogStore, snaps raft.SnapshotStore) error {
	taken, err := snaps.List()
	if err != nil {
		return fmt.Errorf("list the snapshots: %w", err)
	}
	next, err := logs.FirstIndex()
	if err != nil {
		return fmt.Errorf("read the Raft log: %w", err)
	}
	if len(taken) > 0 {
		next = max(next, taken[0].Index+1)
	}
	var l raft.Log
	for ; logs.GetLog(next, &l) == nil; next++ { // Raft itself reports an unreadable entry later
		if l.Type != raft.LogCommand {
			continue
		}
		if _, err := raftfsm.Decode(l.Data); err != nil {
			return fmt.Errorf("entry %d of the Raft log: %w", next, err)
		}
	}
	return nil
}

// StoreConfiguration implements raft.ConfigurationStore; only the index matters here.
func (f *fsm) StoreConfiguration(index uint64, _ raft.Configuration) {
	if f.halted == nil {
		f.state.Advance(index)
	}
}

// Snapshot implements raft.FSM.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if f.halted != nil { // Raft would label the snapshot as if it had the entries that were not applied
		return nil, f.halted
	}
	if f.replayed != 0 { // the state is ahead of Raft, which would label the snapshot with too low an index
		return nil, errReplayed
	}
	return snapshot{f.state.Snapshot(), f}, nil
}

// Restore implements raft.FSM.
func (f *fsm) Restore(r io.ReadCloser) error {
	defer r.Close()
	if f.versionErr != nil { // refuse the older snapshot that Raft tries next, because it would roll the node back
		return f.versionErr
	}
	if err := f.state.Restore(r); err != nil {
		if errors.Is(err, format.ErrVersion) {
			f.versionErr = err
			f.fatal(err)
		}
		return err
	}
	if f.state.Applied() < f.replayed {
		f.lostReplay()
	}
	f.replayed = 0
	if f.restored != nil {
		f.restored(f.state.Applied())
	}
	return nil
}

type snapshot struct {
	*raftfsm.Snapshot
	fsm *fsm
}

// Persist implements raft.FSMSnapshot.
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.fsm.writeSnapshot(sink, s.Write); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (snapshot) Release() {}
