package raftfsm

import (
	"bytes"
	"iter"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Account is a user record that an identity provider provisions by SCIM (RFC 7643 section 4.1). It decides whether a User has access.
type Account struct {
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
	// Groups holds the sorted ids of the account's groups. PutAccount cannot set them: use PutMembers.
	Groups []string `cbor:"9,keyasint,omitempty"`
	// DeletedGroups holds the sorted names of groups that were deleted while the account was a member. PutAccount cannot set them.
	DeletedGroups []string `cbor:"110,keyasint,omitempty" since:"12"`
	// Emails holds the first MaxEmails email addresses in Attributes.
	Emails []string `cbor:"10,keyasint,omitempty"`
	// EndIndex is the log index at which the account was deactivated, if that also blocked users with a matching email or login.
	EndIndex uint64 `cbor:"11,keyasint,omitempty"`
	// FormerNames holds earlier values of UserName, ExternalID and Emails in lower case, oldest first. PutAccount computes them.
	FormerNames []string `cbor:"122,keyasint,omitempty" since:"12"`
	// ReactivateTime is when the account last became active again for the same holder, in Unix milliseconds. PutAccount computes it.
	ReactivateTime int64 `cbor:"140,keyasint,omitempty" since:"13"`
}

// MaxEmails limits Account.Emails.
const MaxEmails = 16

// mayHaveUnlistedEmails reports whether Attributes can have addresses that Emails lacks. The first release did not fill Emails.
func (a *Account) mayHaveUnlistedEmails() bool {
	return len(a.Emails) >= MaxEmails || len(a.Emails) == 0 && bytes.Contains(bytes.ToLower(a.Attributes), []byte(`"emails"`))
}

func accountName(idp, userName string) string { return idp + "\x00" + strings.ToLower(userName) }

// PutAccount creates or replaces an account and keeps its groups. It fails with ErrExists if another account has the same UserName or User.
// The linked user has access while the account is active. Deactivating the account has the effects of RevokeUser.
// accountholder.go has the exceptions for an account that passes to another person, and for a person who returns.
type PutAccount struct {
	Time    int64   `cbor:"1,keyasint"`
	Account Account `cbor:"2,keyasint"`
	Expect  Expect  `cbor:"3,keyasint,omitempty"`
	// MatchByName makes a deactivation also block users who have no account of their own and whose email or login matches this account.
	MatchByName bool `cbor:"4,keyasint,omitempty"`
	// AsideUntil is as in Revocation, for the users who become disabled.
	AsideUntil int64 `cbor:"116,keyasint,omitempty" since:"12"`
}

// PutAccess blocks or unblocks a user, overriding any account that matches only by email or login. It fails with ErrConflict if it
// contradicts the user's own account.
type PutAccess struct {
	Time   int64  `cbor:"1,keyasint"`
	User   string `cbor:"2,keyasint"`
	Barred bool   `cbor:"3,keyasint,omitempty"`
	// AsideUntil is as in Revocation, for the users who become disabled.
	AsideUntil int64 `cbor:"116,keyasint,omitempty" since:"12"`
	// LiftsSuspension is set if an operator unblocks the user, and not their identity provider.
	LiftsSuspension bool `cbor:"117,keyasint,omitempty" since:"12"`
}

// DeleteAccount removes an account and disables the linked user. It ends the grace period of an earlier deactivation.
type DeleteAccount struct {
	Time int64  `cbor:"1,keyasint"`
	ID   string `cbor:"2,keyasint"`
}

func (c *PutAccount) apply(tx *txn) (any, error) {
	a := &c.Account
	if !isValidName(a.ID) || !isValidName(a.IdP) || !isValidName(a.UserName) || a.User != "" && !strings.HasPrefix(a.User, UserID(a.IdP, "")) {
		return nil, ErrInvalid
	}
	if _, ok := store.Get(tx.db, tableProviders, a.IdP); !ok {
		return nil, ErrNotFound
	}
	if other, ok := store.First(tx.db, accountsByName, accountName(a.IdP, a.UserName)); ok && other.ID != a.ID {
		return nil, ErrExists
	}
	if err := c.removeEarlierAccount(tx); err != nil {
		return nil, err
	}
	var before *Meta
	var previousUser *User
	a.Groups, a.DeletedGroups, a.FormerNames = nil, nil, nil
	a.EndIndex, a.ReactivateTime = 0, 0
	old, exists := store.Get(tx.db, tableAccounts, a.ID)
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
	put(tx, tableAccounts, a)
	return nil, nil
}

func (c *DeleteAccount) apply(tx *txn) (any, error) {
	a, ok := store.Get(tx.db, tableAccounts, c.ID)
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
	case ok && u.Disabled && !enabled && u.BarredBy != "": // the user's own account is now the reason for the block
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

// Account finds an account by id.
func (v View) Account(id string) (*Account, bool) {
	return store.Get(v.db, tableAccounts, id)
}

// AccountOf finds the account that is linked to a user.
func (v View) AccountOf(user string) (*Account, bool) {
	return store.First(v.db, accountsByUser, user)
}

// AccountNamed finds an account by its UserName, ignoring case.
func (v View) AccountNamed(idp, userName string) (*Account, bool) {
	return store.First(v.db, accountsByName, accountName(idp, userName))
}

// Accounts lists all accounts by id.
func (v View) Accounts() iter.Seq[*Account] { return store.All(v.db, tableAccounts) }

// AccountsWithUnlistedEmails lists a provider's accounts that Named may not find by each of their email addresses.
func (v View) AccountsWithUnlistedEmails(idp string) iter.Seq[*Account] {
	return store.Lookup(v.db, accountsWithUnlistedEmails, idp)
}

// PageOfAccounts returns up to limit accounts of an identity provider by id, without the first skip, and the number of all its accounts.
func (v View) PageOfAccounts(idp string, skip, limit int) (page []*Account, total int) {
	return store.Page(v.db, accountsByProvider, idp, skip, limit)
}

// IsProvisioned reports whether SCIM manages a user, and so will report when they leave. Security events are no such promise: Okta sends
// none for a deactivation.
func (v View) IsProvisioned(u *User) bool {
	if p, ok := v.IdentityProvider(u.IdP); !ok || !p.Provisions() {
		return false
	}
	_, hasAccount := v.AccountOf(u.ID)
	return hasAccount
}
