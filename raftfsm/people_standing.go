package raftfsm

import (
	"cmp"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// One person can have several user ids, and a block or revocation of one must hold for the others:
//
//   - Aliases are a provider's users with the same sub claim. A change of IdentityProvider.UserClaim gives everybody one.
//   - A user without a SCIM user inherits from the users who are linked to the SCIM users that match by name: see
//     people_scim_user_match.go.

// HasOwnBlock reports whether the user's own record denies all access. To decide about access, use View.StandingOf, which adds the blocks
// that the user inherits.
func (u *User) HasOwnBlock() bool { return u.Disabled || u.Suspended }

// Standing combines a user's own blocks and revocations with those that they inherit.
type Standing struct {
	// IsBlocked is also true while a revocation is pending.
	IsBlocked bool
	// RevokedIndex and RevokedTime are those of the latest revocation, as in User.
	RevokedIndex uint64
	RevokedTime  int64
}

// Block is the cause for which a user is denied all access. At most one field is set.
type Block struct {
	// Suspended and Disabled are the id of the user who has that mark, which may be another id of the same person.
	Suspended, Disabled string
	// SCIMUser is the id of an inactive SCIM user that matches by name.
	SCIMUser string
	// HasDeletedName is true if a deleted SCIM user matches by name.
	HasDeletedName bool
}

// StandingOf returns the standing of a user, who need not be stored. Email, Login and Sub may come from a token.
func (v View) StandingOf(u *User) Standing {
	standing, _ := v.judgeUser(u)
	return standing
}

// refusesGrantTo reports whether commands must refuse the user new tokens and sessions. Without FeatureAliasStanding, only a block on the
// user's own record counts, as in version 0.4.0.
func (v View) refusesGrantTo(u *User) bool {
	return u.HasOwnBlock() || (v.Has(FeatureAliasStanding) && v.StandingOf(u).IsBlocked)
}

// BlockOf explains StandingOf. It returns the zero value unless the user has a committed block.
func (v View) BlockOf(u *User) Block {
	_, block := v.judgeUser(u)
	return block
}

// judgeUser returns the standing of a user, and the committed block, if any, that explains it. One person can have several user ids, and a
// new id must not let them escape a revocation. So judgeUser reads the user's own record, the records of their aliases and, if the user has
// no SCIM user of their own, the SCIM users that match by name and the users whom the active ones link. The latest revocation among these
// users applies, and a pending revocation of any of them blocks the user. If there are several blocks, a disabled user is reported first,
// then a deactivated or deleted SCIM user, and then a suspension.
//
// For example, Alice is suspended while her id is made from her sub claim. An operator then sets spec.claims.user to email, so her next
// token has a new id, with no stored record. The token still has the same sub claim, which makes the old id an alias. The new id is
// therefore blocked, and Block.Suspended names the old one.
func (v View) judgeUser(given *User) (standing Standing, block Block) {
	u := *given
	if stored, ok := v.User(u.ID); ok && stored != given {
		u.copyMarks(stored)
		u.Sub = cmp.Or(u.Sub, stored.Sub)
	}
	inherit := func(from *User, inheritsDisabled, inheritsSuspended bool) {
		standing.IsBlocked = standing.IsBlocked || v.hasPendingRevocation(Subject{RevokeUser, from.ID})
		standing.RevokedIndex = max(standing.RevokedIndex, from.RevokedIndex)
		standing.RevokedTime = max(standing.RevokedTime, from.RevokedTime)
		switch {
		case from.Disabled && inheritsDisabled && block.Disabled == "":
			block = Block{Disabled: from.ID}
		case from.Suspended && inheritsSuspended:
			block = cmp.Or(block, Block{Suspended: from.ID})
		}
	}
	inherit(&u, true, true)
	_, hasSCIMUser := v.SCIMUserOf(u.ID)
	for _, alias := range v.AliasesOf(&u) {
		// A user with their own SCIM user does not inherit Disabled, because moving the SCIM user to a new id disables the old id.
		inherit(alias, !hasSCIMUser, true)
		if v.Has(FeatureAliasStanding) {
			u.AdmitIndex = max(u.AdmitIndex, alias.AdmitIndex) // the person may have been admitted before they had this id
			u.LiftIndex = max(u.LiftIndex, alias.LiftIndex)
		}
	}
	if !hasSCIMUser && store.Len(v.db, tableSCIMUsers)+store.Len(v.db, tableDeletedNames) > 0 {
		active, byName := v.matchByName(&u)
		for _, a := range active {
			if linked, ok := v.User(a.User); ok {
				inherit(linked, false, u.inheritsSuspensionOf(linked))
			}
		}
		// The user was last admitted by their provider, and not by an operator. That overrides inactive SCIM users, but must not lift a
		// suspension that the user inherits through them.
		if u.AdmitIndex > u.LiftIndex && !hasActiveMatch(v.db, &u, "") {
			for _, a := range v.MatchingSCIMUsers(&u) {
				if linked, ok := v.User(a.User); ok && u.inheritsSuspensionOf(linked) {
					inherit(linked, false, true)
				}
			}
		}
		if block.Disabled == "" {
			block = cmp.Or(byName, block)
		}
	}
	standing.IsBlocked = standing.IsBlocked || block != Block{}
	return standing, block
}

// subClaim returns the user's sub claim. For a user who has never signed in, that is a guess.
func (u *User) subClaim() string { return cmp.Or(u.Sub, u.Subject) }

// AliasesOf returns the other users of the same identity provider who have exactly the user's sub claim.
func (v View) AliasesOf(u *User) (aliases []*User) {
	sub := u.subClaim()
	if sub != u.Subject {
		if other, ok := v.User(UserID(u.IdP, sub)); ok && other.Sub == "" {
			aliases = append(aliases, other)
		}
	}
	if _, ok := store.First(v.db, usersBySub, sub); !ok { // the common case, which then allocates no iterator
		return aliases
	}
	others := slices.Collect(store.Lookup(v.db, usersBySub, sub))
	return append(aliases, slices.DeleteFunc(others, func(other *User) bool { return other.IdP != u.IdP || other.ID == u.ID })...)
}

// AreAliases reports whether commands treat two user ids as one person.
func (v View) AreAliases(id, other string) bool {
	return slices.ContainsFunc(v.aliasesToUpdate(id), func(alias *User) bool { return alias.ID == other })
}

// aliasesToUpdate returns the aliases to which a command about the user id also applies. Without FeatureAliasStanding there are none,
// because version 0.4.0 applies a command only to the user whom it names.
func (v View) aliasesToUpdate(id string) []*User {
	if id == "" || !v.Has(FeatureAliasStanding) {
		return nil
	}
	u, ok := v.User(id)
	if !ok {
		u = newUser(id)
	}
	return v.AliasesOf(u)
}

// withAliases returns a user's id, followed by those of aliasesToUpdate.
func (v View) withAliases(id string) []string {
	ids := []string{id}
	for _, alias := range v.aliasesToUpdate(id) {
		ids = append(ids, alias.ID)
	}
	return ids
}

// RevokedWith returns a user's id, followed by those of the stored users who inherit that user's revocations.
func (v View) RevokedWith(id string) []string {
	ids := v.withAliases(id)
	own, ok := v.SCIMUserOf(id)
	if !ok || !v.Has(FeatureAliasStanding) {
		return ids
	}
	// Include the users whom the SCIM user has already blocked by name, because their accounts may still be set aside.
	if !own.Active {
		return append(ids, filter(v.leaversNamedBy(own), func(leaver string) bool { return !slices.Contains(ids, leaver) })...)
	}
	for _, u := range append(findByMatchKeys(v.db, usersByMatchKey, own.matchKeys()), matchingUsers(v.db, own)...) {
		if _, hasSCIMUser := v.SCIMUserOf(u.ID); !hasSCIMUser && !slices.Contains(ids, u.ID) {
			ids = append(ids, u.ID)
		}
	}
	return ids
}
