package clusterapi

import (
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/config"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// findPendingUpgrade returns nil unless a member keeps the cluster at an earlier release's formats.
func findPendingUpgrade(v raftfsm.View) *wire.PendingUpgrade {
	var heldBy []string
	for m := range v.Nodes() {
		if !m.Removed() && m.Level < raftfsm.Level {
			heldBy = append(heldBy, m.ID)
		}
	}
	if len(heldBy) == 0 || v.UsesLevel(raftfsm.Level) {
		return nil
	}
	// Even below raftfsm.ReleasedLevel, nodes write tokens and backups that only the previous release is sure to read.
	return &wire.PendingUpgrade{
		CompatibleWith: config.PreviousRelease, HeldBy: heldBy, Unavailable: raftfsm.DescribeFeaturesAbove(v.LevelInUse()),
	}
}
