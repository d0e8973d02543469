package cluster

import (
	"sync"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Commit is a command that has taken effect, with the states right before and after it.
type Commit struct {
	Command       raftfsm.Command
	Before, After raftfsm.View
}

// IsRepair reports whether the command must work on a failing disk, as a revocation must.
func (c Commit) IsRepair() bool { return isAllowedOnFullDisk(c.Command) }

// awaitedCommits passes the states before and after a command from the state machine to the goroutine that submitted the command. That
// goroutine cannot read them itself, because other commands are applied before it runs again.
//
// Returning the states in Raft's response would hold too much memory. Raft's log cache keeps the responses of the latest 512 entries
// reachable, and each state would keep every record that has been replaced since.
type awaitedCommits struct {
	// byData maps the address of an entry's data to its *Commit. The index is not known in advance, but the leader's state machine gets the
	// very slice that the writer gave to Raft.
	byData sync.Map
}

// add asks the state machine to fill in the states of commit when it applies data. The writer may read them once Raft reports success,
// and must call remove in any case.
func (a *awaitedCommits) add(data []byte, commit *Commit) { a.byData.Store(&data[0], commit) }

func (a *awaitedCommits) remove(data []byte) { a.byData.Delete(&data[0]) }

// find returns nil if no writer on this node waits for the entry. a may be nil.
func (a *awaitedCommits) find(data []byte) *Commit {
	if a == nil || len(data) == 0 {
		return nil
	}
	found, _ := a.byData.Load(&data[0])
	commit, _ := found.(*Commit)
	return commit
}
