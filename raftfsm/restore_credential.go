package raftfsm

import (
	"maps"
	"slices"
	"strings"
)

// credentials restores the shared credentials, and those of users that merge.heldCredentials has not kept.
func (m *merge) credentials() error {
	for c := range m.archive.Credentials() {
		if _, isKept := m.tx.view().Credential(c.ID); isKept {
			continue
		}
		next := *c
		next.Meta = m.restored(c.Meta)
		next.RevokedIndex = m.mapIndex(c.RevokedIndex)
		next.AccountIndex = m.restoredAccountIndex(c)
		next.UpstreamIndex = m.mapIndex(c.UpstreamIndex)
		u, hasUpstream := m.archive.Upstream(c.Upstream)
		if !c.Shared() {
			// A user is paused some time after their sign-in has ended. That time counts from ModifyTime, so a restore must not reset it.
			next.ModifyTime = c.ModifyTime
		} else if hasUpstream && c.UpstreamIndex == u.ModifyIndex {
			next.UpstreamIndex = m.tx.index
		}
		next.RefreshHash, next.Revocable = nil, false
		next.Attempt = nil // an outbox may still have the response, with a refresh token that has been spent since
		if m.credentialRevoked(c) {
			next.State, next.RevokedIndex = CredentialRevoked, m.tx.index
		}
		if m.credentialRevoked(c) || (c.IsSharedAccount() && m.userRevoked(c.ConnectedBy)) {
			next.Account, next.Claims, next.Problem = "", "", "" // the user may have been erased since
		}
		hasValue, err := m.restoreValue(&next)
		if hasValue {
			err = m.restoreRefreshToken(&next, c)
		} else {
			m.empty(&next)
		}
		if err != nil {
			return err
		}
		if hasUpstream || next.Aside != nil || c.IsIdentity() || next.outlivesUpstream(m.tx) {
			put(m.tx, tableCredentials, &next)
		}
	}
	return nil
}

// restoreValue seals the access token, static value or sign-in of an archived credential for this cluster, and reports whether it has one.
func (m *merge) restoreValue(c *Credential) (ok bool, err error) {
	switch {
	case c.State != CredentialActive && c.State != CredentialUncertain && c.State != CredentialAside:
		return false, nil
	case c.State == CredentialAside && m.knowsArchive && !m.opts.rolledBack:
		return false, nil // the cluster has destroyed the account since
	case c.IsIdentity():
		return m.secret(IdentitySecret(c.ID, c.Generation), c.Generation)
	}
	u, ok := m.archive.Upstream(c.Upstream)
	if !ok {
		u = &Upstream{Regions: slices.Collect(maps.Keys(c.Sealed))} // the account of a pruned upstream gains no region
	}
	c.Sealed, err = m.reseal(c, u)
	return len(c.Sealed) > 0, err
}

// restoreRefreshToken gives next the refresh token of its archived version, as one that may be spent: see View.MayBeSpent.
func (m *merge) restoreRefreshToken(next, old *Credential) (err error) {
	if len(old.RefreshHash) == 0 && !old.Revocable {
		return nil
	}
	_, isHeld := otherRefreshTokenHolder(m.tx, old)
	isBeingRevoked := nextGeneration(m.tx.db, old.ID) > old.Generation
	isRestored := false
	if !isHeld && !isBeingRevoked {
		isRestored, err = m.secret(RefreshSecret(old.ID, old.Generation), old.Generation)
	}
	switch {
	case isRestored:
		next.RefreshHash, next.Revocable = old.RefreshHash, old.Revocable
		doubtToken(m.tx, next)
		if old.Attempt != nil {
			next.State = CredentialActive
			next.RefreshTime = max(m.opts.Time, 1)
		}
	case old.Aside != nil:
		m.empty(next)
	default:
		next.State = CredentialUncertain
		next.RefreshTime = 0
		next.Problem = "the credential was restored from a backup without its refresh token"
	}
	return err
}

// empty clears a credential's tokens and moves it to a generation that neither state has used.
func (m *merge) empty(c *Credential) {
	if c.State == CredentialActive || c.State == CredentialUncertain || c.State == CredentialAside {
		c.State = CredentialEmpty
	}
	c.Aside = nil
	if now, ok := m.current.Credential(c.ID); ok {
		c.Generation = max(c.Generation, now.Generation)
	}
	c.Generation++
	c.FirstGeneration = 0
	c.Sealed = nil
	c.ExpireTime = 0
	c.RefreshTime = 0
	c.RenewalWindow = 0
}

// credentialRevoked reports whether a credential was revoked after the backup. A later new grant does not matter, because the archive holds
// the revoked token.
func (m *merge) credentialRevoked(c *Credential) bool {
	// Check the user too: revoking a user does not mark credentials that had already been deleted with their upstream.
	if user, ok := strings.CutPrefix(c.Subject, UserSubject("")); m.revoked[subject{RevokeCredential, c.ID}] || (ok && m.userRevoked(user)) {
		return true
	}
	now, ok := m.current.Credential(c.ID)
	switch {
	case !ok:
		return false
	case m.sameLog:
		return now.RevokedIndex != c.RevokedIndex
	default:
		return now.RevokedIndex != 0
	}
}

// revokedCredentials adds records for credentials that were both created and revoked after the backup. Without a record, the gateway would
// obtain them again.
func (m *merge) revokedCredentials() error {
	ids := map[string]bool{}
	for s := range m.revoked {
		if s.kind == RevokeCredential {
			ids[s.id] = true
		}
	}
	for c := range m.current.Credentials() {
		if c.State == CredentialRevoked {
			ids[c.ID] = true
		}
	}
	for _, id := range slices.Sorted(maps.Keys(ids)) {
		upstream, who, _ := strings.Cut(id, ":")
		u, ok := m.archive.Upstream(upstream)
		if _, has := m.tx.view().Credential(id); has || !ok {
			continue
		}
		c := &Credential{ID: id, Upstream: upstream, Subject: who, Grant: u.Grant, State: CredentialRevoked, RevokedIndex: m.tx.index}
		c.Meta = Meta{CreateIndex: m.tx.index, CreateTime: m.opts.Time, ModifyIndex: m.tx.index, ModifyTime: m.opts.Time}
		m.empty(c)
		put(m.tx, tableCredentials, c)
	}
	return nil
}
