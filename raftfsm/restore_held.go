package raftfsm

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// These steps keep the accounts, sign-ins, sessions and grants that users have in the running cluster. A restore affects those only as an
// edit would that changed the upstreams and identity providers to the archive's.

// heldCredentials keeps users' current accounts and sign-ins, with their refreshes in flight. It must follow the steps for upstreams and
// identity providers.
func (m *merge) heldCredentials() error {
	if m.opts.rolledBack {
		return nil
	}
	hasSameRecipient := map[string]bool{}
	for now := range m.current.Upstreams() {
		then, ok := m.archive.Upstream(now.Name)
		hasSameRecipient[now.Name] = ok && then.HasSameRecipient(now)
	}
	var unbound []*Credential
	for c := range m.current.Credentials() {
		if c.Shared() || m.prefersArchived(c) {
			continue
		}
		put(m.tx, tableCredentials, c)
		if len(c.RefreshHash) > 0 || c.Revocable {
			m.keepSecret(RefreshSecret(c.ID, c.Generation))
		}
		isBound := hasSameRecipient[c.Upstream] && m.hasSameOwner(c)
		if c.IsIdentity() {
			m.keepSecret(IdentitySecret(c.ID, c.Generation))
			isBound = m.keepsSignIns(providerName(c.User()))
		}
		if !isBound {
			unbound = append(unbound, m.abandonRepeatableRefresh(c))
		}
	}
	if err := m.unbind(unbound); err != nil {
		return err
	}
	for u := range m.tx.view().Upstreams() {
		reactivateAt(m.tx, u, m.opts.Time)
	}
	return nil
}

// hasSameOwner reports whether a credential's subject still names the same person after the restore. A shared account names no person.
func (m *merge) hasSameOwner(c *Credential) bool {
	return c.IsSharedAccount() || m.sameIssuer(providerName(c.User()))
}

// abandonRepeatableRefresh returns a credential without its refresh in flight if the stored token stays valid whatever the outcome. Only an
// idle account can be set aside.
func (m *merge) abandonRepeatableRefresh(c *Credential) *Credential {
	if c.Attempt == nil || !c.Repeatable {
		return c
	}
	doubtToken(m.tx, c) // the upstream may return with a stricter reuse rule
	next := *c
	next.Attempt = nil
	return &next
}

// prefersArchived reports whether the archive's version of a user's credential replaces the current one.
func (m *merge) prefersArchived(now *Credential) bool {
	then, ok := m.archive.Credential(now.ID)
	switch {
	case !ok, now.State == CredentialRevoked:
		return false
	case now.State == CredentialEmpty:
		// A sign-in stays empty. The gateway has revoked its token, and would take the provider's refusal for the user's departure.
		return !now.IsIdentity()
	case m.knowsArchive:
		return false
	case then.State == CredentialRevoked:
		return then.ModifyTime >= now.ObtainTime // a restore revokes a credential without changing its time
	}
	isRefreshable := now.State == CredentialActive && len(now.RefreshHash) > 0 && !m.current.MayBeSpent(now)
	return !isRefreshable && then.State == CredentialActive && then.ObtainTime > now.ObtainTime
}

// unbind sets aside, or else empties, the credentials whose upstream or identity provider the restore replaces or removes.
func (m *merge) unbind(list []*Credential) error {
	view := m.tx.view()
	now := m.opts.Time
	setAside(m.tx, m.current, list, now, m.asideUntil())
	for _, old := range list {
		c, _ := view.Credential(old.ID)
		if c.Aside != nil {
			if !m.hasSameOwner(c) {
				c.setNeedsSignIn(m.tx, now, true)
			}
			continue
		}
		if err := emptyCredentials(m.tx, []*Credential{c}, now); err != nil {
			return err
		}
		if _, ok := view.Upstream(c.Upstream); !ok && !c.IsIdentity() && !c.outlivesUpstream(m.tx) {
			remove(m.tx, tableCredentials, c)
		}
	}
	return nil
}

func (m *merge) asideUntil() int64 { return m.opts.Time + AsidePeriod.Milliseconds() }

// providerName returns the name of the identity provider in a user's id.
func providerName(user string) string {
	name, _, _ := strings.Cut(user, "#")
	return name
}

// keepsSignIns is stricter than sameIssuer, because sign-ins do not move to another issuer with their users.
func (m *merge) keepsSignIns(idp string) bool {
	then, ok := m.archive.IdentityProvider(idp)
	now, known := m.current.IdentityProvider(idp)
	return ok && known && then.Issuer == now.Issuer
}

// mayHaveEnded reports whether a current session or grant may have been used or revoked in a part of the log that the cluster has lost.
func (m *merge) mayHaveEnded(record Meta) bool {
	return (m.opts.rolledBack || (m.sameCluster && !m.knowsArchive)) && record.CreateIndex <= m.tx.view().recoveredIndex()
}

// sessions keeps the current browser sessions, and the redirects that wait for their callbacks.
func (m *merge) sessions() error {
	for s := range m.current.Sessions() {
		if m.keepsSignIns(providerName(s.User)) && !m.mayHaveEnded(s.Meta) {
			put(m.tx, tableSessions, s)
			m.keepSecret(SessionSecret(s.ID))
		}
	}
	if !m.knowsArchive {
		return nil // a flow names its upstream's configuration by an index of the current log
	}
	for f := range m.current.Flows() {
		if slices.ContainsFunc([]string{f.IdP, providerName(f.User)}, m.keepsSignIns) && !m.mayHaveEnded(f.Meta) {
			put(m.tx, tableFlows, f)
			m.keepSecret(FlowSecret(f.ID))
		}
	}
	return nil
}

// authorizations keeps the valid grants of users to their clients, and the codes for new ones. It must follow the step for agents.
func (m *merge) authorizations() error {
	isKept := func(a *Authorization, record Meta) bool {
		return m.sameIssuer(providerName(a.User)) && !m.mayHaveEnded(record) &&
			!m.agentDeleted(a.Agent) && !m.current.Revoked(RevokeAgent, a.Agent, record.CreateIndex)
	}
	for a := range m.current.Authorizations() {
		if !isKept(a, a.Meta) {
			continue
		}
		next := *a
		agent, ok := store.Get(m.tx.db, tableAgents, a.Agent)
		if ok && agent.RevokedIndex >= a.CreateIndex && !m.isBlockedOnlyInArchive(a.Agent) {
			// Give the authorization an index after the agent's revocation, so that it stays valid. Its access tokens still end, but the
			// client can refresh them.
			next.CreateIndex, next.ModifyIndex = m.tx.index, m.tx.index
		}
		put(m.tx, tableAuthorized, &next)
	}
	for c := range m.current.Codes() {
		if isKept(&c.Authorization, c.Meta) {
			put(m.tx, tableCodes, c)
		}
	}
	return nil
}

// isBlockedOnlyInArchive reports whether the archive has a revocation of an agent that is in force, and that this cluster has not seen.
func (m *merge) isBlockedOnlyInArchive(agent string) bool {
	then, ok := m.archive.Agent(agent)
	return ok && then.IsBlocked() && !m.knowsArchive
}
