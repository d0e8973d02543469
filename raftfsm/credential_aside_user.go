package raftfsm

import (
	"cmp"
	"slices"
	"time"
)

// setUserAccountsAside makes a user's accounts wait for their next sign-in. It never extends a deadline.
func setUserAccountsAside(tx *txn, now int64, user string, until int64) {
	setAside(tx, tx.view(), credentialsOfUser(tx, user), now, until)
	awaitUser(tx, credentialsOfUser(tx, user), now, until)
}

// awaitUser makes the listed accounts that are already set aside wait for their user's next sign-in, at most until the given time.
func awaitUser(tx *txn, list []*Credential, now, until int64) {
	for _, c := range list {
		if c.Aside == nil {
			continue
		}
		next, aside := *c, *c.Aside
		aside.Until = min(aside.Until, until)
		aside.NeedsSignIn, aside.AccessEnded = true, true
		next.Aside = &aside
		next.save(tx, now)
	}
}

// destroyAccountsAside drops the tokens of the accounts that a user and their aliases have aside.
func destroyAccountsAside(tx *txn, now int64, user string) error {
	if user == "" || !tx.view().Has(FeatureAccountGrace) {
		return nil
	}
	for _, id := range tx.view().withAliases(user) {
		if _, err := dropAside(tx, credentialsOfUser(tx, id), CredentialRevoked, now); err != nil {
			return err
		}
	}
	return nil
}

// moveAwaitingAccounts is called when an upstream moves with PutUpstream.KeepAccounts. It binds the accounts that wait for their user's
// sign-in to the new configuration, so that they can still return.
func moveAwaitingAccounts(tx *txn, from, to *Upstream, now int64) {
	recipient := from.recipientDigest()
	for _, c := range credentialsOf(tx, to.Name) {
		if c.AwaitsUser() && c.Aside.Recipient == recipient {
			next, aside := *c, *c.Aside
			aside.Recipient = to.recipientDigest()
			next.Aside = &aside
			next.save(tx, now)
		}
	}
}

func credentialsOfUser(tx *txn, user string) []*Credential {
	return slices.Collect(tx.view().CredentialsOf(UserSubject(user)))
}

// AwaitsUser reports whether an account is set aside because its user's access has ended, rather than by an edit.
func (r *Credential) AwaitsUser() bool { return r.Aside != nil && r.Aside.AccessEnded }

// defaultProvisioningGrace lets a Friday's mistake in the directory be corrected on Monday.
const defaultProvisioningGrace = 72 * time.Hour

// GraceDeadline returns the AsideUntil for a deactivation by a provider at the given time, or 0 while accounts cannot be set aside.
func (v View) GraceDeadline(p *IdentityProvider, now int64) int64 {
	if !v.Has(FeatureAccountGrace) {
		return 0
	}
	return now + cmp.Or(p.ProvisioningGrace, defaultProvisioningGrace.Milliseconds())
}

// archivedDeadline returns until when the archive keeps the accounts of a user whose access has ended, or 0 if it has destroyed them.
func (m *merge) archivedDeadline(user string) (until int64) {
	for c := range m.archive.CredentialsOf(UserSubject(user)) {
		if c.AwaitsUser() {
			until = max(until, c.Aside.Until)
		}
	}
	return until
}
