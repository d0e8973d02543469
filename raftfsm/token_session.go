package raftfsm

import (
	"iter"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Session is a signed-in browser, identified by the SHA-256 of its cookie.
type Session struct {
	Meta `cbor:"1,keyasint"`
	ID   string   `cbor:"2,keyasint"`
	Hash [32]byte `cbor:"3,keyasint"`
	User string   `cbor:"4,keyasint"`
	// IdleTime is the idle deadline, which each use extends. ExpireTime is the absolute deadline. Both are in Unix milliseconds.
	IdleTime   int64 `cbor:"5,keyasint"`
	ExpireTime int64 `cbor:"6,keyasint"`
	// Provider identifies the user's session at the identity provider, as UserID(IdP, sid). It is empty if the provider sends no sid.
	Provider string `cbor:"7,keyasint,omitempty"`
}

// PutSession signs a browser in and finishes the login flow that Attempt took. IDToken, if set, is stored as the sealed SessionSecret.
type PutSession struct {
	Time    int64   `cbor:"1,keyasint"`
	Session Session `cbor:"2,keyasint"`
	IDToken []byte  `cbor:"3,keyasint,omitempty"`
	Flow    string  `cbor:"4,keyasint"`
	Attempt string  `cbor:"5,keyasint"`
	User    User    `cbor:"6,keyasint"`
	// Identity is the identity credential from the sign-in, with its sealed tokens below. It is ignored if a refresh was committed first.
	Identity       *Credential `cbor:"7,keyasint,omitempty"`
	IdentityTokens []byte      `cbor:"8,keyasint,omitempty"`
	RefreshToken   []byte      `cbor:"9,keyasint,omitempty"`
	// MatchByName rejects a user who has no SCIM user of their own and whose email or login matches an inactive SCIM user.
	MatchByName bool `cbor:"10,keyasint,omitempty"`
}

// TouchSession extends a session's idle deadline.
type TouchSession struct {
	Time     int64  `cbor:"1,keyasint"`
	ID       string `cbor:"2,keyasint"`
	IdleTime int64  `cbor:"3,keyasint"`
}

// EndSession signs a browser out.
type EndSession struct {
	ID string `cbor:"1,keyasint"`
}

// signedInAfter reports whether the user behind a credential's subject signed in after the given log index.
func signedInAfter(tx *txn, subject string, index uint64) bool {
	u, ok := store.Get(tx.db, tableUsers, strings.TrimPrefix(subject, UserSubject("")))
	if !ok {
		return false
	}
	identity, ok := store.Get(tx.db, tableCredentials, CredentialID(IdentityUpstream(u.IdP), subject))
	return ok && identity.UpstreamIndex > index
}

func (c *PutSession) apply(tx *txn) (any, error) {
	s := new(c.Session) // a pointer into the command would keep its tokens in memory after they are refreshed
	f, ok := store.Get(tx.db, tableFlows, c.Flow)
	if !ok {
		return nil, ErrNotFound
	}
	isSameAttempt := f.Attempt != nil && f.Attempt.ID == c.Attempt
	if f.Kind != FlowLogin || f.Done || !isSameAttempt || f.IdP != c.User.IdP {
		return nil, ErrConflict
	}
	hasTimeLimits := s.IdleTime > 0 && s.ExpireTime > 0
	if !isValidName(s.ID) || s.Hash == ([32]byte{}) || s.User != c.User.ID || !hasTimeLimits {
		return nil, ErrInvalid
	}
	if _, ok := store.Get(tx.db, tableSessions, s.ID); ok {
		return nil, ErrExists
	}
	if _, ok := store.First(tx.db, sessionsByHash, string(s.Hash[:])); ok {
		return nil, ErrExists
	}
	if err := putUser(tx, c.Time, &c.User); err != nil {
		return nil, err
	}
	if tx.view().refusesGrantTo(&c.User) {
		return nil, ErrRevoked
	}
	// Without FeatureAliasStanding, check only this user id, as version 0.4.0 does. With it, StandingOf decides, which also counts the
	// admissions of the user's aliases.
	if _, barred := tx.view().BlockingSCIMUser(&c.User); c.MatchByName && barred && !tx.view().Has(FeatureAliasStanding) {
		return nil, ErrRevoked
	}
	signedIn := c.User
	signedIn.GrantIndex = tx.index
	put(tx, tableUsers, &signedIn)
	liftRefusal(tx, c.Time, &signedIn)
	reactivateFor(tx, s.User, c.Time)
	if len(c.IDToken) > 0 {
		if err := putSecret(tx, SessionSecret(s.ID), 1, c.IDToken); err != nil {
			return nil, err
		}
	}
	if c.Identity != nil {
		if err := c.storeIdentity(tx); err != nil {
			return nil, err
		}
	}
	if err := stamp(tx, c.Time, &s.Meta, nil, nil); err != nil {
		return nil, err
	}
	f.finish(tx, c.Time)
	put(tx, tableSessions, s)
	return nil, nil
}

func (c *TouchSession) apply(tx *txn) (any, error) {
	old, ok := store.Get(tx.db, tableSessions, c.ID)
	if !ok {
		return nil, ErrNotFound
	}
	if min(old.IdleTime, old.ExpireTime) < c.Time {
		return nil, ErrExpired
	}
	next := *old
	next.IdleTime = max(old.IdleTime, c.IdleTime)
	next.ModifyIndex, next.ModifyTime = tx.index, c.Time
	put(tx, tableSessions, &next)
	return nil, nil
}

func (c *EndSession) apply(tx *txn) (any, error) {
	s, ok := store.Get(tx.db, tableSessions, c.ID)
	if !ok {
		return nil, ErrNotFound
	}
	s.delete(tx)
	return nil, nil
}

func (s *Session) delete(tx *txn) {
	deleteSecret(tx, SessionSecret(s.ID))
	remove(tx, tableSessions, s)
}

// storeIdentity stores the identity credential from a sign-in, unless a refresh has stored that generation in the meantime.
func (c *PutSession) storeIdentity(tx *txn) error {
	n := c.Identity
	belongsToUser := n.Upstream == IdentityUpstream(c.User.IdP) && n.Subject == UserSubject(c.User.ID)
	if !belongsToUser || n.ID != CredentialID(n.Upstream, n.Subject) || n.State != CredentialActive || len(n.Sealed) > 0 {
		return ErrInvalid
	}
	if !tx.view().isFreeGeneration(n.ID, n.Generation) {
		return nil
	}
	var before *Meta
	n.RevokedIndex = 0
	if old, ok := store.Get(tx.db, tableCredentials, n.ID); ok {
		before = &old.Meta
		n.RevokedIndex = old.RevokedIndex
		replaced := *old
		deleteTokens(tx, &replaced)
	}
	// UpstreamIndex records the sign-in. Credentials that were revoked before it may be obtained again: see signedInAfter.
	n.UpstreamIndex = tx.index
	n.ObtainTime = c.Time
	n.Attempt = nil
	n.LastAttempt = ""
	n.FirstGeneration = 0
	n.Failures = 0
	n.Problem = ""
	if err := stamp(tx, c.Time, &n.Meta, before, nil); err != nil {
		return err
	}
	if err := putSecret(tx, IdentitySecret(n.ID, n.Generation), n.Generation, c.IdentityTokens); err != nil {
		return err
	}
	if err := storeTokens(tx, n, c.RefreshToken, nil); err != nil {
		return err
	}
	put(tx, tableCredentials, n)
	return nil
}

// isFreeGeneration reports whether a new sign-in may store its tokens under the generation for which they were sealed.
//
// Normally that must be the next generation. But if the previous sign-in has ended since the tokens were sealed, its end has used up that
// generation without storing tokens under it. The new tokens are accepted then too, because without them the gateway could no longer ask
// the provider whether the user has left.
func (v View) isFreeGeneration(signIn string, generation uint64) bool {
	next := v.NextGeneration(signIn)
	if generation == next {
		return true
	}
	old, ok := v.Credential(signIn)
	isEndedGeneration := ok && old.State == CredentialEnded && old.Generation == generation
	return isEndedGeneration && next == generation+1 && v.Has(FeatureSignInRefusal)
}

// SessionByHash finds a session by the SHA-256 of its cookie.
func (v View) SessionByHash(hash [32]byte) (*Session, bool) {
	return store.First(v.db, sessionsByHash, string(hash[:]))
}

// Sessions lists all sessions by id.
func (v View) Sessions() iter.Seq[*Session] { return store.All(v.db, tableSessions) }

// SessionsOf lists a user's browser sessions.
func (v View) SessionsOf(user string) iter.Seq[*Session] {
	return store.Lookup(v.db, sessionsByUser, user)
}

// WatchSessionsOf fires when a user signs in or out.
func (v View) WatchSessionsOf(user string) Watch {
	return Watch{store.WatchKey(v.db, sessionsByUser, user)}
}

// SessionsFrom lists the browser sessions that derive from a sign-in, which has the form of Session.Provider.
func (v View) SessionsFrom(signIn string) iter.Seq[*Session] {
	return func(yield func(*Session) bool) {
		for s := range store.Lookup(v.db, sessionsBySignIn, signIn) {
			if s.Provider == signIn && !yield(s) { // the index stops at NUL
				return
			}
		}
	}
}
