package cluster

import (
	"errors"
	"slices"
	"time"
)

func (s *sim) startWatch() (stop func()) {
	end, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		s.watch(end)
	}()
	return func() {
		close(end)
		<-ended
	}
}

// advanceTime advances virtual time by d, with the invariant checks paused so that long waits are cheap.
func (s *sim) advanceTime(d time.Duration) {
	s.unwatch()
	time.Sleep(d)
	s.unwatch = s.startWatch()
}

// watch checks the cluster's invariants, such as one leader per Raft term, on all running nodes every 25 ms until stop is closed.
func (s *sim) watch(stop <-chan struct{}) {
	const every = 25 * time.Millisecond
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-stop:
			return
		}
		nodes := s.running()
		for _, n := range nodes {
			if node := n.node(); node != nil {
				s.checkInvariants(n, node)
			}
		}
	}
}

func (s *sim) checkInvariants(n *simNode, node *Node) {
	select {
	case err := <-node.Failed():
		s.mu.Lock()
		n.failure = err
		s.mu.Unlock()
		if !n.doomed {
			s.t.Errorf("node %s stopped unexpectedly: %v", n.id, err)
		}
	default:
	}
	term, leads := node.leaderTerm()
	required := s.required(node.fresh.Bound())
	fresh := node.Freshness().Check()
	applied := node.State().Applied()
	commit := node.currentRaft().CommitIndex()
	// A node that has just installed a snapshot may be ahead of its own commit index, so read the other nodes' commit indexes too.
	if applied > commit {
		for _, n := range s.running() {
			if other := n.node(); other != nil {
				commit = max(commit, other.currentRaft().CommitIndex())
			}
		}
	}
	c, formed := node.Read().Cluster()

	s.mu.Lock()
	defer s.mu.Unlock()
	if leads {
		if other, ok := s.leaders[term]; ok && other != n.id {
			s.t.Errorf("both %s and %s lead in term %d", other, n.id, term)
		}
		s.leaders[term] = n.id
	}
	if formed {
		if s.cluster != "" && s.cluster != c.ID {
			s.t.Errorf("node %s belongs to cluster %s and others to %s: the cluster was formed twice", n.id, c.ID, s.cluster)
		}
		s.cluster = c.ID
	}
	// Track the highest commit index of any node, because a node that installs a snapshot updates its own only afterwards.
	s.commit = max(s.commit, commit)
	// No node may apply an uncommitted entry. Restored clusters are exempt, because Raft installs a restored state before committing it.
	if applied > s.commit && (!formed || c.Incarnation == 0) {
		s.t.Errorf("node %s has applied index %d, beyond the highest commit index %d", n.id, applied, s.commit)
	}
	if fresh == nil && applied < required {
		s.t.Errorf("node %s counts as fresh at index %d, although %d was acknowledged more than %s ago",
			n.id, applied, required, node.fresh.Bound())
	}
	if fresh != nil && !errors.Is(fresh, ErrStale) {
		s.t.Errorf("node %s: freshness check = %v, want nil or ErrStale", n.id, fresh)
	}
}

// required returns the Raft index of the last write that was acknowledged more than the given duration ago. A node that considers itself up
// to date must have applied that write.
func (s *sim) required(bound time.Duration) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	limit := time.Now().Add(-bound)
	i, _ := slices.BinarySearchFunc(s.acked, limit, func(a acknowledged, limit time.Time) int { return a.at.Compare(limit) })
	if i == 0 {
		return 0
	}
	return s.acked[i-1].index
}
