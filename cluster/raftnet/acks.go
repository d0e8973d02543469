package raftnet

import (
	"context"
	"sync"

	"github.com/hashicorp/raft"
)

// Acks records, for each peer, the most recently started AppendEntries call that the peer acknowledged. It replaces raft.VerifyLeader,
// which also counts non-voters and so would confirm a leader that reaches enough edges but no other voter.
type Acks struct {
	mu      sync.Mutex // protects the following
	clock   uint64     // a logical clock that orders calls and leadership checks
	last    map[raft.ServerID]ack
	changed chan struct{} // closed and replaced at every acknowledgement
}

// ack holds the term and the logical start time of an acknowledged call.
type ack struct{ term, started uint64 }

// NewAcks returns an empty record of acknowledgements.
func NewAcks() *Acks { return &Acks{last: map[raft.ServerID]ack{}, changed: make(chan struct{})} }

// Tick advances the logical clock and returns its new value.
func (a *Acks) Tick() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.clock++
	return a.clock
}

// record stores that peer accepted a call that began at the logical time started, and responded in the same term.
func (a *Acks) record(peer raft.ServerID, term, started uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if old := a.last[peer]; old.term > term || (old.term == term && old.started >= started) {
		return
	}
	a.last[peer] = ack{term, started}
	close(a.changed)
	a.changed = make(chan struct{})
}

// WaitQuorum blocks until a majority of voters, counting self, has acknowledged an AppendEntries call of this term. Only calls that began
// after since, a value from Tick, count.
func (a *Acks) WaitQuorum(ctx context.Context, voters []raft.ServerID, self raft.ServerID, term, since uint64) error {
	for {
		a.mu.Lock()
		have, changed := 0, a.changed
		for _, v := range voters {
			if l := a.last[v]; v == self || (l.term == term && l.started > since) {
				have++
			}
		}
		a.mu.Unlock()
		if have > len(voters)/2 {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
