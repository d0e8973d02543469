package raftfsm

import (
	"sort"
	"sync"
)

// maxRecentPoints is far more than the commands that a cluster applies during one request between nodes.
const maxRecentPoints = 1 << 14

// recentPoints remembers the latest points of a replica's history, so that replicas at different indexes can be compared.
type recentPoints struct {
	mu      sync.Mutex // protects the following
	points  []Point    // ascending, without gaps; the first is zero if the history began later
	applied uint64
}

// add records the replica's next view.
func (r *recentPoints) add(v View) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.applied = v.index
	if p := v.Period().Last; len(r.points) == 0 || r.points[len(r.points)-1] != p {
		r.points = append(r.points[max(0, len(r.points)+1-maxRecentPoints):], p)
	}
}

// forget drops all points. Call it before adding a view that does not follow from the previous one, such as a loaded snapshot.
func (r *recentPoints) forget() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.points = nil
}

// PointAt returns the point that the replica's history had at a log index. known is false if the replica has not applied that index, or
// does not remember it.
func (s *State) PointAt(index uint64) (p Point, known bool) {
	r := &s.recent
	r.mu.Lock()
	defer r.mu.Unlock()
	later := sort.Search(len(r.points), func(i int) bool { return r.points[i].Index > index })
	if later == 0 || index > r.applied {
		return Point{}, false
	}
	return r.points[later-1], true
}
