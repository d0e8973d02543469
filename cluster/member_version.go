package cluster

import (
	"context"
	"fmt"
	"net/http"

	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// pathLevel returns the level of a node. Releases before 0.3.0 lack it.
const pathLevel = "/level"

// checkMemberVersions fails if a reachable voter runs a release from which there is no rolling upgrade. It runs before Raft starts, so
// the operator can still start the former program on this data directory. known is the lowest level that members had in the last run.
// Edges are not asked, because a compromised one could otherwise keep every voter from starting.
func checkMemberVersions(pn *peerNet, known uint16) error {
	if known >= raftfsm.OldestLevel {
		return nil
	}
	ctx, cancel := context.WithTimeout(pn.ctx, pn.timing.heartbeat)
	defer cancel()
	var asking task.ErrGroup
	for _, id := range pn.dir.OtherVoters() {
		asking.Go(func() error {
			if !pn.isBelowOldestLevel(ctx, id) {
				return nil
			}
			defer cancel() // one such node settles the question
			return fmt.Errorf("node %s runs a release older than 0.4.0, which cannot share a cluster with this one: "+
				"upgrade all nodes through each release in turn, or stop all nodes and then start them with this version", id)
		})
	}
	return asking.Wait()
}

// isBelowOldestLevel reports whether a member says that it is older than 0.4.0. It is false for an unreachable member.
func (pn *peerNet) isBelowOldestLevel(ctx context.Context, id string) bool {
	level, err := ask[uint16](ctx, pn.peer, id, pathLevel, struct{}{})
	if err != nil {
		return pn.lacksRoute(ctx, id, pathLevel)
	}
	return level < raftfsm.OldestLevel
}

// lacksRoute reports whether a member says that it has no such path. An existing route refuses the method, and so does no work.
func (pn *peerNet) lacksRoute(ctx context.Context, id, path string) bool {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+id+path, nil)
	if err != nil {
		return false
	}
	resp, err := pn.peer.RoundTrip(r)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusNotFound
}

// lowestLevel returns the lowest command level among the members, or 0 if the state has none yet.
func lowestLevel(v raftfsm.View) (level uint16) {
	for m := range v.Nodes() {
		if !m.Removed() && (level == 0 || m.Level < level) {
			level = max(m.Level, raftfsm.AnyLevel)
		}
	}
	return level
}
