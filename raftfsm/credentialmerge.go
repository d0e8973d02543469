package raftfsm

import (
	"maps"
	"slices"
	"strings"
)

func (m *merge) credentials() error {
	for c := range m.archive.Credentials() {
		u, ok := m.archive.Upstream(c.Upstream)
		if !ok {
			continue // identity credentials and the accounts of a pruned upstream are not restored
		}
		next := *c
		next.Meta, next.RevokedIndex = m.restored(c.Meta), m.mapIndex(c.RevokedIndex)
		next.UpstreamIndex = m.mapIndex(c.UpstreamIndex)
		if c.Shared() && c.UpstreamIndex == u.ModifyIndex {
			next.UpstreamIndex = m.tx.index
		}
		ended := m.credentialRevoked(c)
		next.Sealed = nil
		next.RefreshHash = nil
		next.Attempt = nil
		next.Revocable = false
		if (c.State == CredentialActive || c.State == CredentialUncertain) && !ended {
			var err error
			next.Sealed, err = m.reseal(c, u)
			if err != nil {
				return err
			}
		}
		if !c.Shared() && len(next.Sealed) > 0 {
			next.State, next.RefreshTime = CredentialUncertain, 0
			next.Problem = "it was restored from a backup, which brings no refresh token back"
		}
		if ended {
			next.State, next.RevokedIndex = CredentialRevoked, m.tx.index
			next.Account, next.Claims, next.Problem = "", "", "" // the user may have been erased since
		}
		if len(next.Sealed) == 0 {
			m.empty(&next)
		}
		put(m.tx, tableCredentials, &next)
	}
	return nil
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
	c.Sealed = nil
	c.ExpireTime = 0
	c.RefreshTime = 0
}

// credentialRevoked reports whether a credential was revoked after the backup. A later new grant does not matter, because the archive holds
// the revoked token.
func (m *merge) credentialRevoked(c *Credential) bool {
	// Check the user too: revoking a user does not mark credentials that had already been deleted with their upstream.
	if user, ok := strings.CutPrefix(c.Subject, UserSubject("")); m.revoked[subject{RevokeCredential, c.ID}] || ok && m.userRevoked(user) {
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
		if _, has := m.archive.Credential(id); has || !ok {
			continue
		}
		c := &Credential{ID: id, Upstream: upstream, Subject: who, Grant: u.Grant, State: CredentialRevoked, RevokedIndex: m.tx.index}
		c.Meta = Meta{CreateIndex: m.tx.index, CreateTime: m.opts.Time, ModifyIndex: m.tx.index, ModifyTime: m.opts.Time}
		m.empty(c)
		put(m.tx, tableCredentials, c)
	}
	return nil
}
