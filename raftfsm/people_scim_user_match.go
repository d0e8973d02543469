package raftfsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// A user is identified by the subject of their tokens, but some identity providers provision SCIM users without that subject. Microsoft
// Entra does so by default. Such a SCIM user is matched to users by email address or login name. A match is enough to block a user, but
// never grants access.

// matchKeys returns the index keys under which the user is matched with SCIM users.
func (u *User) matchKeys() []string {
	return buildMatchKeys(u.IdP, []string{u.Subject, u.Sub, u.Email, u.Login})
}

func buildMatchKeys(idp string, names []string) []string {
	keys := make([]string, 0, len(names))
	for _, name := range names {
		if name != "" {
			keys = append(keys, idp+"\x00"+strings.ToLower(name))
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// findByMatchKeys returns the records that an index lists under any of the match keys, without duplicates.
func findByMatchKeys[T any](db *store.DB, index store.Index[T], names []string) (found []*T) {
	for _, name := range names {
		for r := range store.Lookup(db, index, name) {
			if !slices.Contains(found, r) {
				found = append(found, r)
			}
		}
	}
	return found
}

// matchingUsers returns the users who match a SCIM user by email or login. It omits users who have their own SCIM user or match another
// active one, because a new employee may have been given the address of a former one.
func matchingUsers(db *store.DB, a *SCIMUser) []*User {
	return slices.DeleteFunc(findByMatchKeys(db, usersByMatchKey, a.blockingKeys()), func(u *User) bool {
		_, hasSCIMUser := store.First(db, scimUsersByUser, u.ID)
		return hasSCIMUser || hasActiveMatch(db, u, a.ID)
	})
}

// matchByName matches a user who has no SCIM user of their own against SCIM users by name. If active SCIM users have one of the user's
// names now, it returns them and no block. Otherwise it also searches former names, and returns a block if a matching SCIM user was
// deactivated or deleted after the user's last admission.
func (v View) matchByName(u *User) (active []*SCIMUser, block Block) {
	keys := u.matchKeys()
	search := func(index store.Index[SCIMUser]) {
		for _, a := range findByMatchKeys(v.db, index, keys) {
			if a.Active {
				active = append(active, a)
			} else if cmp.Or(a.EndIndex, a.ModifyIndex) > u.AdmitIndex {
				block.SCIMUser = a.ID
			}
		}
	}
	search(scimUsersByMatchKey)
	if len(active) > 0 {
		return active, Block{}
	}
	search(scimUsersByFormerKey)
	block.HasDeletedName = block.SCIMUser == "" && v.hasDeletedName(keys, u.AdmitIndex)
	return active, block
}

// updateMatchingUsers blocks the matching users when a SCIM user is deactivated, and unblocks them when it is reactivated.
func (a *SCIMUser) updateMatchingUsers(tx *txn, now int64, old *SCIMUser, asideUntil int64) error {
	if a.Active {
		for _, u := range usersBlockedBy(tx.db, a.ID) {
			u.enable(tx, now)
		}
		return nil
	}
	if old != nil && !old.Active {
		return nil // already inactive: a user who matches only now is a different person
	}
	a.EndIndex = tx.index
	for _, u := range matchingUsers(tx.db, a) {
		if u.Disabled {
			continue
		}
		if err := blockUser(tx, now, u.ID, a.ID, asideUntil); err != nil {
			return err
		}
	}
	return nil
}

func usersBlockedBy(db *store.DB, scimUser string) []*User {
	return slices.Collect(store.Lookup(db, usersByBlockingSCIMUser, scimUser))
}

// leaversNamedBy returns the ids of the disabled users whom an inactive SCIM user blocks by name. A security event may have disabled one
// first, whose BarredBy is then empty.
func (v View) leaversNamedBy(a *SCIMUser) (ids []string) {
	for _, u := range usersBlockedBy(v.db, a.ID) {
		ids = append(ids, u.ID)
	}
	for _, u := range matchingUsers(v.db, a) {
		if u.Disabled && u.BarredBy == "" && u.AdmitIndex < a.EndIndex {
			ids = append(ids, u.ID)
		}
	}
	return ids
}

// blockUser revokes and disables a user. scimUser is the matching SCIM user that causes the block, or empty if an operator does.
func blockUser(tx *txn, now int64, id, scimUser string, asideUntil int64) error {
	if err := revokeUsers(tx, now, tx.view().withAliases(id), asideUntil); err != nil {
		return err
	}
	u, _ := store.Get(tx.db, tableUsers, id)
	next := *u
	next.Disabled, next.BarredBy = true, scimUser
	next.save(tx, now)
	return nil
}

func (u *User) enable(tx *txn, now int64) {
	next := *u
	next.Disabled = false
	next.BarredBy = ""
	next.GrantIndex = tx.index
	next.RestoreTime = 0
	next.save(tx, now)
}

func (c *PutAccess) apply(tx *txn) (any, error) {
	if own, ok := store.First(tx.db, scimUsersByUser, c.User); ok && own.Active == c.Barred {
		return nil, ErrConflict
	}
	u, ok := store.Get(tx.db, tableUsers, c.User)
	if c.Barred {
		if ok && u.Disabled {
			return nil, nil
		}
		return nil, blockUser(tx, c.Time, c.User, "", c.AsideUntil)
	}
	if !ok {
		u = newUser(c.User)
		if _, ok := store.Get(tx.db, tableProviders, u.IdP); !ok || !isValidName(u.Subject) {
			return nil, ErrNotFound
		}
	}
	u.admit(tx, c.Time)
	if err := admitAliases(tx, c.Time, c.User); err != nil {
		return nil, err
	}
	if c.LiftsSuspension {
		liftSuspension(tx, c.Time, c.User)
	}
	return nil, nil
}

func (u *User) admit(tx *txn, now int64) {
	next := *u
	next.AdmitIndex = tx.index
	next.enable(tx, now)
}

// admitAliases lifts the blocks that a user would inherit from their aliases. It fails with ErrConflict if an inactive SCIM user causes
// one.
func admitAliases(tx *txn, now int64, id string) error {
	_, hasSCIMUser := tx.view().SCIMUserOf(id)
	for _, alias := range tx.view().aliasesToUpdate(id) {
		switch linked, ok := tx.view().SCIMUserOf(alias.ID); {
		case !ok || linked.Active:
			alias.admit(tx, now)
		case !hasSCIMUser:
			return ErrConflict
		}
	}
	return nil
}

// BlockingSCIMUser finds an inactive SCIM user that blocks a user by matching their email or login. The user does not need to have a
// record.
func (v View) BlockingSCIMUser(u *User) (*SCIMUser, bool) {
	if _, hasSCIMUser := v.SCIMUserOf(u.ID); hasSCIMUser {
		return nil, false
	}
	_, block := v.matchByName(u)
	return v.SCIMUser(block.SCIMUser)
}

// AffectedUsers lists the ids of the users whom a SCIM user affects: the linked user, and matching users whom it blocks or would block if
// it were deactivated. Users who began to match after the deactivation are different people and are not listed.
func (v View) AffectedUsers(a *SCIMUser) (users []string) {
	if a.User != "" {
		users = append(users, a.User)
	}
	others := usersBlockedBy(v.db, a.ID)
	if old, ok := v.SCIMUser(a.ID); !ok {
		others = append(others, matchingUsers(v.db, a)...)
	} else if old.Active {
		next := *a
		next.FormerNames = v.formerNames(a, old)
		others = append(others, matchingUsers(v.db, &next)...)
	}
	for _, u := range others {
		if !slices.Contains(users, u.ID) {
			users = append(users, u.ID)
		}
	}
	return users
}

// MatchingSCIMUsers returns the SCIM users at the user's identity provider that have or had the user's subject, email or login.
func (v View) MatchingSCIMUsers(u *User) []*SCIMUser {
	keys := u.matchKeys()
	scimUsers := findByMatchKeys(v.db, scimUsersByMatchKey, keys)
	for _, a := range findByMatchKeys(v.db, scimUsersByFormerKey, keys) {
		if !slices.Contains(scimUsers, a) {
			scimUsers = append(scimUsers, a)
		}
	}
	return scimUsers
}

// Named returns the users and SCIM users of an identity provider with the given subject, email or login, ignoring case.
func (v View) Named(idp, name string) ([]*User, []*SCIMUser) {
	names := buildMatchKeys(idp, []string{name})
	return findByMatchKeys(v.db, usersByMatchKey, names), findByMatchKeys(v.db, scimUsersByMatchKey, names)
}
