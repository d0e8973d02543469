package raftfsm

// SubjectAccount is the subject of an upstream's shared account: the one OAuth account that all its callers use.
//
// It is not SubjectGateway, because every edit of the upstream empties that record, and a restore replaces it. Both would lose a
// single-use refresh token. A shared account is kept like a user's account instead, but is bound to no user or identity provider.
const SubjectAccount = "account"

// SubjectFor returns the subject of the credential with which a user calls the upstream. The user matters only if PerUser is true.
func (u *Upstream) SubjectFor(user string) string {
	switch {
	case u.SharedAccount:
		return SubjectAccount
	case u.PerUser():
		return UserSubject(user)
	}
	return SubjectGateway
}

// CredentialFor returns the id of the credential whose subject is SubjectFor(user).
func (u *Upstream) CredentialFor(user string) string { return CredentialID(u.Name, u.SubjectFor(user)) }

// IsSharedAccount reports whether an administrator connected the credential for all callers.
func (r *Credential) IsSharedAccount() bool { return r.Subject == SubjectAccount }

// SharedAccount finds the record of an upstream's shared account, in any state. It may be left from an earlier configuration.
func (v View) SharedAccount(upstream string) (*Credential, bool) {
	return v.Credential(CredentialID(upstream, SubjectAccount))
}

// WatchSharedAccounts fires when any shared account is created, changed or deleted.
func (v View) WatchSharedAccounts() Watch { return v.watchSubject(SubjectAccount) }

func sharedAccountsConnectedBy(tx *txn, user string) (list []*Credential) {
	for c := range tx.view().CredentialsOf(SubjectAccount) {
		if c.ConnectedBy == user {
			list = append(list, c)
		}
	}
	return list
}
