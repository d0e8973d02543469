package raftfsm

import (
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// EraseUser removes the personal data of a disabled user and their aliases, with the inactive SCIM users that their identity provider has
// provisioned. The id, Sub, the marks of revocations and each DeletedName stay, so that the user remains blocked. It fails with ErrConflict
// if the user is not disabled.
type EraseUser struct {
	Time int64  `cbor:"1,keyasint"`
	User string `cbor:"2,keyasint"`
}

func (c *EraseUser) apply(tx *txn) (any, error) {
	old, ok := store.Get(tx.db, tableUsers, c.User)
	switch {
	case !ok:
		return nil, ErrNotFound
	case !old.Disabled && !(tx.view().Has(FeatureAliasStanding) && tx.view().BlockOf(old).Disabled != ""):
		return nil, ErrConflict
	}
	if err := old.erase(tx, c.Time); err != nil {
		return nil, err
	}
	for _, alias := range tx.view().aliasesToUpdate(c.User) {
		if tx.view().BlockOf(alias).Disabled == "" {
			continue // the person has an active SCIM user under this id
		}
		if err := alias.erase(tx, c.Time); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func (u *User) erase(tx *txn, now int64) error {
	if err := destroyAccountsAside(tx, now, u.ID); err != nil {
		return err
	}
	removeInactiveSCIMUsers(tx, now, u)
	eraseFromCredentials(tx, u.ID)
	eraseCallMarks(tx, u.ID)
	eraseServerSessions(tx, u.ID)
	next := u.withoutPersonalData()
	if tx.view().Has(FeatureLastingRevocationTimes) {
		next.RevokedTime = max(next.RevokedTime, now) // the identity provider may have issued tokens since the block
	}
	next.save(tx, now)
	return nil
}

func eraseFromCredentials(tx *txn, user string) {
	for _, held := range append(credentialsOfUser(tx, user), sharedAccountsConnectedBy(tx, user)...) {
		next := *held
		next.Account, next.Claims, next.Problem = "", "", "" // the last two can quote the authorization server
		put(tx, tableCredentials, &next)
	}
}

// withoutPersonalData returns a copy of a user that has only the ids and the marks that decide about access.
func (u *User) withoutPersonalData() *User {
	return &User{
		Meta: u.Meta, ID: u.ID, IdP: u.IdP, Subject: u.Subject, Sub: u.Sub, Disabled: u.Disabled, Suspended: u.Suspended,
		RevokedIndex: u.RevokedIndex, RevokedTime: u.RevokedTime, GrantIndex: u.GrantIndex, AdmitIndex: u.AdmitIndex, LiftIndex: u.LiftIndex,
		RefusedTime: u.RefusedTime, RefusalIsDemand: u.RefusalIsDemand,
	}
}

// removeInactiveSCIMUsers deletes the inactive SCIM users that are linked to a user, block them or have their name.
func removeInactiveSCIMUsers(tx *txn, now int64, u *User) {
	scimUsers := findByMatchKeys(tx.db, scimUsersByMatchKey, u.matchKeys())
	own, hasSCIMUser := store.First(tx.db, scimUsersByUser, u.ID)
	if !hasSCIMUser && len(scimUsers) == 0 { // otherwise a SCIM user that once had the name is another person's
		scimUsers = findByMatchKeys(tx.db, scimUsersByFormerKey, u.matchKeys())
	}
	barring, _ := store.Get(tx.db, tableSCIMUsers, u.BarredBy)
	for _, a := range []*SCIMUser{own, barring} {
		if a != nil && !slices.Contains(scimUsers, a) {
			scimUsers = append(scimUsers, a)
		}
	}
	for _, a := range scimUsers {
		if a.Active {
			continue
		}
		a.replaceWithDigests(tx, now)
	}
}
