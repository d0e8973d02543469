package raftfsm

import (
	"fmt"
	"iter"
	"math"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// SubjectKind is the kind of thing that a revocation applies to.
type SubjectKind string

// The kinds of subjects that can be revoked.
const (
	RevokeToken      SubjectKind = "token"
	RevokeAgent      SubjectKind = "agent"
	RevokeCredential SubjectKind = "credential"
	// RevokeUser revokes all of a user's tokens, sessions, client authorizations and credentials.
	RevokeUser SubjectKind = "user"
	// RevokeSession revokes one sign-in, identified as in Session.Provider, and the authorizations that came from it.
	RevokeSession SubjectKind = "session"
	// RevokeUpstream and RevokeEverything stop calls to one upstream or to all upstreams. See Stop.
	RevokeUpstream   SubjectKind = "upstream"
	RevokeEverything SubjectKind = "everything"
	// SuspendAgent stops the calls of one agent, and leaves its tokens valid. It is a kind of its own, and not a flag of RevokeAgent, so that
	// neither an older node nor a reader of revocations can take it for the end of those tokens. See Stop.
	SuspendAgent SubjectKind = "agent-suspension"
)

func (k SubjectKind) level() uint16 {
	switch {
	case k == SuspendAgent:
		return FeatureAgentSuspension.Level()
	case k.Stops():
		return 6
	}
	return AnyLevel
}

// Noun names the kind of subject as the API and the audit log do.
func (k SubjectKind) Noun() string {
	if k == SuspendAgent {
		return string(RevokeAgent)
	}
	return string(k)
}

// Revocation records that everything a subject held at the time of the commit was revoked. It is never undone.
type Revocation struct {
	Meta    `cbor:"1,keyasint"`
	ID      string      `cbor:"2,keyasint"`
	Kind    SubjectKind `cbor:"3,keyasint"`
	Subject string      `cbor:"4,keyasint"`
	Reason  string      `cbor:"5,keyasint,omitempty"`
	By      string      `cbor:"6,keyasint,omitempty"`
	// Origin is the node that accepted the revocation, and OriginIndex is that node's applied index at the time.
	Origin      string `cbor:"7,keyasint,omitempty"`
	OriginIndex uint64 `cbor:"8,keyasint,omitempty"`
	// Superseded is true if the subject was revoked and granted again after OriginIndex and the last restore. This revocation then had
	// no effect.
	Superseded bool `cbor:"9,keyasint,omitempty"`
	// Author is the id of the admin token that requested the revocation, if any. It travels here until it becomes the log entry's author.
	Author string `cbor:"10,keyasint,omitempty" since:"9"`
	// SignOut is true if the subject is an admin token that ends because of a logout.
	SignOut bool `cbor:"11,keyasint,omitempty" since:"9"`
	// AsideUntil, in Unix milliseconds, keeps a user's accounts for a sign-in before that time. If it is 0, they are destroyed.
	AsideUntil int64 `cbor:"116,keyasint,omitempty" since:"12"`
	// Suspends also sets User.Suspended.
	Suspends bool `cbor:"118,keyasint,omitempty" since:"12"`
	// IsRoutine marks a user's own password change or logout, which only pauses the tokens that they have issued.
	IsRoutine bool `cbor:"161,keyasint,omitempty" since:"16"`
	// Clients holds the Clients of a revoked agent. A command cannot choose them.
	Clients []string `cbor:"160,keyasint,omitempty" since:"16"`
}

// Revoke applies and records a revocation.
type Revoke struct {
	Time       int64      `cbor:"1,keyasint"`
	Revocation Revocation `cbor:"2,keyasint"`
}

func (c *Revoke) apply(tx *txn) (any, error) {
	r := c.Revocation
	if !isValidName(r.ID) {
		return nil, ErrInvalid
	}
	if first, ok := store.Get(tx.db, tableRevocations, r.ID); ok {
		if first.Kind != r.Kind || first.Subject != r.Subject {
			return nil, fmt.Errorf("%w: another revocation has the same id", ErrInvalid)
		}
		return nil, nil // duplicate submission
	}
	var err error
	r.Superseded = superseded(tx, r)
	r.Clients = r.revokedClients(tx.view())
	switch {
	case r.SignOut && r.Kind == RevokeToken:
		err = signOut(tx, c.Time, r.Subject)
	case r.Superseded:
	case r.Kind == RevokeUser:
		err = r.applyToAllHolders(tx, c.Time)
	default:
		err = revokeSubject(tx, c.Time, r.Kind, r.Subject)
	}
	if err != nil {
		return nil, err
	}
	return nil, putRevocation(tx, c.Time, r)
}

func (r *Revocation) applyToUser(tx *txn, now int64) error {
	revoke := revokeLeaver
	if r.IsRoutine {
		revoke = revokeUser
	}
	for _, id := range tx.view().RevokedWith(r.Subject) {
		if err := revoke(tx, now, id, r.AsideUntil); err != nil {
			return err
		}
	}
	if r.Suspends {
		suspend(tx, now, r.Subject)
	}
	return nil
}

// superseded reports whether the subject was revoked and then granted again after r.OriginIndex. A revocation that a partition delayed must
// not override such a later decision. Merely creating or editing the subject does not count as a decision.
func superseded(tx *txn, r Revocation) bool {
	if r.OriginIndex == 0 {
		return false
	}
	if c, ok := tx.view().Cluster(); ok {
		// A restore gives old records new indexes. They must not be mistaken for access that was granted after this revocation began.
		r.OriginIndex = max(r.OriginIndex, c.RestoreIndex)
	}
	switch r.Kind {
	case RevokeAgent:
		a, ok := store.Get(tx.db, tableAgents, r.Subject)
		switch {
		case ok && a.RevokedIndex > r.OriginIndex:
			return a.AdmitIndex > a.RevokedIndex || hasTokenAfter(tx, r.Subject, a.RevokedIndex)
		case ok && a.CreateIndex > r.OriginIndex:
			return revokedAfter(tx, r.Kind, r.Subject, r.OriginIndex) // the agent was deleted and created again
		}
	case RevokeCredential:
		c, ok := store.Get(tx.db, tableCredentials, r.Subject)
		return ok && c.State != CredentialRevoked && c.RevokedIndex > r.OriginIndex
	case RevokeUser:
		u, ok := store.Get(tx.db, tableUsers, r.Subject)
		if r.Suspends { // a sign-in is the user's own decision, and must not cancel a suspension
			return ok && u.RevokedIndex > r.OriginIndex && u.LiftIndex > u.RevokedIndex
		}
		return ok && u.RevokedIndex > r.OriginIndex && u.GrantIndex > u.RevokedIndex && !r.destroysMoreThanLaterOnes(tx)
	case RevokeUpstream, RevokeEverything, SuspendAgent:
		s, ok := store.Get(tx.db, tableStops, stopID(r.Kind, r.Subject))
		return ok && s.RevokedIndex > r.OriginIndex && !s.inEffect()
	}
	return false
}

// destroysMoreThanLaterOnes reports whether r destroys what the revocations since OriginIndex have only set aside or paused: a user's
// accounts, or the tokens that they have issued.
func (r *Revocation) destroysMoreThanLaterOnes(tx *txn) bool {
	var hasLater, lostAccounts, lostIssued bool
	for later := range store.Lookup(tx.db, revocationsBySubject, r.Subject) {
		if later.Kind != RevokeUser || later.Superseded || later.CreateIndex <= r.OriginIndex {
			continue
		}
		hasLater = true
		lostAccounts = lostAccounts || later.AsideUntil == 0
		lostIssued = lostIssued || !later.IsRoutine
	}
	return hasLater && ((r.AsideUntil == 0 && !lostAccounts) || (!r.IsRoutine && !lostIssued))
}

func hasTokenAfter(tx *txn, agent string, index uint64) bool {
	for t := range store.Lookup(tx.db, gatewayTokensByAgent, agent) {
		if t.CreateIndex > index {
			return true
		}
	}
	return false
}

// revokedAfter reports whether a revocation of the subject was committed after index.
func revokedAfter(tx *txn, kind SubjectKind, subject string, index uint64) bool {
	return tx.view().lastRevocation(kind, subject) > index
}

// lastRevocation returns the log index of the subject's latest recorded revocation that took effect, or 0.
func (v View) lastRevocation(kind SubjectKind, subject string) (index uint64) {
	for r := range store.Lookup(v.db, revocationsBySubject, subject) {
		if r.Kind == kind && !r.Superseded {
			index = max(index, r.CreateIndex)
		}
	}
	return index
}

// revokeSubject applies a revocation to the records of a subject other than a user.
func revokeSubject(tx *txn, now int64, kind SubjectKind, subject string) error {
	switch kind {
	case RevokeToken:
		if t, ok := store.Get(tx.db, tableGatewayTokens, subject); ok {
			t.revoke(tx, now)
			return nil
		}
		if t, ok := store.Get(tx.db, tableAdminTokens, subject); ok {
			next := *t
			next.SignedOut = false
			next.RevokedIndex = tx.index
			next.ModifyIndex = tx.index
			next.ModifyTime = now
			put(tx, tableAdminTokens, &next)
			return nil
		}
		if a, ok := store.Get(tx.db, tableAuthorized, subject); ok {
			remove(tx, tableAuthorized, a)
			return nil
		}
	case RevokeAgent:
		a, ok := store.Get(tx.db, tableAgents, subject)
		if !ok && subject == AgentInteractive {
			a, ok = &Agent{Meta: Meta{CreateIndex: tx.index, CreateTime: now}, Name: AgentInteractive}, true
		}
		if ok {
			next := *a
			next.RevokedTime = now
			next.RevokedIndex = tx.index
			next.ModifyIndex = tx.index
			next.ModifyTime = now
			put(tx, tableAgents, &next)
			return nil
		}
	case RevokeCredential:
		if cr, ok := store.Get(tx.db, tableCredentials, subject); ok {
			next := *cr
			if err := next.dropTokens(tx, CredentialRevoked); err != nil {
				return err
			}
			next.RevokedIndex = tx.index
			next.saveDropped(tx, now)
			return nil
		}
	case RevokeSession:
		return revokeSignIn(tx, now, subject)
	case RevokeUpstream, RevokeEverything, SuspendAgent:
		return stop(tx, now, kind, subject)
	default:
		return ErrInvalid
	}
	return ErrNotFound
}

func putRevocation(tx *txn, now int64, r Revocation) error {
	if err := stamp(tx, now, &r.Meta, nil, nil); err != nil {
		return err
	}
	put(tx, tableRevocations, &r)
	return nil
}

// Subject identifies the target of a revocation.
type Subject struct {
	Kind SubjectKind
	ID   string
}

// PendingSubjects holds the subjects whose revocation was pushed to this node but is not yet applied. It is replaced, never modified.
type PendingSubjects map[Subject]struct{}

// With returns a view that also treats the subjects in e as revoked. Load e before reading the state: a subject leaves the set once its
// revocation is applied, so the opposite order could miss it in both.
func (v View) With(e *PendingSubjects) View {
	v.version.ending = e
	return v
}

// PendingSubjects returns the pending revocations that With attached to the view.
func (v View) PendingSubjects() *PendingSubjects { return v.version.ending }

// Now is an index above all others. Passing it to View.Revoked checks only for a pending revocation.
const Now = math.MaxUint64

// Revoked reports whether the subject has a pending revocation, or one committed at or after the index since. A subject without a record
// counts as not revoked, except for a token, which is valid only while its record exists.
func (v View) Revoked(kind SubjectKind, id string, since uint64) bool {
	if v.hasPendingRevocation(Subject{kind, id}) {
		return true
	}
	return since != Now && v.revokedIndex(kind, id, since) >= max(since, 1)
}

func (v View) hasPendingRevocation(s Subject) bool {
	if !v.hasPendingRevocations() {
		return false
	}
	_, ending := (*v.version.ending)[s]
	return ending
}

func (v View) hasPendingRevocations() bool {
	return v.version.ending != nil && len(*v.version.ending) > 0
}

// revokedIndex returns the log index of the subject's latest revocation, 0 if there was none, or Now for a token that no longer exists.
func (v View) revokedIndex(kind SubjectKind, id string, since uint64) uint64 {
	switch kind {
	case RevokeToken:
		return v.tokenRevoked(id)
	case RevokeAgent:
		return v.agentRevokedIndex(id)
	case RevokeUser:
		if u, ok := v.User(id); ok {
			return u.RevokedIndex
		}
	case RevokeCredential:
		if c, ok := v.Credential(id); ok {
			return c.RevokedIndex
		}
	case RevokeSession: // sign-ins have no record that could hold a RevokedIndex
		if last := v.lastRevocation(kind, id); last > since {
			return last
		}
	}
	return 0
}

// tokenRevoked is revokedIndex of a gateway token, an admin token or an authorization.
func (v View) tokenRevoked(id string) uint64 {
	if t, ok := v.GatewayToken(id); ok {
		return t.RevokedIndex
	}
	if t, ok := v.AdminToken(id); ok {
		return t.RevokedIndex
	}
	if _, ok := v.Authorization(id); ok {
		return 0
	}
	return Now
}

// RevocationsAfter lists the revocations that were committed after index, oldest first.
func (v View) RevocationsAfter(index uint64) iter.Seq[*Revocation] {
	return store.Ascend(v.db, revocationsByIndex, numberKey(index+1))
}

// WatchRevocations fires when a revocation is recorded.
func (v View) WatchRevocations() Watch { return watchTable(v, tableRevocations) }

// Revocation finds a revocation by id.
func (v View) Revocation(id string) (*Revocation, bool) {
	return store.Get(v.db, tableRevocations, id)
}

func (m *merge) revocations() error {
	putAll(m.tx, tableRevocations, m.current.RevocationsAfter(0))
	for r := range m.archive.RevocationsAfter(0) {
		if _, known := m.current.Revocation(r.ID); known {
			continue
		}
		next := *r
		next.CreateIndex, next.ModifyIndex = m.mapIndex(r.CreateIndex), m.mapIndex(r.ModifyIndex)
		put(m.tx, tableRevocations, &next)
	}
	return nil
}
