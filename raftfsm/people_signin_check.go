package raftfsm

import (
	"iter"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// SignInCheckInterval is the longest time between two refreshes of a sign-in. Each refresh checks that the user still has an account.
const SignInCheckInterval = time.Hour

// StartSignInChecks sets ChecksSince of an identity provider, unless it is set. Nodes below level 9 refreshed a sign-in only shortly before
// its tokens expired, so the command also spreads the refreshes that are further away over the next SignInCheckInterval.
type StartSignInChecks struct {
	Time     int64  `cbor:"1,keyasint"`
	Provider string `cbor:"2,keyasint"`
}

// UpdateUserClaims stores the claims that came with a refresh of a user's sign-in. It fails with ErrConflict if the user has signed in
// again or the sign-in's credential has another generation.
type UpdateUserClaims struct {
	Time       int64  `cbor:"1,keyasint"`
	User       string `cbor:"2,keyasint"`
	Generation uint64 `cbor:"3,keyasint"`
	// Groups replace the user's groups if GroupsKnown is set. Otherwise a GroupsProblem makes the groups unknown, and without one the stored
	// groups stay until they expire.
	Groups        []string `cbor:"4,keyasint,omitempty"`
	GroupsKnown   bool     `cbor:"5,keyasint,omitempty"`
	GroupsProblem string   `cbor:"6,keyasint,omitempty"`
	// Claims replace User.Claims.
	Claims map[string]string `cbor:"7,keyasint,omitempty"`
	// Contact replaces the user's name, login and address, unless it is nil.
	Contact *Contact `cbor:"110,keyasint,omitzero" since:"12"`
	// Repeated is added to User.RepeatedClaims.
	Repeated []string `cbor:"141,keyasint,omitempty" since:"13"`
}

// Contact holds the fields of a User by which people know them.
type Contact struct {
	Name          string `cbor:"1,keyasint,omitempty"`
	Login         string `cbor:"2,keyasint,omitempty"`
	Email         string `cbor:"3,keyasint,omitempty"`
	EmailVerified bool   `cbor:"4,keyasint,omitempty"`
}

// Contact returns the user's name, login and address.
func (u *User) Contact() Contact { return Contact{u.Name, u.Login, u.Email, u.EmailVerified} }

// SetContact changes the name, login and address of a record that is not stored yet.
func (u *User) SetContact(c Contact) {
	u.Name, u.Login = c.Name, c.Login
	u.Email, u.EmailVerified = c.Email, c.EmailVerified
}

func (c *StartSignInChecks) apply(tx *txn) (any, error) {
	old, ok := store.Get(tx.db, tableProviders, c.Provider)
	if !ok {
		return nil, ErrNotFound
	}
	if old.ChecksSince != 0 {
		return nil, nil
	}
	interval := SignInCheckInterval.Milliseconds()
	late := slices.DeleteFunc(slices.Collect(tx.view().SignIns(c.Provider)), func(r *Credential) bool {
		return r.Attempt != nil || r.RefreshTime <= c.Time+interval
	})
	for i, r := range late {
		next := *r
		next.RefreshTime = c.Time + 1 + int64(i)*interval/int64(len(late))
		next.save(tx, c.Time)
	}
	next := *old // ModifyIndex stays, because the configuration has not changed
	next.ChecksSince = c.Time
	put(tx, tableProviders, &next)
	return nil, nil
}

func (c *UpdateUserClaims) apply(tx *txn) (any, error) {
	view := tx.view()
	old, ok := view.User(c.User)
	if !ok {
		return nil, ErrNotFound
	}
	signIn, ok := view.SignInOf(old)
	if !ok || signIn.Generation != c.Generation || signIn.ObtainTime < old.LoginTime {
		return nil, ErrConflict
	}
	next := *old
	next.Claims, next.ClaimsTime = c.Claims, signIn.ObtainTime
	next.RepeatedClaims = slices.Compact(slices.Sorted(slices.Values(slices.Concat(old.RepeatedClaims, c.Repeated))))
	if c.Contact != nil {
		next.SetContact(*c.Contact)
	}
	switch {
	case c.GroupsKnown:
		next.Groups = c.Groups
		next.GroupsTime = signIn.ObtainTime
		next.GroupsProblem = ""
	case c.GroupsProblem != "":
		next.Groups = nil
		next.GroupsTime = 0
		next.GroupsProblem = c.GroupsProblem
	}
	next.save(tx, c.Time)
	return nil, nil
}

// RequestsOfflineAccess reports whether the settings ask for a refresh token that outlives the user's session at the provider. Google
// rejects the standard scope and has a parameter instead. A sign-in may also ask by default: see MayDefaultToOfflineAccess.
func (p *IdentityProvider) RequestsOfflineAccess() bool {
	return slices.Contains(p.Scopes, ScopeOffline) || p.AuthorizeParams["access_type"] == "offline"
}

// MayDefaultToOfflineAccess reports whether the settings leave it to each sign-in to ask for such a refresh token. That sign-in records
// the request in its Scope.
func (p *IdentityProvider) MayDefaultToOfflineAccess() bool {
	if p.RequestsOfflineAccess() {
		return false
	}
	if p.IsGoogle() {
		return p.AuthorizeParams["access_type"] == ""
	}
	return len(p.Scopes) == 0
}

// IsOffline reports whether a sign-in outlives the user's session at the provider. Any other sign-in also ends at a logout, so its end
// does not suggest that the user has left.
func (p *IdentityProvider) IsOffline(signIn *Credential) bool {
	return signIn.Scope == ScopeOffline || p.RequestsOfflineAccess()
}

// SignInOf returns the credential that holds the tokens of a user's sign-in.
func (v View) SignInOf(u *User) (*Credential, bool) {
	return v.Credential(CredentialID(IdentityUpstream(u.IdP), UserSubject(u.ID)))
}

// SignIns lists the credentials that hold the tokens of sign-ins at an identity provider.
func (v View) SignIns(provider string) iter.Seq[*Credential] {
	return v.CredentialsAt(IdentityUpstream(provider))
}

// SignInsChangedAfter lists the sign-ins of all identity providers that were written after a log index.
func (v View) SignInsChangedAfter(index uint64) iter.Seq[*Credential] {
	return store.Ascend(v.db, signInsByModifyIndex, numberKey(index+1))
}

// signInOrder returns a key that sorts sign-ins by their last write, and "" for other credentials.
func (r *Credential) signInOrder() string {
	if !r.IsIdentity() {
		return ""
	}
	return numberKey(r.ModifyIndex)
}
