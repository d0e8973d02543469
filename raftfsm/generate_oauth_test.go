package raftfsm

import (
	"crypto/sha256"
	"fmt"

	"pgregory.net/rapid"
)

// people returns the generators of commands about users and their connected accounts.
func (g *generator) people() []func() Command {
	return []func() Command{
		g.beginRefresh, g.completeRefresh, g.putIdentityProvider, g.putUser, g.putFlow, g.takeFlow, g.putSession, g.connectCredential,
		g.beginRefresh, g.completeRefresh,
		g.beginRefresh, g.completeRefresh, g.requestRefresh, g.putFlow, g.takeFlow, g.connectCredential, g.bindingUpstream,
		g.putPendingTokenRevocation, g.endPendingTokenRevocation, g.addPendingTokenRevocation,
		g.putSCIMUser, g.putMembers, g.putCode, g.takeCode, g.rotateRefreshToken, g.putSCIMUser, g.putCode, g.takeCode,
		g.deleteSCIMUser, g.putGroup,
		g.deleteGroup,
		g.putAccess, g.admitAgain,
		g.putRole, g.deleteRole, g.putRedaction, g.deleteRedaction, g.putAuditHead, g.putTools, g.approveTools, g.sealQuery, g.noteFailures,
		g.keepApprovedTools, g.putLastError, g.barPod, g.startSignInChecks, g.updateUserClaims, g.confirmUserClaims,
		g.putClient, g.useOnce, g.putSigningKey, g.rotateGatewayToken, g.useGatewayTokens,
		g.touchSession, g.endSession, g.putRegistration, g.deleteRegistration, g.putSettings, g.deleteSettings, g.deleteIdentityProvider,
		g.revoke, g.purge, g.reseal, g.tryRefreshTokens, g.deactivateDormantSCIMUser, g.changeIssuer, g.noteProvisioningRefusal,
	}
}

// peopled returns fixed commands with which a random test can begin: a user connects an account at an upstream and approves an OAuth
// client. Random commands alone would seldom get that far, and would then have no tokens to refresh.
func peopled() []Command {
	const user = "idp1#sub1"
	now, later := timeAt(1), timeAt(200)
	hash := sha256.Sum256([]byte("refresh"))
	return []Command{
		&PutIdentityProvider{Time: now, Provider: IdentityProvider{Name: "idp1", Issuer: "https://idp.example"}},
		&PutUser{Time: now, User: User{ID: user, IdP: "idp1", Subject: "sub1"}},
		&PutUpstream{Time: now, Upstream: Upstream{Name: "upstream1", Grant: GrantAuthorizationCode}},
		&PutFlow{Time: now, Flow: Flow{
			ID: "flow1", Kind: FlowConnect, User: user, Upstream: "upstream1", UpstreamIndex: 4, RevocationURL: "https://as.example/revoke",
			ExpireTime: later,
		}, Sealed: []byte("verifier")},
		&TakeFlow{Time: now, ID: "flow1", Attempt: Attempt{ID: "code", Node: "node1"}},
		&ConnectCredential{
			Time: now, Flow: "flow1", Attempt: "code", Credential: accountOf("upstream1", UserSubject(user), 1), RefreshToken: []byte("refresh"),
		},
		&PutCode{Time: now, Code: Code{
			ID: "code1", ExpireTime: later,
			Authorization: Authorization{ID: "authorization1", Client: "client1", Agent: AgentInteractive, User: user},
		}},
		&TakeCode{Time: now, ID: "code1", RefreshHash: hash[:], ExpireTime: later},
	}
}

func accountOf(upstream, subject string, generation uint64) Credential {
	hash := sha256.Sum256(fmt.Append(nil, upstream, subject, generation))
	return Credential{
		ID: CredentialID(upstream, subject), Upstream: upstream, Subject: subject, Grant: GrantAuthorizationCode,
		State:      CredentialActive,
		Generation: generation, Sealed: regional("access"), RefreshHash: hash[:], RefreshTime: timeAt(5),
	}
}

