package cluster

import (
	"errors"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A node with --compatible-with reports the level of the previous release. To the other members it is a node of that release, so the
// cluster writes no newer format, and the operator can go back.

var errUpgradeFinished = errors.New("compatible-with is set, but the cluster has finished its upgrade, " +
	"so that release can no longer read its data: remove the setting")

// watchHeldLevel stops a node that runs with --compatible-with once the cluster uses a higher level than the node reports. The node could
// read the newer data, but its operator would go on believing that a downgrade is possible. One check at the start is not enough, because
// the node learns only later what the cluster did while it was down.
func (rp *replica) watchHeldLevel() {
	level := rp.self.Load().Level
	isHeld := raftfsm.OldestLevel <= level && level < raftfsm.Level
	for isHeld {
		view := rp.state.Read()
		if view.LevelInUse() > level {
			rp.fail(errUpgradeFinished)
			return
		}
		if view.WatchAll().Wait(rp.ctx) != nil {
			return
		}
	}
}

// minLevel returns the lowest level with which a node can join, and to which a member can return.
//
// An edge may have a low level only while another member holds newer commands back anyway. Otherwise a compromised edge could keep the
// protections that need them switched off.
func minLevel(v raftfsm.View, role raftfsm.NodeRole) uint16 {
	if role == raftfsm.RoleVoter {
		return v.LevelInUse()
	}
	return max(v.LevelInUse(), min(raftfsm.Level, lowestLevel(v)))
}
