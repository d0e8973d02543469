package raftfsm

import (
	"iter"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// User is a person who signs in through an identity provider.
type User struct {
	Meta      `cbor:"1,keyasint"`
	ID        string `cbor:"2,keyasint"` // UserID(IdP, Subject)
	IdP       string `cbor:"3,keyasint"`
	Subject   string `cbor:"4,keyasint"`
	Name      string `cbor:"5,keyasint,omitempty"`
	Email     string `cbor:"6,keyasint,omitempty"`
	LoginTime int64  `cbor:"7,keyasint,omitempty"` // Unix milliseconds
	// RevokedIndex invalidates all of the user's tokens and sessions that were created at or before this log index. RevokedTime, in Unix
	// milliseconds, does the same for tokens that the identity provider issued.
	RevokedIndex uint64 `cbor:"8,keyasint,omitempty"`
	RevokedTime  int64  `cbor:"9,keyasint,omitempty"`
	// Disabled is true while the user is blocked, by their identity provider or by an operator.
	Disabled bool `cbor:"10,keyasint,omitempty"`
	// Suspended is an operator's block, which the identity provider cannot lift. Use View.StandingOf to decide about access.
	Suspended bool `cbor:"115,keyasint,omitempty" since:"12"`
	// LiftIndex is the log index at which an operator last admitted the user. Unlike AdmitIndex, a provider's event does not raise it.
	LiftIndex uint64 `cbor:"121,keyasint,omitempty" since:"12"`
	// GrantIndex is the log index at which the user last signed in or was enabled again.
	GrantIndex uint64 `cbor:"11,keyasint,omitempty"`
	// Groups holds the groups reported at the last sign-in, at GroupsTime in Unix milliseconds. If none could be determined, GroupsTime is 0
	// and GroupsProblem gives the reason. A revocation clears only GroupsTime, after which Groups can take access away but not give it.
	Groups        []string `cbor:"12,keyasint,omitempty"`
	GroupsTime    int64    `cbor:"13,keyasint,omitempty"`
	GroupsProblem string   `cbor:"14,keyasint,omitempty"`
	// Claims holds the values of IdentityProvider.Attributes from the last sign-in. An empty value marks an unreadable claim.
	Claims map[string]string `cbor:"15,keyasint,omitempty"`
	// Sub is the sub claim, if UserClaim takes Subject from another claim. Logouts and security events identify users by sub.
	Sub string `cbor:"16,keyasint,omitempty"`
	// Login is the user's login name at the identity provider. It is used to match SCIM users.
	Login string `cbor:"17,keyasint,omitempty"`
	// BarredBy is the id of the inactive SCIM user that disabled the user by matching their email or login, if that is the cause.
	BarredBy string `cbor:"18,keyasint,omitempty"`
	// AdmitIndex is the log index at which an operator unblocked the user. Matching SCIM users that were deactivated earlier no longer block
	// them.
	AdmitIndex uint64 `cbor:"19,keyasint,omitempty"`
	// ClaimsTime is the ObtainTime of the last refresh of the sign-in whose claims were read. See UpdateUserClaims and ConfirmUserClaims.
	ClaimsTime int64 `cbor:"20,keyasint,omitempty"`
	// EmailVerified is true if the identity provider has said that it verified Email. Some providers never say so.
	EmailVerified bool `cbor:"25,keyasint,omitempty" since:"11"`
	// RestoreTime is when the user came back from a backup or a disk snapshot, in Unix milliseconds. A sign-in, SCIM and an admission clear
	// it. See View.IsUnconfirmed.
	RestoreTime int64 `cbor:"26,keyasint,omitempty" since:"12"`
	// RefusedTime is when the identity provider refused to refresh the user's sign-in, in Unix milliseconds. Only a sign-in clears it. Use
	// View.RefusedTime to decide about access.
	RefusedTime int64 `cbor:"140,keyasint,omitempty" since:"13"`
	// RefusalIsDemand is set if that refusal only demanded something that the user can give at a sign-in, such as consent or a second factor.
	// Their self-issued tokens are then paused instead of revoked.
	RefusalIsDemand bool `cbor:"151,keyasint,omitempty" since:"14"`
	// RepeatedClaims names the claims that refreshes have carried since the last sign-in. See View.RepeatsClaim.
	RepeatedClaims []string `cbor:"141,keyasint,omitempty" since:"13"`
}

// IsUnconfirmed reports whether a user was restored, and the identity provider has not vouched for them since. They may have left after the
// backup.
func (v View) IsUnconfirmed(u *User) bool {
	if u.RestoreTime == 0 {
		return false
	}
	signIn, ok := v.SignInOf(u)
	return !ok || signIn.ObtainTime <= u.RestoreTime
}

// UserID returns the id of a user. Identity provider names cannot contain "#".
func UserID(idp, subject string) string { return idp + "#" + subject }

// PutUser records the details that an identity provider reports about a user.
type PutUser struct {
	Time int64 `cbor:"1,keyasint"`
	User User  `cbor:"2,keyasint"`
}

// save stores a new or modified copy of a user and updates its Meta.
func (u *User) save(tx *txn, now int64) {
	if u.CreateIndex == 0 {
		u.CreateIndex, u.CreateTime = tx.index, now
	}
	u.ModifyIndex, u.ModifyTime = tx.index, now
	put(tx, tableUsers, u)
}

// copyMarks copies the fields that decide about access. An identity provider's claims never change them.
func (u *User) copyMarks(from *User) {
	u.RevokedIndex, u.RevokedTime = from.RevokedIndex, from.RevokedTime
	u.GrantIndex, u.AdmitIndex = from.GrantIndex, from.AdmitIndex
	u.Disabled, u.BarredBy = from.Disabled, from.BarredBy
	u.Suspended, u.LiftIndex = from.Suspended, from.LiftIndex
	u.RefusedTime = from.RefusedTime
	u.RefusalIsDemand = from.RefusalIsDemand
}

func (c *PutUser) apply(tx *txn) (any, error) { return nil, putUser(tx, c.Time, &c.User) }

func putUser(tx *txn, now int64, u *User) error {
	if !isValidName(u.IdP) || !isValidName(u.Subject) || u.ID != UserID(u.IdP, u.Subject) {
		return ErrInvalid
	}
	if _, ok := store.Get(tx.db, tableProviders, u.IdP); !ok {
		return ErrNotFound
	}
	var before *Meta
	u.copyMarks(&User{})
	if old, ok := store.Get(tx.db, tableUsers, u.ID); ok {
		before = &old.Meta
		u.copyMarks(old)
	}
	if err := stamp(tx, now, &u.Meta, before, nil); err != nil {
		return err
	}
	put(tx, tableUsers, u)
	return nil
}

// revokeUser revokes all of a user's sessions, tokens, authorizations and credentials. It creates a record for a user who has never signed
// in, so that tokens which the identity provider issued earlier are refused. Accounts are set aside, unless asideUntil is 0.
func revokeUser(tx *txn, now int64, id string, asideUntil int64) error {
	held := credentialsOfUser(tx, id)
	hadAccountsAside := slices.ContainsFunc(held, func(c *Credential) bool { return c.Aside != nil })
	if asideUntil != 0 {
		setUserAccountsAside(tx, now, id, asideUntil)
	} else if _, err := dropAside(tx, held, CredentialRevoked, now); err != nil {
		return err
	}
	u, ok := store.Get(tx.db, tableUsers, id)
	if !ok {
		u = newUser(id)
		_, hasProvider := store.Get(tx.db, tableProviders, u.IdP)
		switch {
		case !hasProvider && hadAccountsAside:
			return nil // the provider was pruned, and nothing else is left of the user
		case !hasProvider, !isValidName(u.Subject):
			return ErrNotFound
		}
	}
	revokeSelfIssued(tx, now, tx.view().GatewayTokensFor(id))
	deleteSessionsAndGrants(tx, id)
	for f := range store.Lookup(tx.db, flowsByUser, id) {
		f.delete(tx)
	}
	for c := range tx.view().CredentialsOf(UserSubject(id)) {
		if c.State == CredentialRevoked || c.Aside != nil || (c.IsIdentity() && c.State == CredentialEnded) {
			continue
		}
		next := *c
		if err := next.dropTokens(tx, CredentialRevoked); err != nil {
			return err
		}
		next.RevokedIndex = tx.index
		next.save(tx, now)
	}
	if err := revokeAdminTokens(tx, now, store.Lookup(tx.db, adminTokensByUser, id)); err != nil {
		return err
	}
	markTokensSeenBy(tx, now, id)
	next := *u
	next.RevokedIndex, next.RevokedTime = tx.index, now
	if !tx.view().Has(FeatureGroupsOutlastRevocation) {
		next.Groups = nil
	}
	next.GroupsTime = 0
	next.GroupsProblem = ""
	next.save(tx, now)
	return nil
}

// deleteSessionsAndGrants deletes a user's browser sessions, and the codes and authorizations of their clients.
func deleteSessionsAndGrants(tx *txn, id string) {
	for s := range store.Lookup(tx.db, sessionsByUser, id) {
		s.delete(tx)
	}
	removeEach(tx, tableCodes, store.Lookup(tx.db, codesByUser, id))
	removeEach(tx, tableAuthorized, store.Lookup(tx.db, authorizationsByUser, id))
}

// revokeLeaver is revokeUser for a person who may not come back, so that the tokens which they have issued are revoked too.
func revokeLeaver(tx *txn, now int64, id string, asideUntil int64) error {
	revokeIssuedBy(tx, now, id)
	return revokeUser(tx, now, id, asideUntil)
}

func revokeUsers(tx *txn, now int64, ids []string, asideUntil int64) error {
	for _, id := range ids {
		if err := revokeLeaver(tx, now, id, asideUntil); err != nil {
			return err
		}
	}
	return nil
}

// revokeSignIn ends the sessions, authorizations and self-issued tokens that came from one session at an identity provider. It succeeds
// even if there are none, because the provider's own tokens may refer to that session.
func revokeSignIn(tx *txn, now int64, provider string) error {
	idp, session, _ := strings.Cut(provider, "#")
	if _, ok := store.Get(tx.db, tableProviders, idp); !ok || !isValidName(session) {
		return ErrNotFound
	}
	for s := range tx.view().SessionsFrom(provider) {
		s.delete(tx)
	}
	removeEach(tx, tableCodes, store.Lookup(tx.db, codesBySignIn, provider))
	removeEach(tx, tableAuthorized, store.Lookup(tx.db, authorizationsBySignIn, provider))
	revokeSelfIssued(tx, now, tx.view().GatewayTokensFrom(provider))
	return nil
}

// User finds a user by id.
func (v View) User(id string) (*User, bool) { return store.Get(v.db, tableUsers, id) }

// Users lists all users by id.
func (v View) Users() iter.Seq[*User] { return store.All(v.db, tableUsers) }

// userRevoked reports whether an archived user was revoked after the backup, even if they have regained access since.
func (m *merge) userRevoked(id string) bool {
	if id == "" {
		return false
	}
	now, ok := m.current.User(id)
	then, _ := m.archive.User(id)
	switch {
	case m.revoked[subject{RevokeUser, id}]:
		return true
	case !ok:
		return false
	case m.sameLog && then != nil:
		return now.HasOwnBlock() || now.RevokedIndex != then.RevokedIndex
	default:
		return now.HasOwnBlock() || now.RevokedIndex != 0
	}
}
