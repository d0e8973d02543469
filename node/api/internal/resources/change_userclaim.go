package resources

import (
	"cmp"

	"github.com/sallyport-gateway/sallyport/node/api/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// noteUserClaim says what a change of claims.user means for the people who have ids from the old claim.
func (e *edit) noteUserClaim(before, after raftfsm.View) {
	old, existed := before.IdentityProvider(e.Name)
	next, exists := after.IdentityProvider(e.Name)
	if e.Kind != manifest.KindIdentityProvider || !existed || !exists || old.Issuer != next.Issuer {
		return
	}
	oldClaim := cmp.Or(old.UserClaim, "sub")
	if oldClaim == cmp.Or(next.UserClaim, "sub") {
		return
	}
	isConnected := func(c *raftfsm.Credential) bool { return c.IsAccount() && c.State == raftfsm.CredentialActive }
	var connected, lostBlocks int
	for u := range after.Users() {
		if u.IdP != e.Name {
			continue
		}
		if lookup.CountIf(after.CredentialsOf(raftfsm.UserSubject(u.ID)), isConnected) > 0 {
			connected++
		}
		hasKnownSub := oldClaim == "sub" || u.Sub != "" || u.LoginTime != 0
		if u.HasOwnBlock() && !(hasKnownSub && after.Has(raftfsm.FeatureLastingBlocks)) {
			lostBlocks++
		}
	}
	if connected > 0 {
		e.addNotes("the new spec.claims.user gives people other ids: " + wire.Count(connected, "user") + " must connect their accounts again")
	}
	if lostBlocks > 0 {
		e.addNotes(wire.Count(lostBlocks, "suspension") + " may not apply under the new spec.claims.user, because the user's sub is not known " +
			"or the cluster's upgrade is unfinished: suspend these people under their new ids")
	}
}
