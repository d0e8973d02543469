package credential

import (
	"fmt"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The key of one of the gateway's own clients is its issuer, which has no fragment, and a fragment that says whose client it is.
const (
	teamKeySeparator     = "#team/"
	upstreamKeySeparator = "#server/"
)

// clientFragment returns the fragment in the key of the client with which an upstream connects accounts now. An account keeps the client
// that connected it, whatever the fragment becomes later.
//
// Each upstream has its own client, because some authorization servers keep one grant for each user and client: connecting a second
// upstream would end the user's account at the first. The time of creation keeps a new upstream from inheriting the consents of a deleted
// one with the same name. Unlike the index, that time survives a restore.
func clientFragment(view raftfsm.View, u *raftfsm.Upstream) string {
	team := teamFragment(view, u)
	if !view.Has(raftfsm.FeatureClientPerServer) {
		return team
	}
	return fmt.Sprintf("%s%s%s/%d", team, upstreamKeySeparator, u.Name, u.CreateTime)
}

// teamFragment names the team that owns an upstream, if any. Authorization servers remember consent by client, so with a client of
// another owner a team's server would get tokens that users have agreed to only for that owner.
func teamFragment(view raftfsm.View, u *raftfsm.Upstream) string {
	for t := range view.Teams() {
		if t.OwnsName("upstream", u.Name) {
			return teamKeySeparator + t.Name
		}
	}
	return ""
}

// fragmentOf returns the fragment of a registration's key. That of a retired registration is no upstream's.
func fragmentOf(r *raftfsm.Registration) string {
	if i := strings.Index(r.Issuer, "#"); i >= 0 {
		return r.Issuer[i:]
	}
	return ""
}

// hasRegistrationUnder reports whether a client is registered under a shared key, or for one of the upstreams that would share that key.
func hasRegistrationUnder(view raftfsm.View, sharedKey string) bool {
	for r := range view.Registrations() {
		if r.Issuer == sharedKey || strings.HasPrefix(r.Issuer, sharedKey+upstreamKeySeparator) {
			return true
		}
	}
	return false
}
