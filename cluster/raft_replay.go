package cluster

import (
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// After a restart, Raft applies the entries that follow its newest snapshot only once a leader has said that they are committed. A node
// that restarts during a partition has no leader, but onStale may let it serve calls. So it applies the entries that it knows to be
// committed by itself, and skips them when Raft delivers them later. Raft's own option for this, RestoreCommittedLogs, blocks forever on a
// long log and drops configuration entries.

var errReplayed = errors.New("the state is ahead of what Raft has applied since the node started")

// replay applies the log up to the committed index. It must run before Raft's goroutines start.
func (f *fsm) replay(logs raft.LogStore, index uint64) error {
	for next := f.state.Applied() + 1; next <= index; next++ {
		var l raft.Log
		if err := logs.GetLog(next, &l); err != nil {
			return fmt.Errorf("read entry %d: %w", next, err)
		}
		if l.Type == raft.LogNoop { // Raft never passes no-op entries to the state machine
			continue
		}
		if l.Type != raft.LogCommand {
			f.state.Advance(next)
		} else if _, err := applyCommand(f.state, &l); err != nil {
			return fmt.Errorf("apply entry %d: %w", next, err)
		}
		if f.afterApply != nil {
			f.afterApply(&l)
		}
		f.replayed = next
	}
	return nil
}

// skipReplayed reports whether replay has already applied the entry at index.
func (f *fsm) skipReplayed(index uint64) bool {
	skip := index <= f.replayed
	if index >= f.replayed {
		f.replayed = 0
	}
	return skip
}

// hasRevocation reports whether one of the entries is a revocation.
func hasRevocation(logs []*raft.Log) bool {
	return slices.ContainsFunc(logs, func(l *raft.Log) bool { return l.Type == raft.LogCommand && raftfsm.IsRevocation(l.Data) })
}
