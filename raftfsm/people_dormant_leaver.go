package raftfsm

import (
	"errors"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// A user id can have both a live and a dormant record. If the provider's issuer was changed by mistake, the two are probably one person,
// who must not regain access when the mistake is undone. So a command that ends access applies to both records, while a command that gives
// access applies only to the live one.

// DeactivateDormantSCIMUser deactivates a dormant SCIM user, and ends the access of the same person in the provider's other directories.
type DeactivateDormantSCIMUser struct {
	Time int64  `cbor:"1,keyasint"`
	IdP  string `cbor:"2,keyasint"`
	ID   string `cbor:"3,keyasint"`
	// AsideUntil is as in PutSCIMUser.
	AsideUntil int64 `cbor:"4,keyasint,omitempty"`
	// Deletes adds the effects of DeleteSCIMUser.
	Deletes bool `cbor:"5,keyasint,omitempty"`
}

func (c *DeactivateDormantSCIMUser) apply(tx *txn) (any, error) {
	a, ok := tx.view().DormantSCIMUser(c.IdP, c.ID)
	if _, hasProvider := tx.view().IdentityProvider(c.IdP); !ok || !hasProvider {
		return nil, ErrNotFound
	}
	d := departure{scimUser: a, time: c.Time, isDeletion: c.Deletes}
	if !c.Deletes {
		d.asideUntil = c.AsideUntil
	}
	if err := d.applyToLive(tx); err != nil {
		return nil, err
	}
	// Block the names in the live directory too. The leaver may call with a token of the new issuer without having a user record there.
	for _, name := range a.deletedNames(tx, c.Time) {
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
	case *PutSCIMUser:
		if old, ok := tx.view().SCIMUser(c.SCIMUser.ID); !c.SCIMUser.Active && (!ok || old.Active) {
			d = departure{scimUser: &c.SCIMUser, time: c.Time, asideUntil: c.AsideUntil}
		}
	case *DeleteSCIMUser:
		if old, ok := tx.view().SCIMUser(c.ID); ok {
			d = departure{scimUser: old, time: c.Time, isDeletion: true}
		}
	case *PutAccess:
		if c.Barred {
			d = departureOfUser(c.User, c.Time, c.AsideUntil)
			if _, hasProvider := tx.view().IdentityProvider(d.scimUser.IdP); !hasProvider && tx.view().HasDormantUser(c.User) {
				return nil, d.applyToDormant(tx)
			}
		}
	}
	value, err := command.apply(tx)
	if err != nil || d.scimUser == nil {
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
	erased, err := endDormantAccess(tx, d.scimUser.IdP, d.scimUser.personKeys(), c.Time, 0, func(private *txn) error {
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
	scimUser         *SCIMUser // names the person
	time, asideUntil int64
	isDeletion       bool // it destroys connected accounts even if the person has left before
}

func departureOfUser(user string, now, asideUntil int64) departure {
	return departure{scimUser: &SCIMUser{IdP: providerName(user), User: user}, time: now, asideUntil: asideUntil}
}

func (d departure) applyToDormant(tx *txn) error {
	_, err := endDormantAccess(tx, d.scimUser.IdP, d.scimUser.personKeys(), d.time, d.asideUntil, d.applyToLive)
	return err
}

func (d departure) applyToLive(tx *txn) error {
	users := tx.view().UsersOfPerson(d.scimUser)
	own, hasSCIMUser := tx.view().scimUserOfPerson(d.scimUser)
	if hasSCIMUser && own.Active {
		deactivate := &PutSCIMUser{Time: d.time, SCIMUser: *own, MatchByName: true, AsideUntil: d.asideUntil}
		deactivate.SCIMUser.Active = false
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
	if d.isDeletion && hasSCIMUser && own.ID == d.scimUser.ID {
		_, err := (&DeleteSCIMUser{Time: d.time, ID: own.ID}).apply(tx)
		return err
	}
	return nil
}

// scimUserOfPerson finds the live SCIM user of the person whom a SCIM user of any directory describes. SCIM users of two subjects belong
// to two people, even if they have the same name.
func (v View) scimUserOfPerson(a *SCIMUser) (*SCIMUser, bool) {
	if own, ok := v.SCIMUserOf(a.User); ok && a.User != "" {
		return own, true
	}
	named, ok := v.SCIMUserNamed(a.IdP, a.UserName)
	return named, ok && (a.User == "" || named.User == "")
}

// UsersOfPerson is AffectedUsers for a SCIM user that may be dormant.
func (v View) UsersOfPerson(a *SCIMUser) []string {
	users := v.AffectedUsers(a)
	if own, ok := v.scimUserOfPerson(a); ok {
		users = append(users, v.AffectedUsers(own)...)
	}
	slices.Sort(users)
	return slices.Compact(users)
}
