package raftfsm

import (
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// EraseUser removes the personal data of a disabled user, with the inactive accounts that their identity provider has provisioned. The
// id, Sub and the marks of revocations stay, so that the user remains blocked. It fails with ErrConflict if the user is not disabled.
type EraseUser struct {
	Time int64  `cbor:"1,keyasint"`
	User string `cbor:"2,keyasint"`
}

func (c *EraseUser) apply(tx *txn) (any, error) {
	old, ok := store.Get(tx.db, tableUsers, c.User)
	switch {
	case !ok:
		return nil, ErrNotFound
	case !old.Disabled:
		return nil, ErrConflict
	}
	removeInactiveAccounts(tx, old)
	for _, held := range slices.Collect(store.Lookup(tx.db, credentialsBySubject, UserSubject(c.User))) {
		next := *held
		next.Account, next.Claims, next.Problem = "", "", "" // the last two can quote the authorization server
		put(tx, tableCredentials, &next)
	}
	old.withoutPersonalData().save(tx, c.Time)
	return nil, nil
}

// withoutPersonalData returns a copy of a user that has only the ids and the marks that decide about access.
func (u *User) withoutPersonalData() *User {
	return &User{
		Meta: u.Meta, ID: u.ID, IdP: u.IdP, Subject: u.Subject, Sub: u.Sub, Disabled: u.Disabled,
		RevokedIndex: u.RevokedIndex, RevokedTime: u.RevokedTime, GrantIndex: u.GrantIndex, AdmitIndex: u.AdmitIndex,
	}
}

// removeInactiveAccounts deletes the inactive accounts that are linked to a user, block them or have their name.
func removeInactiveAccounts(tx *txn, u *User) {
	accounts := findByMatchKeys(tx.db, accountsByMatchKey, u.matchKeys())
	own, _ := store.First(tx.db, accountsByUser, u.ID)
	barring, _ := store.Get(tx.db, tableAccounts, u.BarredBy)
	for _, a := range []*Account{own, barring} {
		if a != nil && !slices.Contains(accounts, a) {
			accounts = append(accounts, a)
		}
	}
	for _, a := range accounts {
		if a.Active {
			continue
		}
		remove(tx, tableAccounts, a)
	}
}
