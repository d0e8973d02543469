package wire

import (
	"github.com/sallyport-gateway/sallyport/node/config"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// PendingUpgrade describes a cluster that still writes the formats of the previous release. Operators choose that state, so it is neither a
// condition nor a risk.
type PendingUpgrade struct {
	CompatibleWith string   `json:"compatibleWith" doc:"The release that can read everything the cluster writes."`
	HeldBy         []string `json:"heldBy" nullable:"false" doc:"The nodes that have the setting compatible-with or run an older release."`
	Unavailable    []string `json:"unavailable" nullable:"false" doc:"The features that begin when the upgrade is finished, as texts."`
}

// featuresOfLevel names the features that wait for each level. docs/reference/upgrades.md must list each.
var featuresOfLevel = map[uint16][]string{
	raftfsm.RecoveryLevel: {
		"the comparison of the nodes' histories",
		"backups that any voter's key opens",
		"the record of backups",
		"dormant users",
		"the return to an agent's app",
		"the former names of groups",
		"new addresses at a refresh",
		"shorter access tokens",
		"refresh tokens that outlast a stale worker",
		"the suspension of users",
		"accounts that outlast a password change or a deactivation",
		"blocks that outlast a deletion or a new user claim",
		"revocations with a removed client's secret",
		"revoked credentials that outlast a prune",
		"the tracing of admin tokens through expired ones",
		"the retry of single-use refresh tokens",
		"the pause for leavers from the time of a restore",
		"separate audit heads for a rebuilt cluster",
		"pins that hold new tools",
		"the end dates of rules",
	},
	raftfsm.LeaverLevel: {
		"the sign-out of people whom the provider refuses",
		"the end of withdrawn claims",
		"reused logins without the leaver's groups",
		"the return under a new login",
		"the grace after a change of subject",
		"the condition for a replaced provisioning token",
		"sessions that outlast a retired node",
		"shared accounts",
		"self-service tokens",
		"deny rules",
		"rules for everyone",
	},
	raftfsm.EditorLevel: {
		"the origins of web apps",
	},
}

// PendingUpgradeOf returns nil unless a member holds the cluster at an earlier release's formats.
func PendingUpgradeOf(v raftfsm.View) *PendingUpgrade {
	var heldBy []string
	for m := range v.Nodes() {
		if !m.Removed() && m.Level < raftfsm.Level {
			heldBy = append(heldBy, m.ID)
		}
	}
	if len(heldBy) == 0 || v.UsesLevel(raftfsm.Level) {
		return nil
	}
	pending := &PendingUpgrade{HeldBy: heldBy}
	for release, level := range config.Releases() {
		if level == v.LevelInUse() {
			pending.CompatibleWith = release
		}
	}
	for level := v.LevelInUse() + 1; level <= raftfsm.Level; level++ {
		pending.Unavailable = append(pending.Unavailable, featuresOfLevel[level]...)
	}
	return pending
}
