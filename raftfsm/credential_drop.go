package raftfsm

import "slices"

// dropTokens clears a credential's tokens and increments its generation. It queues the token for revocation at the authorization server,
// unless that server has already rejected it.
func (r *Credential) dropTokens(tx *txn, state CredentialState) error {
	if r.hasRevocableToken() && state != CredentialEnded {
		d := &PendingTokenRevocation{
			ID: RefreshSecret(r.ID, r.Generation), Generation: r.Generation, Upstream: r.Upstream, Issuer: r.Issuer, RevocationURL: r.RevocationURL,
			ClientID: r.ClientID, DueTime: 1, Access: r.Revocable,
		}
		if err := stamp(tx, r.ModifyTime, &d.Meta, nil, nil); err != nil {
			return err
		}
		put(tx, tablePendingTokenRevocations, d)
		r.RefreshHash, r.Revocable = nil, false
	}
	deleteTokens(tx, r)
	r.State = state
	r.Sealed = nil
	r.ExpireTime = 0
	r.RefreshTime = 0
	r.RenewalWindow = 0
	r.Attempt = nil
	r.Aside = nil
	r.Generation++
	r.FirstGeneration = 0
	r.noteAccountChange(tx)
	return nil
}

func (r *Credential) hasRevocableToken() bool {
	return (len(r.RefreshHash) > 0 || r.Revocable) && r.RevocationURL != ""
}

// outlivesUpstream reports whether a credential without tokens is kept when a prune or a restore removes its upstream. Without the
// record of a user's revocation, the gateway would obtain the credential again once the upstream returns.
func (r *Credential) outlivesUpstream(tx *txn) bool {
	return !r.Shared() && !r.IsIdentity() && r.RevokedIndex != 0 && tx.view().Has(FeatureLastingCredentialRevocations)
}

// dropUserCredentials empties users' credentials for an upstream, when the configuration that they were obtained under goes away. It sets
// accounts aside instead, unless asideUntil is 0.
func dropUserCredentials(tx *txn, upstream string, now, asideUntil int64) error {
	dropRefreshFailure(tx, upstream)
	setAside(tx, tx.view(), credentialsOf(tx, upstream), now, asideUntil)
	return emptyCredentials(tx, slices.DeleteFunc(credentialsOf(tx, upstream), (*Credential).Shared), now)
}

func credentialsOf(tx *txn, upstream string) []*Credential {
	return slices.Collect(tx.view().CredentialsAt(upstream))
}

// emptyCredentials drops the tokens of the listed credentials. Those that are revoked, empty or set aside stay unchanged.
func emptyCredentials(tx *txn, list []*Credential, now int64) error {
	for _, old := range list {
		if old.State == CredentialRevoked || old.State == CredentialEmpty || old.State == CredentialAside {
			continue
		}
		next := *old
		if err := next.dropTokens(tx, CredentialEmpty); err != nil {
			return err
		}
		next.save(tx, now)
	}
	return nil
}
