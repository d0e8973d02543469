package raftfsm

import (
	"bytes"
	"iter"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// SCIMUser is a user record that an identity provider provisions by SCIM (RFC 7643 section 4.1). It decides whether a User has access.
type SCIMUser struct {
	Meta       `cbor:"1,keyasint"`
	ID         string `cbor:"2,keyasint"` // unique across all identity providers
	IdP        string `cbor:"3,keyasint"`
	UserName   string `cbor:"4,keyasint"` // unique within the identity provider, ignoring case
	ExternalID string `cbor:"5,keyasint,omitempty"`
	// User is the id of the linked User. It is empty if the identity provider does not provision the user's subject.
	User   string `cbor:"6,keyasint,omitempty"`
	Active bool   `cbor:"7,keyasint,omitempty"`
	// Attributes is a JSON object with the remaining SCIM attributes.
	Attributes []byte `cbor:"8,keyasint,omitempty"`
	// Groups holds the sorted ids of the SCIM user's groups. PutSCIMUser cannot set them: use PutMembers.
	Groups []string `cbor:"9,keyasint,omitempty"`
	// DeletedGroups holds the sorted names of groups that were deleted while the SCIM user was a member. PutSCIMUser cannot set them.
	DeletedGroups []string `cbor:"110,keyasint,omitempty" since:"12"`
	// Emails holds the first MaxEmails email addresses in Attributes.
	Emails []string `cbor:"10,keyasint,omitempty"`
	// EndIndex is the log index at which the SCIM user was deactivated, if that also blocked users with a matching email or login.
	EndIndex uint64 `cbor:"11,keyasint,omitempty"`
	// FormerNames holds earlier values of UserName, ExternalID and Emails in lower case, oldest first. PutSCIMUser computes them.
	FormerNames []string `cbor:"122,keyasint,omitempty" since:"12"`
	// ReactivateTime is when the SCIM user last became active again for the same holder, in Unix milliseconds. PutSCIMUser computes it.
	ReactivateTime int64 `cbor:"140,keyasint,omitempty" since:"13"`
}

// MaxEmails limits SCIMUser.Emails.
const MaxEmails = 16

// mayHaveUnlistedEmails reports whether Attributes can have addresses that Emails lacks. The first release did not fill Emails.
func (a *SCIMUser) mayHaveUnlistedEmails() bool {
	return len(a.Emails) >= MaxEmails || (len(a.Emails) == 0 && bytes.Contains(bytes.ToLower(a.Attributes), []byte(`"emails"`)))
}

func scimUserName(idp, userName string) string { return idp + "\x00" + strings.ToLower(userName) }

// PutSCIMUser creates or replaces a SCIM user and keeps its groups. It fails with ErrExists if another SCIM user has the same UserName or
// User. The linked user has access while the SCIM user is active. Deactivating the SCIM user has the effects of RevokeUser.
// people_scim_user_holder.go has the exceptions for a SCIM user that passes to another person, and for a person who returns.
type PutSCIMUser struct {
	Time     int64    `cbor:"1,keyasint"`
	SCIMUser SCIMUser `cbor:"2,keyasint"`
	Expect   Expect   `cbor:"3,keyasint,omitempty"`
	// MatchByName makes a deactivation also block users who have no SCIM user of their own and whose email or login matches this SCIM user.
	MatchByName bool `cbor:"4,keyasint,omitempty"`
	// AsideUntil is as in Revocation, for the users who become disabled.
	AsideUntil int64 `cbor:"116,keyasint,omitempty" since:"12"`
}

// PutAccess blocks or unblocks a user, overriding any SCIM user that matches only by email or login. It fails with ErrConflict if it
// contradicts the user's own SCIM user.
type PutAccess struct {
	Time   int64  `cbor:"1,keyasint"`
	User   string `cbor:"2,keyasint"`
	Barred bool   `cbor:"3,keyasint,omitempty"`
	// AsideUntil is as in Revocation, for the users who become disabled.
	AsideUntil int64 `cbor:"116,keyasint,omitempty" since:"12"`
	// LiftsSuspension is set if an operator unblocks the user, and not their identity provider.
	LiftsSuspension bool `cbor:"117,keyasint,omitempty" since:"12"`
}

// DeleteSCIMUser removes a SCIM user and disables the linked user. It ends the grace period of an earlier deactivation.
type DeleteSCIMUser struct {
	Time int64  `cbor:"1,keyasint"`
	ID   string `cbor:"2,keyasint"`
}

func (c *PutSCIMUser) apply(tx *txn) (any, error) {
	a := &c.SCIMUser
	if !isValidName(a.ID) || !isValidName(a.IdP) || !isValidName(a.UserName) {
		return nil, ErrInvalid
	}
	if a.User != "" && !strings.HasPrefix(a.User, UserID(a.IdP, "")) {
		return nil, ErrInvalid
	}
	if _, ok := store.Get(tx.db, tableProviders, a.IdP); !ok {
		return nil, ErrNotFound
	}
	if other, ok := store.First(tx.db, scimUsersByName, scimUserName(a.IdP, a.UserName)); ok && other.ID != a.ID {
		return nil, ErrExists
	}
	if err := c.removeEarlierSCIMUser(tx); err != nil {
		return nil, err
	}
	var before *Meta
	var previousUser *User
	a.Groups, a.DeletedGroups, a.FormerNames = nil, nil, nil
	a.EndIndex, a.ReactivateTime = 0, 0
	old, exists := store.Get(tx.db, tableSCIMUsers, a.ID)
	if exists {
		if old.IdP != a.IdP {
			return nil, ErrExists
		}
		before = &old.Meta
		previousUser, _ = tx.view().User(old.User)
	}
	if err := stamp(tx, c.Time, &a.Meta, before, c.Expect); err != nil {
		return nil, err
	}
	if exists {
		isHandover := tx.view().isHandover(old, a, c.Time)
		a.carryOver(tx.view(), old, isHandover, c.Time)
		if err := c.releasePreviousUser(tx, old, isHandover); err != nil {
			return nil, err
		}
	}
	if err := setAccess(tx, c.Time, a.User, a.Active, c.AsideUntil); err != nil {
		return nil, err
	}
	passOnRevocation(tx, c.Time, previousUser, a.User)
	if c.MatchByName {
		if err := a.updateMatchingUsers(tx, c.Time, old, c.AsideUntil); err != nil {
			return nil, err
		}
	}
	put(tx, tableSCIMUsers, a)
	return nil, nil
}

func (c *DeleteSCIMUser) apply(tx *txn) (any, error) {
	a, ok := store.Get(tx.db, tableSCIMUsers, c.ID)
	if !ok {
		return nil, ErrNotFound
	}
	if err := setAccess(tx, c.Time, a.User, false, 0); err != nil {
		return nil, err
	}
	for _, user := range append(tx.view().AffectedUsers(a), tx.view().leaversNamedBy(a)...) {
		if err := destroyAccountsAside(tx, c.Time, user); err != nil {
			return nil, err
		}
	}
	a.replaceWithDigests(tx, c.Time)
	return nil, nil
}

// setAccess enables or disables a user, who may never have signed in. Enabling a user does not restore revoked tokens or sessions.
func setAccess(tx *txn, now int64, id string, enabled bool, asideUntil int64) error {
	if id == "" {
		return nil
	}
	u, ok := store.Get(tx.db, tableUsers, id)
	switch {
	case ok && u.Disabled && !enabled && u.BarredBy != "": // the user's own SCIM user is now the reason for the block
		next := *u
		next.BarredBy = ""
		next.save(tx, now)
		return nil
	case ok && !u.Disabled && enabled && u.RestoreTime != 0:
		next := *u
		next.RestoreTime = 0
		next.save(tx, now)
		return nil
	case ok && u.Disabled != enabled:
		return nil
	case !enabled:
		if err := revokeUsers(tx, now, tx.view().withAliases(id), asideUntil); err != nil {
			return err
		}
		u, _ = store.Get(tx.db, tableUsers, id)
	case !ok:
		u = newUser(id)
	}
	if enabled {
		u.enable(tx, now)
		return nil
	}
	next := *u
	next.Disabled = true
	next.save(tx, now)
	return nil
}

func newUser(id string) *User {
	idp, subject, _ := strings.Cut(id, "#")
	return &User{ID: id, IdP: idp, Subject: subject}
}

// SCIMUser finds a SCIM user by id.
func (v View) SCIMUser(id string) (*SCIMUser, bool) {
	return store.Get(v.db, tableSCIMUsers, id)
}

// SCIMUserOf finds the SCIM user that is linked to a user.
func (v View) SCIMUserOf(user string) (*SCIMUser, bool) {
	return store.First(v.db, scimUsersByUser, user)
}

// SCIMUserNamed finds a SCIM user by its UserName, ignoring case.
func (v View) SCIMUserNamed(idp, userName string) (*SCIMUser, bool) {
	return store.First(v.db, scimUsersByName, scimUserName(idp, userName))
}

// SCIMUsers lists all SCIM users by id.
func (v View) SCIMUsers() iter.Seq[*SCIMUser] { return store.All(v.db, tableSCIMUsers) }

// SCIMUsersWithUnlistedEmails lists a provider's SCIM users that Named may not find by each of their email addresses.
func (v View) SCIMUsersWithUnlistedEmails(idp string) iter.Seq[*SCIMUser] {
	return store.Lookup(v.db, scimUsersWithUnlistedEmails, idp)
}

// PageOfSCIMUsers returns up to limit SCIM users of an identity provider by id, without the first skip, and the number of all its SCIM
// users.
func (v View) PageOfSCIMUsers(idp string, skip, limit int) (page []*SCIMUser, total int) {
	return store.Page(v.db, scimUsersByProvider, idp, skip, limit)
}

// IsProvisioned reports whether SCIM manages a user, and so will report when they leave. Security events are no such promise: Okta sends
// none for a deactivation.
func (v View) IsProvisioned(u *User) bool {
	if p, ok := v.IdentityProvider(u.IdP); !ok || !p.Provisions() {
		return false
	}
	_, hasSCIMUser := v.SCIMUserOf(u.ID)
	return hasSCIMUser
}
