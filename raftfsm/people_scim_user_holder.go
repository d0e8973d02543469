package raftfsm

import "time"

// Okta never deletes a SCIM user, and finds SCIM users only by login. A newcomer with a leaver's login therefore gets the leaver's SCIM
// user, and a person who returns under a new login gets a second one. In both cases the provider assumes that the SCIM user is in no
// group, and would never remove the earlier memberships.

// handoverPeriod is how long after a SCIM user's reactivation a change of its subject still counts as a handover to another person. A
// provider may reactivate the SCIM user in one request, and name the newcomer only in the next.
const handoverPeriod = time.Hour

// isHandover reports whether next gives a leaver's SCIM user to another person. Any other new subject corrects the id of the same person.
func (v View) isHandover(old, next *SCIMUser, now int64) bool {
	if !v.Has(FeatureLoginHandover) || !v.isVacant(old, now) || v.AreAliases(old.User, next.User) {
		return false
	}
	if old.ExternalID != "" && next.ExternalID != "" { // unlike User, this does not depend on IdentityProvider.ProvisionedSubject
		return old.ExternalID != next.ExternalID
	}
	return old.User != next.User
}

// isVacant reports whether a SCIM user's holder has left, and is not known to have returned.
func (v View) isVacant(a *SCIMUser, now int64) bool {
	if !a.Active {
		return true
	}
	if a.ReactivateTime == 0 || now-a.ReactivateTime > handoverPeriod.Milliseconds() {
		return false
	}
	holder, ok := v.User(a.User)
	return !ok || holder.LoginTime < a.ReactivateTime
}

// carryOver copies from the stored version of a SCIM user the fields that PutSCIMUser does not take from its sender.
func (a *SCIMUser) carryOver(v View, old *SCIMUser, isHandover bool, now int64) {
	a.FormerNames = v.formerNames(a, old)
	if !a.Active {
		a.EndIndex = old.EndIndex
	}
	if isHandover {
		return
	}
	a.Groups = old.Groups
	a.DeletedGroups = old.DeletedGroups
	a.ReactivateTime = old.ReactivateTime
	if a.Active && !old.Active && v.Has(FeatureLoginHandover) {
		a.ReactivateTime = now
	}
}

// removeEarlierSCIMUser deletes the inactive SCIM user that a returning user has left behind. It fails with ErrExists if the user has
// another SCIM user that must stay.
func (c *PutSCIMUser) removeEarlierSCIMUser(tx *txn) error {
	a := &c.SCIMUser
	earlier, ok := tx.view().SCIMUserOf(a.User)
	if !ok || a.User == "" || earlier.ID == a.ID {
		return nil
	}
	if earlier.Active || !a.Active || !tx.view().Has(FeatureReturnUnderNewLogin) {
		return ErrExists
	}
	earlier.replaceWithDigests(tx, c.Time)
	return nil
}

// releasePreviousUser disables the user who loses the SCIM user old. A suspension follows a person to their new id, but not to a newcomer.
func (c *PutSCIMUser) releasePreviousUser(tx *txn, old *SCIMUser, isHandover bool) error {
	a := &c.SCIMUser
	for _, user := range tx.view().usersEscapingSuspension(old, a) {
		if isHandover && user == a.User {
			continue
		}
		if err := revokeAndSuspend(tx, c.Time, user, c.Time+AsidePeriod.Milliseconds()); err != nil {
			return err
		}
	}
	switch {
	// The provider uses logins as subjects, so the newcomer has the leaver's user id. The newcomer's first sign-in would bring back the
	// accounts that were set aside for the leaver.
	case old.User == a.User && isHandover:
		return destroyAccountsAside(tx, c.Time, old.User)
	case old.User == a.User, tx.view().AreAliases(old.User, a.User):
		return nil
	case !tx.view().Has(FeatureSubjectChangeGrace):
		return setAccess(tx, c.Time, old.User, false, 0)
	}
	return setAccess(tx, c.Time, old.User, false, c.AsideUntil)
}
