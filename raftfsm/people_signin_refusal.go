package raftfsm

import (
	"iter"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// When a person leaves, often the only sign is that their identity provider refuses to refresh their sign-in. But providers give the same
// answer when a sign-in has merely grown old. A refusal therefore ends only what the person gets back by signing in again: see
// signOutEverywhere. Unlike a revocation, it keeps their connected accounts and the tokens that operators have issued for them.

// RefusedTime returns when the identity provider refused a person under any of their ids, in Unix milliseconds. It returns 0 if it has
// not, or if they have signed in since. The user need not be stored.
func (v View) RefusedTime(u *User) int64 {
	latest := u.RefusedTime
	for _, alias := range v.AliasesOf(u) {
		latest = max(latest, alias.RefusedTime)
	}
	return latest
}

// RefusedAfter lists all ids of the refused people whose sign-in was written after a log index.
func (v View) RefusedAfter(index uint64) iter.Seq[string] {
	return func(yield func(string) bool) {
		for signIn := range v.SignInsChangedAfter(index) {
			if u, ok := v.User(signIn.User()); !ok || u.RefusedTime == 0 {
				continue
			}
			for _, id := range v.withAliases(signIn.User()) {
				if !yield(id) {
					return
				}
			}
		}
	}
}

// refuseUser records the refusal of an attempt to refresh a user's sign-in, unless the person has signed in since the attempt began.
func refuseUser(tx *txn, now int64, id string, attempt *Attempt, isDemand bool) error {
	u, ok := tx.view().User(id)
	if !ok {
		return nil
	}
	for _, record := range append(tx.view().AliasesOf(u), u) {
		if record.GrantIndex > attempt.BeginIndex {
			return nil
		}
	}
	next := *u
	next.RefusedTime = now
	next.RefusalIsDemand = isDemand
	next.save(tx, now)
	return signOutEverywhere(tx, now, &next)
}

// signOutEverywhere ends a refused person's browser sessions, their clients' authorizations, and the admin tokens of their sign-ins. It
// also revokes the tokens that they have issued, for themselves or as an administrator, unless the refusal is a demand.
func signOutEverywhere(tx *txn, now int64, u *User) error {
	endsAllAdminTokens := !u.RefusalIsDemand && tx.view().Has(FeatureTokenIssuers)
	for _, id := range tx.view().withAliases(u.ID) {
		if !u.RefusalIsDemand {
			revokeSelfIssued(tx, now, tx.view().GatewayTokensFor(id))
			revokeIssuedBy(tx, now, id)
		}
		deleteSessionsAndGrants(tx, id)
		for t := range store.Lookup(tx.db, adminTokensByUser, id) {
			if !t.EndsAtLogout() && !endsAllAdminTokens {
				continue
			}
			if err := signOut(tx, now, t.ID); err != nil {
				return err
			}
		}
	}
	return nil
}

// liftRefusal clears the refusals of a person who has signed in. u must be their stored record.
func liftRefusal(tx *txn, now int64, u *User) {
	for _, record := range append(tx.view().AliasesOf(u), u) {
		if record.RefusedTime != 0 {
			next := *record
			next.RefusedTime = 0
			next.RefusalIsDemand = false
			next.save(tx, now)
		}
	}
}

// refusalAfterSignInOf returns u.RefusedTime, or 0 if another state's record of the user has a later sign-in.
func (u *User) refusalAfterSignInOf(other *User) int64 {
	if other.LoginTime > max(u.RefusedTime, u.LoginTime) {
		return 0
	}
	return u.RefusedTime
}

// uniteRefusals gives u the refusals of two states' records of the user. The result is a demand only if neither has another refusal.
func (u *User) uniteRefusals(a, b *User) {
	timeOfA := a.refusalAfterSignInOf(b)
	timeOfB := b.refusalAfterSignInOf(a)
	mayHaveLeft := (timeOfA != 0 && !a.RefusalIsDemand) || (timeOfB != 0 && !b.RefusalIsDemand)
	u.RefusedTime = max(timeOfA, timeOfB)
	u.RefusalIsDemand = u.RefusedTime != 0 && !mayHaveLeft
}

// refusals signs out the users whom their identity provider has refused according to either state. The other state may have contributed
// sessions and authorizations that the refusal has not ended yet.
func (m *merge) refusals() error {
	for _, u := range matching(m.tx, tableUsers, func(u *User) bool { return u.RefusedTime != 0 }) {
		if err := signOutEverywhere(m.tx, m.opts.Time, u); err != nil {
			return err
		}
	}
	return nil
}
