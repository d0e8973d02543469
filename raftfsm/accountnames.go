package raftfsm

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// After an account is renamed, a person's tokens and user record still have the old name. Microsoft Entra even renames an account as it
// deactivates it. An account therefore keeps matching by its former names. Unlike a present name, a former one exempts nobody from a block.

// maxFormerNames limits Account.FormerNames. It has room for replacing all of an account's names at once.
const maxFormerNames = 2 * MaxEmails

// names returns the account's present names in lower case.
func (a *Account) names() []string {
	names := append([]string{a.UserName, a.ExternalID}, a.Emails...)
	for i, name := range names {
		names[i] = strings.ToLower(name)
	}
	return names
}

// matchKeys returns the index keys of the account's present names.
func (a *Account) matchKeys() []string { return buildMatchKeys(a.IdP, a.names()) }

func (a *Account) formerKeys() []string { return buildMatchKeys(a.IdP, a.FormerNames) }

// blockingKeys returns the index keys of the users whose access the account can end.
func (a *Account) blockingKeys() []string { return append(a.matchKeys(), a.formerKeys()...) }

// formerNames returns the names that the earlier versions of an account have or had, and that it lacks.
func (v View) formerNames(a *Account, earlier ...*Account) (former []string) {
	if !v.UsesLevel(RecoveryLevel) {
		return nil
	}
	present := a.names()
	for _, old := range earlier {
		for _, name := range slices.Concat(old.FormerNames, old.names()) {
			if name != "" && !slices.Contains(present, name) && !slices.Contains(former, name) {
				former = append(former, name)
			}
		}
	}
	// Names of stored users go last, because people who can edit their addresses could otherwise push out the one that matches them.
	for len(former) > maxFormerNames {
		oldest := max(0, slices.IndexFunc(former, func(name string) bool {
			_, isInUse := store.First(v.db, usersByMatchKey, accountName(a.IdP, name))
			return !isInUse
		}))
		former = slices.Delete(former, oldest, oldest+1)
	}
	return former
}

// hasActiveMatch reports whether an active account other than except has one of a user's names now.
func hasActiveMatch(db *store.DB, u *User, except string) bool {
	return slices.ContainsFunc(findByMatchKeys(db, accountsByMatchKey, u.matchKeys()), func(a *Account) bool {
		return a.Active && a.ID != except
	})
}

// passOnRevocation gives an account's new user the last revocation of its previous one, which may be nil. Tokens that the revocation
// ended by name would otherwise be valid again.
func passOnRevocation(tx *txn, now int64, previous *User, id string) {
	u, ok := tx.view().User(id)
	if !ok || previous == nil || !tx.view().UsesLevel(RecoveryLevel) {
		return
	}
	if previous.RevokedIndex > u.RevokedIndex || previous.RevokedTime > u.RevokedTime {
		next := *u
		next.RevokedIndex, next.RevokedTime = max(u.RevokedIndex, previous.RevokedIndex), max(u.RevokedTime, previous.RevokedTime)
		next.save(tx, now)
	}
}