func (g *generator) someIdP() string {
	return one(g, "idp", 2, g.view.IdentityProviders(), func(p *IdentityProvider) string { return p.Name })
}

func (g *generator) someUser() string {
	return one(g, "user", 2, g.view.Users(), func(u *User) string { return u.ID })
}

func (g *generator) someFlow() string {
	return one(g, "flow", 6, g.view.Flows(), func(f *Flow) string { return f.ID })
}

func (g *generator) someSession() string {
	return one(g, "session", 4, g.view.Sessions(), func(s *Session) string { return s.ID })
}

func (g *generator) somePendingTokenRevocation() string {
	return one(g, "disposal", 2, g.view.PendingTokenRevocations(), func(d *PendingTokenRevocation) string { return d.ID })
}

func (g *generator) someCredential() string {
	return one(g, "credential", 2, g.view.Credentials(), func(c *Credential) string { return c.ID })
}

func (g *generator) putSettings() Command {
	c := &PutSettings{Time: g.time, Settings: Settings{Name: SettingsName, PublicURL: g.pick("url", 2)}, Expect: g.expect(0)}
	if old, ok := g.view.Settings(); ok {
		c.Settings.WebhookGeneration = old.WebhookGeneration
		c.Settings.EventWebhookGeneration = old.EventWebhookGeneration
	}
	c.Settings.WebhookGeneration, c.Webhook = g.secretOf(c.Settings.WebhookGeneration)
	if g.view.Has(FeatureEventWebhook) {
		c.Settings.EventWebhookGeneration, c.EventWebhook = g.secretOf(c.Settings.EventWebhookGeneration)
	}
	return c
}

func (g *generator) deleteSettings() Command { return &DeleteSettings{Name: SettingsName} }

// secretOf chooses at random whether a client secret is kept, replaced or removed, and returns the version number and secret for that edit.
func (g *generator) secretOf(stored uint64) (generation uint64, secret []byte) {
	switch rapid.IntRange(0, 3).Draw(g.T, "secret") {
	case 0, 1:
		return g.near(stored + 1), g.value(KeyringControl)
	case 2:
		return g.near(stored), nil
	default:
		return 0, nil
	}
}

func (g *generator) putIdentityProvider() Command {
	p := IdentityProvider{Name: g.pick("idp", 2), Issuer: g.pick("issuer", 2)}
	if rapid.Bool().Draw(g.T, "provisions") {
		p.ProvisioningHash = []byte(g.pick("scim token", 3))
	}
	var found uint64
	if old, ok := g.view.IdentityProvider(p.Name); ok {
		found, p.SecretGeneration = old.ModifyIndex, old.SecretGeneration
		if !g.rarely() {
			p.Issuer = old.Issuer
		}
	}
	c := &PutIdentityProvider{Time: g.time, Provider: p, Expect: g.expect(found), AsideUntil: g.asideUntil()}
	c.Provider.SecretGeneration, c.Secret = g.secretOf(p.SecretGeneration)
	return c
}

func (g *generator) deleteIdentityProvider() Command {
	if !g.rarely() {
		return &DeleteIdentityProvider{Name: "none"}
	}
	return &DeleteIdentityProvider{Name: g.someIdP(), Time: g.time, AsideUntil: g.asideUntil()}
}

func (g *generator) user() User {
	idp, subject := g.someIdP(), g.pick("sub", 2)
	return User{ID: UserID(idp, subject), IdP: idp, Subject: subject, Name: g.pick("name", 2), Email: g.pick("name", 2)}
}

func (g *generator) putUser() Command { return &PutUser{Time: g.time, User: g.user()} }

