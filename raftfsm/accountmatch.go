package raftfsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// A user is identified by the subject of their tokens, but some identity providers provision accounts without that subject. Microsoft Entra
// does so by default. Such an account is matched to users by email address or login name. A match is enough to block a user, but never
// grants access.

// matchKeys returns the index keys under which the user is matched with accounts.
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

// matchingUsers returns the users who match an account by email or login. It omits users who have their own account or match another active
// one, because a new employee may have been given the address of a former one.
func matchingUsers(db *store.DB, a *Account) []*User {
	return slices.DeleteFunc(findByMatchKeys(db, usersByMatchKey, a.blockingKeys()), func(u *User) bool {
		_, hasAccount := store.First(db, accountsByUser, u.ID)
		return hasAccount || hasActiveMatch(db, u, a.ID)
	})
}

// matchByName returns the active accounts that have a name of a user who has no account of their own. Only if there are none do former
// names count, and can an inactive or deleted account block the user.
func (v View) matchByName(u *User) (active []*Account, block Block) {
	keys := u.matchKeys()
	search := func(index store.Index[Account]) {
		for _, a := range findByMatchKeys(v.db, index, keys) {
			if a.Active {
				active = append(active, a)
			} else if cmp.Or(a.EndIndex, a.ModifyIndex) > u.AdmitIndex {
				block.Account = a.ID
			}
		}
	}
	search(accountsByMatchKey)
	if len(active) > 0 {
		return active, Block{}
	}
	search(accountsByFormerKey)
	block.HasDeletedName = block.Account == "" && v.hasDeletedName(keys, u.AdmitIndex)
	return active, block
}

// updateMatchingUsers blocks the matching users when an account is deactivated, and unblocks them when it is reactivated.
func (a *Account) updateMatchingUsers(tx *txn, now int64, old *Account, asideUntil int64) error {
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

func usersBlockedBy(db *store.DB, account string) []*User {
	return slices.Collect(store.Lookup(db, usersByBlockingAccount, account))
}

// leaversNamedBy returns the ids of the disabled users whom an inactive account blocks by name. A security event may have disabled one
// first, whose BarredBy is then empty.
func (v View) leaversNamedBy(a *Account) (ids []string) {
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

// blockUser revokes and disables a user. account is the matching account that causes the block, or empty if an operator does.
func blockUser(tx *txn, now int64, id, account string, asideUntil int64) error {
	if err := revokeUsers(tx, now, tx.view().withAliases(id), asideUntil); err != nil {
		return err
	}
	u, _ := store.Get(tx.db, tableUsers, id)
	next := *u
	next.Disabled, next.BarredBy = true, account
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
	if own, ok := store.First(tx.db, accountsByUser, c.User); ok && own.Active == c.Barred {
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

// admitAliases lifts the blocks that a user would inherit from their aliases. It fails with ErrConflict if an inactive account causes one.
func admitAliases(tx *txn, now int64, id string) error {
	_, hasAccount := tx.view().AccountOf(id)
	for _, alias := range tx.view().aliasesToUpdate(id) {
		switch linked, ok := tx.view().AccountOf(alias.ID); {
		case !ok || linked.Active:
			alias.admit(tx, now)
		case !hasAccount:
			return ErrConflict
		}
	}
	return nil
}

// BlockingAccount finds an inactive account that blocks a user by matching their email or login. The user does not need to have a record.
func (v View) BlockingAccount(u *User) (*Account, bool) {
	if _, hasAccount := v.AccountOf(u.ID); hasAccount {
		return nil, false
	}
	_, block := v.matchByName(u)
	return v.Account(block.Account)
}

// AffectedUsers lists the ids of the users whom an account affects: the linked user, and matching users whom it blocks or would block if
// it were deactivated. Users who began to match after the deactivation are different people and are not listed.
func (v View) AffectedUsers(a *Account) (users []string) {
	if a.User != "" {
		users = append(users, a.User)
	}
	others := usersBlockedBy(v.db, a.ID)
	if old, ok := v.Account(a.ID); !ok {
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

// MatchingAccounts returns the accounts at the user's identity provider that have or had the user's subject, email or login.
func (v View) MatchingAccounts(u *User) []*Account {
	keys := u.matchKeys()
	accounts := findByMatchKeys(v.db, accountsByMatchKey, keys)
	for _, a := range findByMatchKeys(v.db, accountsByFormerKey, keys) {
		if !slices.Contains(accounts, a) {
			accounts = append(accounts, a)
		}
	}
	return accounts
}

// Named returns the users and accounts of an identity provider with the given subject, email or login, ignoring case.
func (v View) Named(idp, name string) ([]*User, []*Account) {
	names := buildMatchKeys(idp, []string{name})
	return findByMatchKeys(v.db, usersByMatchKey, names), findByMatchKeys(v.db, accountsByMatchKey, names)
}
