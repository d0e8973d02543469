package raftfsm

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"pgregory.net/rapid"
)

func (g *generator) someSCIMUser() string {
	return one(g, "account", 4, g.view.SCIMUsers(), func(a *SCIMUser) string { return a.ID })
}

func (g *generator) someGroup() string {
	return one(g, "group", 2, g.view.Groups(), func(r *Group) string { return r.ID })
}

func (g *generator) putRole() Command {
	return &PutRole{Time: g.time, Role: Role{Name: g.pick("role", 2), Users: []string{g.someUser()}}, Expect: g.expect(0)}
}

func (g *generator) deleteRole() Command { return &DeleteRole{Name: g.pick("role", 2)} }

func (g *generator) putRedaction() Command {
	r := Redaction{Name: g.pick("redaction", 2), Fields: []string{g.pick("field", 3)}}
	if rapid.Bool().Draw(g.T, "hash key") {
		r.HashKey = g.value(KeyringSession)
	}
	return &PutRedaction{Time: g.time, Redaction: r, Expect: g.expect(0)}
}

func (g *generator) deleteRedaction() Command {
	return &DeleteRedaction{Name: g.pick("redaction", 2)}
}

func (g *generator) putAuditHead() Command {
	return &PutAuditHead{Head: AuditHead{
		Node: one(g, "node", 3, g.view.Nodes(), func(n *Node) string { return n.ID }), Chain: make([]byte, 32), Time: g.time,
	}, KeepsPast: rapid.Bool().Draw(g.T, "keeps past")}
}

func (g *generator) putTools() Command {
	return &PutTools{Time: g.time, Upstream: g.pick("upstream", 2), Tools: []Tool{{
		Name: g.pick("tool", 3), Digest: fmt.Appendf(make([]byte, 31), "%d", rapid.IntRange(0, 2).Draw(g.T, "digest")),
	}}}
}

func (g *generator) approveTools() Command {
	return &ApproveTools{Time: g.time, Upstream: g.pick("upstream", 2), Names: []string{g.pick("tool", 3)}}
}

func (g *generator) keepApprovedTools() Command {
	return &KeepApprovedTools{Upstream: g.pick("upstream", 2)}
}

func (g *generator) barPod() Command {
	return &BarPod{Node: one(g, "node", 2, g.view.Nodes(), func(n *Node) string { return n.ID }), Pod: g.pick("pod", 2)}
}

func (g *generator) putLastError() Command {
	c := &PutLastError{Upstream: g.someUpstream(), Error: LastError{Time: g.time, Message: "invalid_scope"}}
	if u, ok := g.view.Upstream(c.Upstream); ok {
		c.Index = g.near(u.ModifyIndex)
	}
	return c
}

func (g *generator) startSignInChecks() Command {
	idp := one(g, "idp", 2, g.view.IdentityProviders(), func(p *IdentityProvider) string { return p.Name })
	return &StartSignInChecks{Time: g.time, Provider: idp}
}

func (g *generator) updateUserClaims() Command {
	c := &UpdateUserClaims{Time: g.time, User: g.someUser(), Groups: []string{g.pick("group", 2)}, GroupsKnown: true}
	if g.sets(Level13, "repeated") {
		c.Repeated = []string{g.pick("claim", 2)}
	}
	if g.sets(Level12, "contact") {
		c.Contact = &Contact{Email: g.pick("name", 2), EmailVerified: true}
	}
	if u, ok := g.view.User(c.User); ok {
		if signIn, ok := g.view.SignInOf(u); ok {
			c.Generation = g.near(signIn.Generation)
		}
	}
	return c
}

func (g *generator) confirmUserClaims() Command {
	if !g.view.Has(FeatureSlimSignIns) {
		return g.raiseLevel()
	}
	confirmed := ConfirmedClaims{User: g.someUser(), ObtainTime: g.time}
	if u, ok := g.view.User(confirmed.User); ok {
		confirmed.ModifyIndex = g.near(u.ModifyIndex)
		confirmed.HasGroups = u.GroupsTime != 0
	}
	return &ConfirmUserClaims{Time: g.time, Users: []ConfirmedClaims{confirmed}}
}