func (g *generator) putFlow() Command {
	f := Flow{ID: g.pick("flow", 6), ExpireTime: g.after(1, 400)}
	f.RevocationURL = rapid.SampledFrom([]string{"", "https://as.example/revoke"}).Draw(g.T, "revocation")
	if rapid.IntRange(0, 2).Draw(g.T, "login") == 0 {
		f.Kind, f.IdP = FlowLogin, g.someIdP()
		if p, ok := g.view.IdentityProvider(f.IdP); ok && !g.rarely() {
			f.Issuer = p.Issuer
		}
	} else {
		f.Kind = FlowConnect
		f.User = g.someUser()
		f.Upstream = g.someUpstream()
		if u, ok := g.view.Upstream(f.Upstream); ok {
			f.UpstreamIndex = g.near(u.BindingIndex)
			f.Shared = g.view.UsesLevel(Level13) && u.SharedAccount != g.rarely()
		}
	}
	return &PutFlow{Time: g.time, Flow: f, Sealed: g.value(KeyringControl)}
}

func (g *generator) takeFlow() Command {
	return &TakeFlow{Time: g.time, ID: g.someFlow(), Attempt: Attempt{ID: g.attempt(), Node: g.someNode()}}
}

// attempt returns an id for a token refresh or code exchange. The id is usually new, but occasionally one that may have been used before.
func (g *generator) attempt() string {
	if g.rarely() {
		return g.pick("attempt", 3)
	}
	return fmt.Sprint("attempt at ", g.view.index)
}

// taken picks a random OAuth flow whose callback has already arrived, and returns it with the id of the callback's code exchange.
func (g *generator) taken(kind FlowKind) (*Flow, string) {
	var flows []*Flow
	for f := range g.view.Flows() {
		if f.Attempt != nil && (f.Kind == kind || g.rarely()) {
			flows = append(flows, f)
		}
	}
	if len(flows) == 0 {
		return &Flow{ID: g.someFlow(), User: g.someUser(), Upstream: g.someUpstream(), IdP: g.someIdP()}, g.attempt()
	}
	f := rapid.SampledFrom(flows).Draw(g.T, "taken")
	if g.rarely() {
		return f, g.attempt()
	}
	return f, f.Attempt.ID
}

func (g *generator) putSession() Command {
	f, attempt := g.taken(FlowLogin)
	id := g.pick("session", 4)
	c := &PutSession{Time: g.time, Flow: f.ID, Attempt: attempt, User: g.user()}
	if !g.rarely() {
		c.User.IdP, c.User.ID = f.IdP, UserID(f.IdP, c.User.Subject)
	}
	c.Session = Session{
		ID: id, Hash: sha256.Sum256([]byte(id)), User: c.User.ID, Provider: UserID(c.User.IdP, g.pick("sid", 3)),
		IdleTime: g.after(1, 300), ExpireTime: g.time + 500*second,
	}
	if rapid.Bool().Draw(g.T, "id token") {
		c.IDToken = g.value(KeyringControl)
	}
	if rapid.Bool().Draw(g.T, "identity") {
		n := Credential{
			Upstream: IdentityUpstream(c.User.IdP), Subject: UserSubject(c.User.ID), State: CredentialActive, RefreshTime: g.dueTime(),
			RevocationURL: "r",
		}
		n.ID = CredentialID(n.Upstream, n.Subject)
		n.Generation = g.near(g.view.NextGeneration(n.ID))
		c.RefreshToken, n.RefreshHash = g.refreshToken()
		c.Identity, c.IdentityTokens = &n, g.value(KeyringControl)
	}
	return c
}

func (g *generator) touchSession() Command {
	return &TouchSession{Time: g.time, ID: g.someSession(), IdleTime: g.after(-10, 300)}
}

func (g *generator) endSession() Command { return &EndSession{ID: g.someSession()} }

