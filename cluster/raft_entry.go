package cluster

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// EntryError names a log entry whose command panics. The leader tries every command on a draft of the state first, but the draft lacks the
// entries in flight, so such a command can still reach the log. The error includes none of the command's content.
type EntryError struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	// Command is the type of the command, such as "PutAgent".
	Command string `json:"command"`
	// Site is the function that has panicked.
	Site string `json:"site"`
}

// Error implements error.
func (e *EntryError) Error() string {
	return fmt.Sprintf("entry %d of the Raft log (term %d, command %s) cannot be applied, because it hits a bug in Sallyport at %s",
		e.Index, e.Term, e.Command, e.Site)
}

// advice returns the ways past the entry.
func (e *EntryError) advice() string {
	return fmt.Sprintf("start a version that fixes the bug, or, if no voter gets past the entry, run `sallyport node recover` "+
		"with --voters and --discard-from %d", e.Index)
}

// applyCommand applies a log entry that has a command. A panic becomes an *EntryError. After any error, no later entry may be applied.
func applyCommand(state *raftfsm.State, l *raft.Log) (raftfsm.Result, error) {
	res, err := task.Get(func() (raftfsm.Result, error) { return state.Apply(l.Index, l.Data) })
	if p, ok := errors.AsType[*task.Panic](err); ok {
		return res, &EntryError{Index: l.Index, Term: l.Term, Command: raftfsm.EntryKind(l.Data), Site: p.Site}
	}
	return res, err
}