func (g *generator) sealQuery() Command {
	c := sealQuery(g.someUpstream(), 0, "https://upstream.example", "k")
	if u, ok := g.view.Upstream(c.Upstream); ok {
		c.Index = g.near(u.ModifyIndex)
	}
	c.Credential.Sealed, c.Credential.Generation = g.copies(), g.near(g.view.NextGeneration(c.Credential.ID))
	return c
}

func (g *generator) noteFailures() Command {
	c := &NoteFailures{Time: g.time, Upstream: g.someUpstream()}
	if u, ok := g.view.Upstream(c.Upstream); ok {
		c.UpstreamIndex = g.near(u.ModifyIndex)
	}
	if rapid.Bool().Draw(g.T, "fails") {
		c.Failures = 2
		c.Reason = rapid.SampledFrom([]FailureReason{FailureRejected, FailureClient}).Draw(g.T, "reason")
		c.Problem = "why"
	}
	return c
}

func (g *generator) putSCIMUser() Command {
	a := SCIMUser{ID: g.pick("account", 4), IdP: g.someIdP(), UserName: g.pick("login", 4), Active: rapid.Bool().Draw(g.T, "active")}
	if old, ok := g.view.SCIMUser(a.ID); ok && !g.rarely() {
		a.IdP = old.IdP
		a.UserName = old.UserName
		a.User = old.User
	} else if !g.rarely() {
		a.User = UserID(a.IdP, g.pick("sub", 2))
	}
	c := &PutSCIMUser{Time: g.time, SCIMUser: a, MatchByName: rapid.Bool().Draw(g.T, "match by name"), AsideUntil: g.graceDeadline()}
	if c.MatchByName {
		c.SCIMUser.Emails = []string{g.pick("name", 2)}
	}
	return c
}

func (g *generator) putAccess() Command {
	return &PutAccess{
		Time: g.time, User: g.someUser(), Barred: rapid.Bool().Draw(g.T, "barred"), AsideUntil: g.graceDeadline(),
		LiftsSuspension: g.sets(Level12, "lifts suspension"),
	}
}

func (g *generator) admitAgain() Command {
	if g.sets(level16, "agent") {
		return &Admit{Time: g.time, Kind: SuspendAgent, Subject: g.someAgent()}
	}
	if rapid.Bool().Draw(g.T, "everything") {
		return &Admit{Time: g.time, Kind: RevokeEverything, Subject: Everything}
	}
	return &Admit{Time: g.time, Kind: RevokeUpstream, Subject: g.someUpstream()}
}

func (g *generator) deleteSCIMUser() Command {
	return &DeleteSCIMUser{Time: g.time, ID: g.someSCIMUser()}
}

func (g *generator) putGroup() Command {
	id := g.pick("group", 2)
	return &PutGroup{Time: g.time, Group: Group{ID: id, IdP: g.someIdP(), Name: g.pick("name", 2)}, KeepNames: g.keptGroupNames(id)}
}

func (g *generator) deleteGroup() Command {
	id := g.someGroup()
	return &DeleteGroup{Time: g.time, ID: id, KeepNames: g.keptGroupNames(id)}
}

func (g *generator) putMembers() Command {
	return &PutMembers{
		Time: g.time, Group: g.someGroup(), Add: []string{g.someSCIMUser()}, Remove: []string{g.someSCIMUser()},
		Replace: rapid.Bool().Draw(g.T, "replace"),
	}
}

func (g *generator) putClient() Command {
	return &PutClient{Time: g.time, Client: Client{ID: g.pick("client", 3), ExpireTime: g.after(1, 500)}}
}

func (g *generator) putCode() Command {
	id := fmt.Sprint("code at ", g.view.index)
	a := Authorization{ID: "for " + id, Client: g.pick("client", 3), Agent: AgentInteractive, User: g.someUser()}
	if rapid.Bool().Draw(g.T, "signed in") {
		idp, _, _ := strings.Cut(a.User, "#")
		a.Session = UserID(idp, g.pick("sid", 3))
	}
	return &PutCode{Time: g.time, Code: Code{ID: id, ExpireTime: g.after(1, 300), Authorization: a}}
}

