package operations

import (
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// lostSignInRisks is separate from identity.LeaverWarnings, because those also warn a pipeline that applies the provider's document.
func lostSignInRisks(v raftfsm.View, now time.Time) (risks []wire.Risk) {
	for p := range v.IdentityProviders() {
		lost := identity.CountLostSignIns(v, p, now)
		if lost == 0 {
			continue
		}
		risks = append(risks, wire.Risk{
			Kind: "leavers", Subject: "identityprovider/" + p.Name,
			Message: fmt.Sprintf("the sign-in of %d of its users can no longer be checked, so they keep their access for up to a day "+
				"even if they have left", lost),
			Remedy: "`sallyport credential list --server " + raftfsm.IdentityUpstream(p.Name) + "` names the users. " +
				"Have them sign in again, or run `sallyport revoke user` for those who have left.",
		})
	}
	return risks
}
