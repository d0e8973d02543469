package wire

import (
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// PendingUpgrade describes a cluster that still writes the formats of an earlier release. That is neither a condition nor a risk:
// either operators have chosen it, or a node is down, which has a condition of its own.
type PendingUpgrade struct {
	CompatibleWith string   `json:"compatibleWith" doc:"The release that can read everything the cluster writes."`
	HeldBy         []string `json:"heldBy" nullable:"false" doc:"The nodes that have the setting compatible-with or run an older release."`
	Unavailable    []string `json:"unavailable" nullable:"false" doc:"The features that begin when the upgrade is finished, as texts."`
}

// LacksProtectedUsers reports whether protectedUsers is still false by default. p may be nil.
func (p *PendingUpgrade) LacksProtectedUsers() bool {
	return p != nil && slices.Contains(p.Unavailable, raftfsm.FeatureProtectedUsers.Text())
}

// LacksOlderFeatures reports whether the cluster has not even reached the previous release's formats, because a node has not been upgraded
// from an older one. p may be nil.
func (p *PendingUpgrade) LacksOlderFeatures() bool {
	return p != nil && slices.Contains(p.Unavailable, raftfsm.OlderFeaturesText)
}
