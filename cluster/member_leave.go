package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// leaveRequest is the request body of pathLeave.
type leaveRequest struct {
	Author string `cbor:"1,keyasint,omitempty" json:"author,omitempty"` // the id of the admin token that asked the node to leave
}

// handleLeave removes the calling node at its own request.
//
// A voter is demoted before it is removed. Once the removal is committed, every peer refuses the node, so the node cannot wait for a
// later change of the Raft configuration: it reports success at the first refusal. If its vote still counted then, an operator who
// stopped another voter right away could leave the cluster without a quorum.
func (mb *membership) handleLeave(ctx context.Context, who Peer, in leaveRequest) (uint64, error) {
	if !mb.leadership.Leads() {
		return 0, ErrNotLeader
	}
	if err := mb.awaitRemovable(ctx, who.ID); err != nil {
		return 0, err
	}
	mb.leaving.add(who.ID)
	defer mb.leaving.remove(who.ID)
	mb.reconcileSoon()
	if err := mb.awaitDemoted(ctx, who.ID); err != nil {
		return 0, err
	}
	res, err := mb.RemoveNode(WithAuthor(ctx, in.Author), Removal{ID: who.ID, By: "node " + who.ID + " itself"})
	return res.Index, err
}

// awaitDemoted blocks until a node has no vote in the latest Raft configuration. That configuration may not be committed yet, but Raft
// commits it before any later entry.
func (mb *membership) awaitDemoted(ctx context.Context, id string) error {
	const every = 50 * time.Millisecond
	for mb.leadership.Leads() {
		voters, err := votersOf(mb.currentRaft())
		if err != nil || !slices.Contains(voters, raft.ServerID(id)) {
			return err
		}
		if !pause(ctx, every) {
			return fmt.Errorf("take the vote from node %s: %w", id, context.Cause(ctx))
		}
	}
	return ErrNotLeader
}

// leavingNodes holds the nodes whose requests to leave this leader is handling. A node whose request fails regains its vote.
type leavingNodes struct {
	mu  sync.Mutex
	ids []string // one for each request, because a node may ask again while its last request is still running
}

func (s *leavingNodes) add(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ids = append(s.ids, id)
}

func (s *leavingNodes) remove(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.ids, id)
	s.ids = slices.Delete(s.ids, i, i+1)
}

func (s *leavingNodes) has(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(s.ids, id)
}
