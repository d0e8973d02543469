package resources

import (
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// destroyedBy counts what an edit destroys permanently, apart from users' accounts, by comparing the states before and after it.
func destroyedBy(e *edit, before, after raftfsm.View, now time.Time) (lost wire.Losses) {
	if e.Outcome == wire.Created {
		return nil
	}
	compare := func(kind wire.LossKind, number func(raftfsm.View) int) {
		if n := number(before) - number(after); n > 0 {
			lost = append(lost, wire.Loss{Kind: kind, Count: n})
		}
	}
	isLive := func(v raftfsm.View) func(*raftfsm.GatewayToken) bool {
		return func(t *raftfsm.GatewayToken) bool { return v.IsGatewayTokenLive(t, now.UnixMilli()) }
	}
	switch {
	case e.Kind == manifest.KindAgent:
		compare(wire.LostGatewayToken, func(v raftfsm.View) int { return lookup.CountIf(v.GatewayTokensOf(e.Name), isLive(v)) })
	case e.Kind == manifest.KindUpstream:
		compare(wire.LostToolApproval, func(v raftfsm.View) int {
			u, _ := before.Upstream(e.Name)
			return lookup.CountIf(v.Tools(e.Name), func(t *raftfsm.Tool) bool { return u.Pin && len(t.Approved) > 0 })
		})
	case e.Kind == manifest.KindIdentityProvider:
		comparePeople := func(kind wire.LossKind, number func(raftfsm.View, string) int) {
			if !keepsAccounts(e.command) { // a move only unites the live and the dormant records of a person
				compare(kind, func(v raftfsm.View) int { return number(v, e.Name) })
			}
		}
		comparePeople(wire.LostUser, countUsers)
		comparePeople(wire.LostUserBlock, countBlocks)
		compare(wire.LostSession, func(v raftfsm.View) int {
			return lookup.CountIf(v.Sessions(), func(*raftfsm.Session) bool { return true })
		})
		compare(wire.LostGatewayToken, func(v raftfsm.View) int { return lookup.CountIf(v.GatewayTokens(), isLive(v)) })
		compare(wire.LostAdminToken, func(v raftfsm.View) int {
			return lookup.CountIf(v.AdminTokens(), func(t *raftfsm.AdminToken) bool { return t.RevokedIndex == 0 })
		})
		comparePeople(wire.LostProvisionedAccount, countProvisioned)
	case e.Kind == manifest.KindTeam:
		compare(wire.LostAdminToken, func(v raftfsm.View) int {
			return lookup.CountIf(v.AdminTokens(), func(t *raftfsm.AdminToken) bool { return t.Team == e.Name && t.RevokedIndex == 0 })
		})
	case e.Kind == manifest.KindRedaction:
		compare(wire.LostHashKey, func(v raftfsm.View) int {
			if r, ok := v.Redaction(e.Name); ok && len(r.HashKey) > 0 {
				return 1
			}
			return 0
		})
	}
	if fields := lostSecrets(e); len(fields) > 0 {
		lost = append(lost, wire.Loss{Kind: wire.LostStoredSecret, Count: len(fields), Fields: fields})
	}
	return lost
}

// noteRetiredSecret qualifies the loss of a client's secret. The administrator cannot get it back, but the cluster still has a copy.
func (e *edit) noteRetiredSecret(before, after raftfsm.View) {
	name := e.Name
	if e.Kind == manifest.KindIdentityProvider {
		name = raftfsm.IdentityUpstream(e.Name)
	} else if e.Kind != manifest.KindUpstream {
		return
	}
	if after.CountRetiredSecrets(name) > before.CountRetiredSecrets(name) {
		e.addNotes("a copy of the old client's secret stays only to revoke its remaining tokens, and an undo cannot use it: " +
			"keep that client at the authorization server until they are revoked")
	}
}

// lostSecrets returns the fields that hold a stored secret before an edit, and none after it.
func lostSecrets(e *edit) []string {
	lost := storedSecretsIn(e.Kind, e.Before)
	if len(lost) == 0 {
		return nil
	}
	for _, kept := range storedSecretsIn(e.Kind, e.After) {
		if i := slices.Index(lost, kept); i >= 0 { // a URL can repeat a parameter
			lost = slices.Delete(lost, i, i+1)
		}
	}
	return lost
}

// erasesRevocation reports whether an edit deletes a blocked agent, a revoked credential of the gateway, or blocked users.
func erasesRevocation(e *edit, before, after raftfsm.View) bool {
	switch e.Kind {
	case manifest.KindAgent:
		return e.Outcome == wire.Deleted && before.AgentOrEmpty(e.Name).IsBlocked()
	case manifest.KindUpstream:
		return e.Outcome == wire.Deleted && hasRevokedSecret(before, e.ResourceName)
	case manifest.KindIdentityProvider:
		return !keepsAccounts(e.command) && countBlocks(before, e.Name) > countBlocks(after, e.Name)
	}
	return false
}

// countUsers counts the live and dormant users of an identity provider.
func countUsers(v raftfsm.View, idp string) int {
	return lookup.CountIf(v.Users(), func(u *raftfsm.User) bool { return u.IdP == idp }) + v.CountDormant(v.DormantAt(idp)).Users
}

// countBlocks counts the disabled users of an identity provider, with those whose blocks are set aside.
func countBlocks(v raftfsm.View, idp string) int {
	return lookup.CountIf(v.Users(), func(u *raftfsm.User) bool { return u.IdP == idp && u.HasOwnBlock() }) +
		lookup.CountIf(v.BlocksAsideAt(idp), (*raftfsm.BlockAside).IsOfDisabledUser) + v.CountDormant(v.DormantAt(idp)).BlockedUsers
}

// countProvisioned counts the SCIM records of an identity provider, with those that are set aside.
func countProvisioned(v raftfsm.View, idp string) int {
	return lookup.CountIf(v.SCIMUsers(), func(a *raftfsm.SCIMUser) bool { return a.IdP == idp }) + v.CountDormant(v.DormantAt(idp)).SCIMUsers +
		lookup.CountIf(v.BlocksAsideAt(idp), func(b *raftfsm.BlockAside) bool { return b.SCIMUser != nil })
}

// noteBlocksEnd says that blocks stop applying, because the new issuer or name may let the same people sign in.
func (e *edit) noteBlocksEnd(n int) {
	if n > 0 {
		e.addNotes("the change lifts " + wire.Count(n, "suspension") + " until it is undone: suspensions do not apply at another issuer or name")
	}
}

// noteBlocksAside takes the place of countDormant until the cluster uses level 12.
func (e *edit) noteBlocksAside(before, after raftfsm.View) {
	if e.Kind != manifest.KindIdentityProvider {
		return
	}
	known := map[string]bool{}
	for b := range before.BlocksAsideAt(e.Name) {
		known[b.ID] = true
	}
	e.noteBlocksEnd(lookup.CountIf(after.BlocksAsideAt(e.Name),
		func(b *raftfsm.BlockAside) bool { return b.IsOfDisabledUser() && !known[b.ID] }))
	if n := lookup.CountIf(after.BlocksAsideAt(e.Name), func(b *raftfsm.BlockAside) bool { return b.SCIMUser != nil && !known[b.ID] }); n > 0 {
		e.addNotes("the change removes " + wire.DirectoryEntries(n) + " of leavers, recoverable for 7 days by undoing it")
	}
}