func (g *generator) putRegistration() Command {
	r := Registration{Issuer: g.pick("issuer", 2), ClientID: g.pick("client", 2)}
	if g.sets(FeatureClientEnds.Level(), "possible end") {
		r.PossibleEndTime = g.after(1, 300)
	}
	var found uint64
	if old, ok := g.view.Registration(r.Issuer); ok {
		found, r.SecretGeneration = old.ModifyIndex, old.SecretGeneration
	}
	c := &PutRegistration{Time: g.time, Registration: r, Expect: g.expect(found)}
	c.Registration.SecretGeneration, c.Secret = g.secretOf(r.SecretGeneration)
	return c
}

func (g *generator) deleteRegistration() Command {
	return &DeleteRegistration{Issuer: g.pick("issuer", 2), ClientID: g.pick("client", 2)}
}

// refreshToken generates a refresh token and its hash. The token is usually new. Sometimes it is nil, or one that another credential may
// already have.
func (g *generator) refreshToken() (value, hash []byte) {
	name := fmt.Sprint("token at ", g.view.index)
	switch rapid.IntRange(0, 7).Draw(g.T, "refresh token") {
	case 5:
		return nil, nil
	case 6:
		name = g.pick("refresh", 2)
	}
	sum := sha256.Sum256([]byte(name))
	return g.value(KeyringControl), sum[:]
}

func (g *generator) connectCredential() Command {
	f, attempt := g.taken(FlowConnect)
	subject := f.Subject()
	if g.rarely() && g.sets(Level13, "shared whatever the consent") {
		subject = SubjectAccount
	}
	n := accountOf(f.Upstream, subject, 0)
	n.Sealed, n.RefreshTime = g.copies(), g.dueTime()
	n.Generation = g.near(g.view.NextGeneration(n.ID))
	c := &ConnectCredential{Time: g.time, Flow: f.ID, Attempt: attempt, Credential: n}
	c.RefreshToken, c.Credential.RefreshHash = g.refreshToken()
	c.Credential.Repeatable = rapid.Bool().Draw(g.T, "repeatable")
	if old, ok := g.view.Credential(n.ID); ok && len(old.RefreshHash) > 0 && rapid.Bool().Draw(g.T, "kept") {
		c.ReusesRefreshToken = true
		c.RefreshToken = g.value(KeyringControl)
		c.Credential.RefreshHash = old.RefreshHash
	}
	c.AccessToken = g.revocable(c.RefreshToken)
	return c
}

// revocable returns a random access token, or nil. A credential without a refresh token stores such a token in order to revoke it later.
func (g *generator) revocable(refresh []byte) []byte {
	if (len(refresh) > 0) != g.rarely() || rapid.Bool().Draw(g.T, "not revocable") {
		return nil
	}
	return g.value(KeyringControl)
}

func (g *generator) dueTime() int64 { return g.after(-100, 200) }

// refreshable picks a random credential, usually one that has a refresh token.
func (g *generator) refreshable() *Credential {
	var list []*Credential
	for c := range g.view.Credentials() {
		if len(c.RefreshHash) > 0 || g.rarely() {
			list = append(list, c)
		}
	}
	if len(list) == 0 {
		return &Credential{ID: g.someCredential(), Generation: 1}
	}
	return rapid.SampledFrom(list).Draw(g.T, "refreshable")
}

func (g *generator) beginRefresh() Command {
	cr := g.refreshable()
	c := &BeginRefresh{
		Time: g.time, Credential: cr.ID, Generation: g.near(cr.Generation), Attempt: g.attempt(), Node: g.someNode(),
		Deadline: g.time + 60*second, Again: g.rarely(),
	}
	if cr.State == CredentialUncertain {
		c.Again = !g.rarely()
		if cr.Attempt != nil && !g.rarely() {
			c.Node = cr.Attempt.Node
		}
	}
	return c
}

