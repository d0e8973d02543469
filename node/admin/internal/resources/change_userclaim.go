package resources

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// noteUserClaim says what a change of claims.user means for the people who have ids from the old claim.
func (e *edit) noteUserClaim(before, after raftfsm.View) {
	oldClaim, isReplaced := e.replacedUserClaim(before, after)
	if !isReplaced {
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
		if u.HasOwnBlock() && !(hasKnownSub(u, oldClaim) && after.Has(raftfsm.FeatureLastingBlocks)) {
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

// warnOfLostRestrictions names the policies that restrict an id which the gateway could not link to the person's new one.
func (e *edit) warnOfLostRestrictions(before, after raftfsm.View, now time.Time) {
	oldClaim, isReplaced := e.replacedUserClaim(before, after)
	if !isReplaced {
		return
	}
	isKept := func(id string) bool {
		u, isStored := after.User(id)
		return !strings.HasPrefix(id, raftfsm.UserID(e.Name, "")) || (isStored && (hasKnownSub(u, oldClaim) || isLinkedByName(after, u)))
	}
	for p := range after.Policies() {
		earlier, existed := before.Policy(p.Name)
		if !existed {
			continue
		}
		// An id that this change adds is a new one already.
		oldIDs := policy.RestrictedUsers(before, earlier, now)
		lost := slices.DeleteFunc(policy.RestrictedUsers(after, p, now), func(id string) bool {
			return isKept(id) || !slices.Contains(oldIDs, id)
		})
		if len(lost) > 0 {
			e.Warnings = append(e.Warnings, fmt.Sprintf("under the new spec.claims.user, policy %s may no longer restrict %s whose sub is not "+
				"known (%s): have them sign in first, or put their new ids in the place of the old ones",
				p.Name, wire.Count(len(lost), "user"), strings.Join(lost[:min(len(lost), maxLostIDs)], ", ")))
		}
	}
}

const maxLostIDs = 10

// replacedUserClaim returns the earlier claims.user, if the edit changes that for the same people.
func (e *edit) replacedUserClaim(before, after raftfsm.View) (oldClaim string, isReplaced bool) {
	old, existed := before.IdentityProvider(e.Name)
	next, exists := after.IdentityProvider(e.Name)
	if e.Kind != manifest.KindIdentityProvider || !existed || !exists || !next.HasUsersOf(old.Issuer) {
		return "", false
	}
	oldClaim = cmp.Or(old.UserClaim, "sub")
	return oldClaim, oldClaim != cmp.Or(next.UserClaim, "sub")
}

// hasKnownSub reports whether the user's next id will be recognized as an alias.
func hasKnownSub(u *raftfsm.User, claim string) bool {
	return claim == "sub" || u.Sub != "" || u.LoginTime != 0
}

// isLinkedByName reports whether somebody signs in under another id with a name of the user's SCIM user. Their next id will match too.
func isLinkedByName(v raftfsm.View, u *raftfsm.User) bool {
	return slices.ContainsFunc(v.LinkedIDs(u), func(id string) bool {
		other, isStored := v.User(id)
		_, hasSCIMUser := v.SCIMUserOf(id)
		return isStored && other.LoginTime != 0 && !hasSCIMUser
	})
}