func (g *generator) takeCode() Command {
	id := one(g, "code", 1, g.view.Codes(), func(c *Code) string { return c.ID })
	h := sha256.Sum256(fmt.Append(nil, "token at ", g.view.index))
	c := &TakeCode{Time: g.time, ID: id, RefreshHash: h[:], ExpireTime: timeAt(g.view.index + 50)}
	c.IsPublicClient = g.sets(FeaturePublicClients.Level(), "public client")
	return c
}

func (g *generator) rotateRefreshToken() Command {
	next := sha256.Sum256(fmt.Append(nil, "token at ", g.view.index))
	c := &RotateRefreshToken{Time: g.time, Old: next[:], New: next[:], ExpireTime: timeAt(g.view.index + 50)}
	c.AllowsRetry = rapid.Bool().Draw(g.T, "allows retry")
	c.KeepsSuccessors = rapid.Bool().Draw(g.T, "keeps successors")
	c.IsPublicClient = g.sets(FeaturePublicClients.Level(), "public client")
	c.Authorization = one(g, "authorization", 1, g.view.Authorizations(), func(a *Authorization) string { return a.ID })
	if a, ok := g.view.Authorization(c.Authorization); ok && len(a.RefreshTokens) > 0 {
		c.Old = rapid.SampledFrom(a.RefreshTokens).Draw(g.T, "old").Hash
	}
	return c
}

func (g *generator) useOnce() Command {
	return &UseOnce{Time: g.time, Used: Used{ID: g.pick("jti", 9), ExpireTime: g.after(0, 300)}}
}

func (g *generator) putSigningKey() Command {
	k := SigningKey{ID: g.pick("key", 9), Public: []byte("{}"), SignTime: g.time, ExpireTime: g.time + 300*second}
	return &PutSigningKey{Time: g.time, Key: k, Private: g.value(KeyringControl)}
}

// checkAccess checks, after a command, that revoked users have no access left, and that used single-use values have not become valid again.
func (h *history) checkAccess(before, after View, c Command) {
	h.t.Helper()
	_, purged := c.(*Purge)
	for u := range after.Users() {
		old, ok := before.User(u.ID)
		if ok && old.CreateIndex == u.CreateIndex && u.RevokedIndex < old.RevokedIndex {
			h.t.Fatalf("%T lowered the RevokedIndex of user %+v", c, u)
		}
		if !u.Disabled && u.RevokedIndex != after.index {
			continue
		}
		for s := range after.Sessions() {
			if s.User == u.ID {
				h.t.Fatalf("user %+v without access still has a session after %T: %+v", u, c, s)
			}
		}
		for a := range after.Authorizations() {
			if a.User == u.ID {
				h.t.Fatalf("user %+v without access still has an authorization after %T: %+v", u, c, a)
			}
		}
	}
	for a := range after.SCIMUsers() {
		u, ok := after.User(a.User)
		if a.User != "" && (!ok || u.Disabled == a.Active) {
			h.t.Fatalf("account %+v and its user %+v disagree about being active after %T", a, u, c)
		}
	}
	for a := range after.Authorizations() {
		if _, ok := after.User(a.User); !ok || len(a.RefreshTokens) > maxBurstTokens {
			h.t.Fatalf("authorization %+v has no user or too many refresh tokens after %T", a, c)
		}
	}
	for old := range before.Codes() {
		if now, ok := after.Code(old.ID); (ok && old.Used && !now.Used) || (!ok && !purged && !changesUsersOf(c, "", old.Authorization.User) &&
			!endsAccess(c)) {
			h.t.Fatalf("%T made the code %+v usable again, or dropped it without cause", c, old)
		}
	}
}

// endsAccess reports whether a command may revoke the access of users or OAuth clients.
func endsAccess(c Command) bool {
	switch c := c.(type) {
	case *CompleteRefresh:
		return c.Refused
	case *Revoke, *PutSCIMUser, *DeleteSCIMUser, *PutAccess, *DeactivateDormantSCIMUser:
		return true
	}
	return false
}
