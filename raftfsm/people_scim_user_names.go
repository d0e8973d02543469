package raftfsm

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// After a SCIM user is renamed, a person's tokens and user record still have the old name. Microsoft Entra even renames a SCIM user as it
// deactivates it. A SCIM user therefore keeps matching by its former names. Unlike a present name, a former one exempts nobody from a
// block.

// maxFormerNames limits SCIMUser.FormerNames. It has room for replacing all of a SCIM user's names at once.
const maxFormerNames = 2 * MaxEmails

// names returns the SCIM user's present names in lower case.
func (a *SCIMUser) names() []string {
	names := append([]string{a.UserName, a.ExternalID}, a.Emails...)
	for i, name := range names {
		names[i] = strings.ToLower(name)
	}
	return names
}

// matchKeys returns the index keys of the SCIM user's present names.
func (a *SCIMUser) matchKeys() []string { return buildMatchKeys(a.IdP, a.names()) }

func (a *SCIMUser) formerKeys() []string { return buildMatchKeys(a.IdP, a.FormerNames) }

// blockingKeys returns the index keys of the users whose access the SCIM user can end.
func (a *SCIMUser) blockingKeys() []string { return append(a.matchKeys(), a.formerKeys()...) }

// formerNames returns the names that the earlier versions of a SCIM user have or had, and that it lacks.
func (v View) formerNames(a *SCIMUser, earlier ...*SCIMUser) (former []string) {
	if !v.Has(FeatureFormerSCIMNames) {
		return nil
	}
	present := a.names()
	for _, old := range earlier {
		for _, name := range slices.Concat(old.FormerNames, old.names()) {
			if name != "" && !slices.Contains(present, name) && !slices.Contains(former, name) {
				former = append(former, name)
			}
		}
	}
	// Drop the oldest names first, but keep those that match a stored user for as long as possible. Otherwise a person who can edit their
	// own addresses could push out the name that matches them, and so escape a later deactivation.
	for len(former) > maxFormerNames {
		oldest := max(0, slices.IndexFunc(former, func(name string) bool {
			_, isInUse := store.First(v.db, usersByMatchKey, scimUserName(a.IdP, name))
			return !isInUse
		}))
		former = slices.Delete(former, oldest, oldest+1)
	}
	return former
}

// hasActiveMatch reports whether an active SCIM user other than except has one of a user's names now.
func hasActiveMatch(db *store.DB, u *User, except string) bool {
	return slices.ContainsFunc(findByMatchKeys(db, scimUsersByMatchKey, u.matchKeys()), func(a *SCIMUser) bool {
		return a.Active && a.ID != except
	})
}

// passOnRevocation is called when a SCIM user is linked to another user, id. It copies the last revocation of the
// previously linked user, who may be nil. Users who match the SCIM user by name inherit the linked user's revocation, so
// their revoked tokens would otherwise become valid again.
func passOnRevocation(tx *txn, now int64, previous *User, id string) {
	u, ok := tx.view().User(id)
	if !ok || previous == nil || !tx.view().Has(FeatureAliasStanding) {
		return
	}
	if previous.RevokedIndex > u.RevokedIndex || previous.RevokedTime > u.RevokedTime {
		next := *u
		next.RevokedIndex, next.RevokedTime = max(u.RevokedIndex, previous.RevokedIndex), max(u.RevokedTime, previous.RevokedTime)
		next.save(tx, now)
	}
}
