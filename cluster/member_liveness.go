package cluster

import (
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// liveness tells the leader which members are alive and how much of the log each has applied. It reads the status reports that members send
// to the leader every few seconds.
type liveness struct {
	*replica
	leadership *leadership
}

// liveFor returns how long after its last status report a node counts as alive: the interval between reports, plus three seconds.
func (lv *liveness) liveFor() time.Duration { return lv.fresh.Bound()/5 + 3*time.Second }

// appliedByLive reports whether a change to a record has reached the state of every live node. Edges that lag too far are ignored; see
// mayDelayRotation.
func (lv *liveness) appliedByLive(change raftfsm.Meta) bool {
	age := time.Since(time.UnixMilli(change.ModifyTime)).Abs() // Abs, because the time may come from a clock that was ahead
	for m := range lv.Read().Nodes() {
		if m.Removed() || m.ID == lv.id {
			continue
		}
		if got, _ := lv.reports.latest(m.ID); lv.isAlive(m.ID) && got.Applied < change.ModifyIndex &&
			mayDelayRotation(m.Role, age, lv.fresh.Bound()) {
			return false
		}
	}
	return lv.state.Applied() >= change.ModifyIndex
}

// isAlive reports whether a node is this node or has recently sent a status report to it.
func (lv *liveness) isAlive(id string) bool {
	ago, ok := lv.reports.age(id)
	return id == lv.id || (ok && ago < lv.liveFor())
}

// hasApplied reports whether, according to its last status report, a node has applied the Raft log up to index.
func (lv *liveness) hasApplied(node string, index uint64) bool {
	got, ok := lv.reports.latest(node)
	return ok && got.Applied >= index
}

// silence returns for how long this leader has had no report from a node. It returns 0 if this node is not the leader.
func (lv *liveness) silence(id string) time.Duration {
	ago, heard := lv.reports.age(id)
	led, leads := lv.leadership.tenure()
	switch {
	case id == lv.id || !leads:
		return 0
	case heard:
		return ago
	}
	if m, ok := lv.state.Read().Node(id); ok { // a node that has just joined has been silent only since its record was created
		return min(led, time.Since(time.UnixMilli(m.CreateTime)).Abs())
	}
	return led
}

// firstLagging returns a member, alive or not, that is not known to have applied the Raft log up to index.
func (lv *liveness) firstLagging(index uint64) (id string, found bool) {
	for m := range lv.Read().Nodes() {
		if m.Removed() || m.ID == lv.id {
			continue
		}
		if got, ok := lv.reports.latest(m.ID); !ok || got.Applied < index {
			return m.ID, true
		}
	}
	return "", false
}

// mayDelayRotation reports whether a key rotation must wait for a node that has not yet applied a keyring change made age ago. It always
// waits for a voter. An edge that lags by more than maxStaleness either serves no calls or is lying, and must not keep an old key in use
// forever.
func mayDelayRotation(role raftfsm.NodeRole, age, maxStaleness time.Duration) bool {
	return role == raftfsm.RoleVoter || age < maxStaleness+maxSkew
}
