package raftfsm

import "slices"

// Some servers take the account from the request that opens a session, and ignore the credentials of later requests. So a session, a stream
// or a cached list must not outlive the account or key with which it began. Each keeps an AccountMark, and View.AccountAfter is the one
// rule that judges it, on any node. In this file, a key counts as an account too.

// AccountMark says when the credentials for an upstream were read.
type AccountMark struct {
	Index uint64 // the log index
	// Generation is that of the credential from the upstream's grant, or 0 if that is not known. It reveals the replacements that have
	// left no Credential.AccountIndex, because they came before FeatureSessionsFollowKeys.
	Generation uint64
}

// AccountChange is what has become of an account since an AccountMark. A greater value is a graver change.
type AccountChange int

const (
	// AccountKept includes refreshes, resealing, writing the same key again, and edits of other settings.
	AccountKept AccountChange = iota
	// AccountReplaced means that new calls use another account or key, or have none. Running calls may finish.
	AccountReplaced
	// AccountWithdrawn means that a credential was disconnected or revoked, or that the upstream was deleted and created again.
	AccountWithdrawn
)

// AccountAfter returns what has become of the credentials that an upstream got for a user's calls at the mark. user may be empty.
//
// Most calls in a session ask this, so it looks at shared credentials only after an edit of the upstream. It may therefore miss a
// revocation of one until the edit that ends that revocation, but no call can be made meanwhile.
func (v View) AccountAfter(mark AccountMark, u *Upstream, user string) AccountChange {
	if u.CreateIndex > mark.Index {
		return AccountWithdrawn
	}
	change := AccountKept
	examine := func(subject string, mark AccountMark) {
		if c, ok := v.Credential(CredentialID(u.Name, subject)); ok {
			change = max(change, c.accountAfter(mark))
		}
	}
	source := u.Source()
	wasEdited := u.ModifyIndex > mark.Index
	if wasEdited || source.IsFromPerson() {
		examine(u.SubjectFor(user), mark)
	}
	if !wasEdited {
		return change
	}
	// The edit may have removed a credential, so those that the upstream no longer uses count too.
	for _, subject := range []string{SubjectURL, SubjectHeaders, SubjectTLS} {
		examine(subject, AccountMark{Index: mark.Index})
	}
	if hasLostGrant := mark.Generation > 0 && (source == SourceNone || source == SourceAssertion); hasLostGrant {
		return max(change, AccountReplaced)
	}
	return change
}

func (r *Credential) accountAfter(mark AccountMark) AccountChange {
	// The generations of a token that the gateway obtains by itself say nothing about its account.
	comparesGenerations := mark.Generation > 0 && (r.Grant == GrantStatic || r.Grant == GrantAuthorizationCode)
	switch {
	case r.RevokedIndex > mark.Index:
		return AccountWithdrawn
	case r.AccountIndex > mark.Index, comparesGenerations && mark.Generation < r.SameAccountSince():
		return AccountReplaced
	}
	return AccountKept
}

// SameAccountSince returns the earliest generation that belongs to the same account as the present one. A refresh keeps the account, but a
// user who connects again may choose another. Records from before FeatureFirstGeneration do not tell the two apart, and count as refreshed
// once.
func (r *Credential) SameAccountSince() uint64 {
	switch {
	case r.FirstGeneration > 0:
		return r.FirstGeneration
	case r.LastAttempt != "":
		return max(r.Generation, 1) - 1
	}
	return r.Generation
}

// noteAccountChange records that the command gives the credential another account, or takes its account away.
func (r *Credential) noteAccountChange(tx *txn) {
	if tx.view().Has(FeatureSessionsFollowKeys) {
		r.AccountIndex = tx.index
	}
}

// setAccountIndex is for a key or an obtained token that takes the place of old, which may be nil. Only the writer of a key can compare
// it with the old one, and it says by FirstGeneration that they are equal.
func (r *Credential) setAccountIndex(tx *txn, old *Credential) {
	hasPredecessor := old != nil && old.Generation > 0 && old.Grant == r.Grant
	if hasPredecessor && (r.Grant != GrantStatic || r.SameAccountSince() <= old.Generation) {
		r.AccountIndex = old.AccountIndex
		return
	}
	r.noteAccountChange(tx)
}

// noteServiceChange records an edit after which the gateway obtains its token as another client, with another secret, or for other rights.
// The token itself does not show that, because every edit drops it.
func (c *PutUpstream) noteServiceChange(tx *txn, old *Upstream) {
	u := &c.Upstream
	if old == nil || (!old.Grant.IsFetched() && !u.Grant.IsFetched()) || !tx.view().Has(FeatureSessionsFollowKeys) {
		return
	}
	isSameClient := u.sameBinding(old) && u.SecretGeneration == old.SecretGeneration && u.Cloud == old.Cloud
	if isSameClient && slices.Equal(u.Scopes, old.Scopes) {
		return
	}
	if token, ok := tx.view().Credential(CredentialID(u.Name, SubjectGateway)); ok {
		next := *token
		next.noteAccountChange(tx)
		put(tx, tableCredentials, &next)
	}
}

// restoredAccountIndex returns the AccountIndex for an archived credential. Bringing back an earlier key is a replacement too.
func (m *merge) restoredAccountIndex(archived *Credential) uint64 {
	if !m.current.Has(FeatureSessionsFollowKeys) {
		return 0
	}
	if now, ok := m.current.Credential(archived.ID); ok && m.sameLog && now.AccountIndex == archived.AccountIndex {
		return now.AccountIndex
	}
	return m.tx.index
}