func (g *generator) completeRefresh() Command {
	cr := g.refreshable()
	c := &CompleteRefresh{Time: g.time, Credential: cr.ID, Attempt: g.attempt(), NextTime: g.dueTime(), Problem: g.pick("problem", 2)}
	switch {
	case cr.Attempt != nil && !g.rarely():
		c.Attempt = cr.Attempt.ID
	case rapid.Bool().Draw(g.T, "repeated"):
		c.Attempt = cr.LastAttempt
	}
	c.Outcome = rapid.SampledFrom([]RefreshOutcome{
		RefreshRenewed, RefreshRenewed, RefreshUncertain, RefreshUncertain, RefreshKept, RefreshEnded, RefreshExpired,
	}).Draw(g.T, "outcome")
	c.Refused = g.sets(Level13, "refused")
	c.IsDemand = c.Refused && g.sets(Level14, "demand")
	if g.sets(FeatureRefreshFailures.Level(), "failure") {
		c.Reason = FailureAnswer
		c.IsOutage = rapid.Bool().Draw(g.T, "outage")
	}
	if c.Outcome == RefreshRenewed || g.rarely() {
		c.Renewed = &Renewed{Generation: g.near(cr.Generation + 1), Sealed: g.copies(), RefreshTime: g.dueTime()}
		c.Renewed.RefreshToken, c.Renewed.RefreshHash = g.refreshToken()
		c.Renewed.Repeatable = rapid.Bool().Draw(g.T, "repeatable")
		if g.sets(Level12, "renewal window") {
			c.Renewed.RenewalWindow = 300 * second
		}
		c.Renewed.AccessToken = g.revocable(c.Renewed.RefreshToken)
		if cr.IsIdentity() != g.rarely() {
			c.Renewed.Sealed, c.Renewed.Identity = nil, g.value(KeyringControl)
		}
	}
	return c
}

func (g *generator) requestRefresh() Command {
	cr := g.refreshable()
	return &RequestRefresh{Time: g.time, Credential: cr.ID, Generation: g.near(cr.Generation)}
}

func (g *generator) putPendingTokenRevocation() Command {
	return &PutPendingTokenRevocation{Time: g.time, ID: g.somePendingTokenRevocation(), DueTime: g.dueTime(), Now: g.rarely()}
}

func (g *generator) addPendingTokenRevocation() Command {
	id := StrayToken(g.someCredential(), g.attempt())
	return &AddPendingTokenRevocation{
		Time: g.time, PendingTokenRevocation: PendingTokenRevocation{ID: id, Generation: 1, RevocationURL: "https://as.example/revoke"},
		Token: g.value(KeyringControl),
	}
}

func (g *generator) endPendingTokenRevocation() Command {
	return &EndPendingTokenRevocation{ID: g.somePendingTokenRevocation()}
}

// bindingUpstream generates a random edit of an upstream at which users connect accounts. Some of the edits invalidate those accounts.
func (g *generator) bindingUpstream() Command {
	u := Upstream{Name: g.pick("upstream", 2), Grant: GrantAuthorizationCode}
	if old, ok := g.view.Upstream(u.Name); ok && old.Grant == u.Grant {
		u = *old
	}
	u.Labels = map[string]string{"a": g.pick("label", 3)}
	if g.rarely() {
		u.URL = g.pick("url", 2)
	}
	if g.sets(Level13, "chooses whose account") {
		u.SharedAccount = rapid.Bool().Draw(g.T, "shared")
	}
	return &PutUpstream{Time: g.time, Upstream: u, AsideUntil: g.asideUntil()}
}

func (g *generator) asideUntil() int64 {
	if g.rarely() {
		return 0
	}
	return g.after(1, 300)
}

// resealSecret picks a random Secret as the target of the re-encryption command c, and returns that Secret's current ciphertext.
func (g *generator) resealSecret(c *Reseal) (old []byte) {
	c.ID = one(g, "secret", 2, g.view.Secrets(), func(s *Secret) string { return s.ID })
	if s, ok := g.view.Secret(c.ID); ok {
		old, c.Generation = s.Sealed, g.near(s.Generation)
	}
	return old
}
