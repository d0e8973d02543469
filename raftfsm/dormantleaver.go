package raftfsm

import (
	"errors"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// After a mistyped issuer, the live and the dormant holder of an id are probably one person. Whatever ends access therefore reaches both.
// Nothing that gives access reaches a dormant record.

// DeactivateDormantAccount deactivates a dormant account, and ends the access of the same person in the provider's other directories.
type DeactivateDormantAccount struct {
	Time int64  `cbor:"1,keyasint"`
	IdP  string `cbor:"2,keyasint"`
	ID   string `cbor:"3,keyasint"`
	// AsideUntil is as in PutAccount.
	AsideUntil int64 `cbor:"4,keyasint,omitempty"`
	// Deletes adds the effects of DeleteAccount.
	Deletes bool `cbor:"5,keyasint,omitempty"`
}

func (c *DeactivateDormantAccount) apply(tx *txn) (any, error) {
	a, ok := tx.view().DormantAccount(c.IdP, c.ID)
	if _, hasProvider := tx.view().IdentityProvider(c.IdP); !ok || !hasProvider {
		return nil, ErrNotFound
	}
	d := departure{account: a, time: c.Time, isDeletion: c.Deletes}
	if !c.Deletes {
		d.asideUntil = c.AsideUntil
	}
	if err := d.applyToLive(tx); err != nil {
		return nil, err
	}
	for _, name := range a.deletedNames(tx, c.Time) { // the leaver may use an app at the new issuer without having signed in
		putDeletedName(tx, *name)
	}
	return nil, d.applyToDormant(tx)
}

// applyToAllHolders applies a command. If it deactivates, blocks or erases a person, it does the same to their dormant records.
func applyToAllHolders(tx *txn, command Command) (any, error) {
	if store.Len(tx.db, tableDormant) == 0 {
		return command.apply(tx)
	}
	var d departure
	switch c := command.(type) {
	case *EraseUser:
		return nil, c.applyToAllHolders(tx)
	case *PutAccount:
		if old, ok := tx.view().Account(c.Account.ID); !c.Account.Active && (!ok || old.Active) {
			d = departure{account: &c.Account, time: c.Time, asideUntil: c.AsideUntil}
		}
	case *DeleteAccount:
		if old, ok := tx.view().Account(c.ID); ok {
			d = departure{account: old, time: c.Time, isDeletion: true}
		}
	case *PutAccess:
		if c.Barred {
			d = departureOfUser(c.User, c.Time, c.AsideUntil)
			if _, hasProvider := tx.view().IdentityProvider(d.account.IdP); !hasProvider && tx.view().HasDormantUser(c.User) {
				return nil, d.applyToDormant(tx)
			}
		}
	}
	value, err := command.apply(tx)
	if err != nil || d.account == nil {
		return value, err
	}
	return value, d.applyToDormant(tx)
}

// applyToAllHolders revokes the live and the dormant users who have an id.
func (r *Revocation) applyToAllHolders(tx *txn, now int64) error {
	u := newUser(r.Subject)
	revoked, err := endDormantAccess(tx, u.IdP, u.matchKeys(), now, r.AsideUntil, func(tx *txn) error { return r.applyToUser(tx, now) })
	if err != nil {
		return err
	}
	if err := r.applyToUser(tx, now); len(revoked) == 0 || !errors.Is(err, ErrNotFound) { // a pruned provider has no live users
		return err
	}
	return nil
}

// applyToAllHolders erases the live and the dormant users who have an id. If there is a live one, only that one must be disabled.
func (c *EraseUser) applyToAllHolders(tx *txn) error {
	_, isLive := tx.view().User(c.User)
	if isLive || !tx.view().HasDormantUser(c.User) {
		if _, err := c.apply(tx); err != nil {
			return err
		}
	}
	d := departureOfUser(c.User, c.Time, 0)
	d.isDeletion = true
	erased, err := endDormantAccess(tx, d.account.IdP, d.account.personKeys(), c.Time, 0, func(private *txn) error {
		switch u, ok := private.view().User(c.User); {
		case !ok:
			return nil
		case !isLive && private.view().BlockOf(u).Disabled == "":
			return ErrConflict
		}
		if err := d.applyToLive(private); err != nil {
			return err
		}
		_, err := c.apply(private)
		return err
	})
	for _, user := range erased {
		if _, hasNamesake := tx.view().User(user); !hasNamesake {
			eraseFromCredentials(tx, user)
		}
	}
	return err
}

// departure carries the end of a person's access from one directory of a provider to another.
type departure struct {
	account          *Account // names the person
	time, asideUntil int64
	isDeletion       bool // it destroys connected accounts even if the person has left before
}

func departureOfUser(user string, now, asideUntil int64) departure {
	return departure{account: &Account{IdP: providerName(user), User: user}, time: now, asideUntil: asideUntil}
}

func (d departure) applyToDormant(tx *txn) error {
	_, err := endDormantAccess(tx, d.account.IdP, d.account.personKeys(), d.time, d.asideUntil, d.applyToLive)
	return err
}

func (d departure) applyToLive(tx *txn) error {
	users := tx.view().UsersOfPerson(d.account)
	own, hasAccount := tx.view().accountOfPerson(d.account)
	if hasAccount && own.Active {
		deactivate := &PutAccount{Time: d.time, Account: *own, MatchByName: true, AsideUntil: d.asideUntil}
		deactivate.Account.Active = false
		if _, err := deactivate.apply(tx); err != nil {
			return err
		}
	}
	for _, id := range users {
		var err error
		if u, ok := tx.view().User(id); !ok || !u.Disabled {
			err = blockUser(tx, d.time, id, "", d.asideUntil)
		} else if d.isDeletion {
			err = revokeUsers(tx, d.time, tx.view().withAliases(id), 0)
		}
		if err != nil {
			return err
		}
	}
	if d.isDeletion && hasAccount && own.ID == d.account.ID {
		_, err := (&DeleteAccount{Time: d.time, ID: own.ID}).apply(tx)
		return err
	}
	return nil
}

// accountOfPerson finds the live account of the person whom an account of any directory describes. Accounts of two subjects belong to two
// people, even if they have the same name.
func (v View) accountOfPerson(a *Account) (*Account, bool) {
	if own, ok := v.AccountOf(a.User); ok && a.User != "" {
		return own, true
	}
	named, ok := v.AccountNamed(a.IdP, a.UserName)
	return named, ok && (a.User == "" || named.User == "")
}

// UsersOfPerson is AffectedUsers for an account that may be dormant.
func (v View) UsersOfPerson(a *Account) []string {
	users := v.AffectedUsers(a)
	if own, ok := v.accountOfPerson(a); ok {
		users = append(users, v.AffectedUsers(own)...)
	}
	slices.Sort(users)
	return slices.Compact(users)
}
