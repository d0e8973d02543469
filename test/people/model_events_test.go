package people

import (
	"cmp"
	"time"
)

func (u *user) signIn(c claims) {
	u.signedIn, u.stored = time.Now(), c
	u.isKnown = true
	u.account.needsSignIn = false
	u.isRefused = false
	u.isAway = false
	u.repeated = repeatedClaims{}
}

// inRefresh returns those of a user's claims that the identity provider puts into a refreshed ID token.
func (m *model) inRefresh(c claims) claims {
	if m.groupsOnlyAtSignIn {
		c.groups = nil
	}
	return c
}

// followRefresh updates a user's stored claims after a refresh of their sign-in. Some providers never put certain claims into refreshed
// tokens. So a missing claim counts as removed only if this provider is known to send that claim in refreshes.
func (at *tenant) followRefresh(u *user, c claims) {
	u.repeated.groups = u.repeated.groups || c.groups != nil
	u.repeated.employeeType = u.repeated.employeeType || c.employeeType != ""
	u.stored.domain = c.domain
	for _, p := range at.people {
		for _, witness := range p.users {
			if witness.canRefresh && witness.repeated.groups {
				u.stored.groups = c.groups
			}
			if witness.canRefresh && witness.repeated.employeeType {
				u.stored.employeeType = c.employeeType
			}
		}
	}
}

// followFailedRefresh updates the model after the identity provider has not refreshed a person's sign-in. That can revoke the OAuth tokens
// of the person's editors, and the tokens that the person created. Other tokens and connected accounts remain.
func (m *model) followFailedRefresh(p *person, e effect) {
	p.isRefused = p.isRefused || e != noEffect
	fates := map[tokenKind]fate{editorToken: e.editors, ownToken: e.ownTokens}
	for _, t := range m.tokens {
		if t.user.person == p && fates[t.kind] == revoked {
			t.revoked = true
		}
	}
	if e.ownTokens == revoked {
		m.revokeIssuedBy(p)
	}
}

// revokeIssuedBy revokes the tokens that a person has issued for others.
func (m *model) revokeIssuedBy(p *person) {
	for _, t := range m.tokens {
		if t.issuer == p {
			t.revoked = true
		}
	}
}

// gracePeriod returns how long a deactivated person's connected accounts are kept.
func (m *model) gracePeriod() time.Duration { return cmp.Or(m.grace, 72*time.Hour) }

// passRecord gives the login and SCIM record of a person who has left to a new employee, who inherits none of the groups. The person who
// left still has no access.
func (m *model) passRecord(leaver *person) (newcomer *person) {
	m.newcomers[leaver.firstName()]++
	newcomer = m.user(rightPath, m.holderOf(leaver.firstName())).person
	newcomer.record, leaver.record = record{id: leaver.record.id}, record{}
	// Identity provider tokens that were issued before the former employee left are refused for the new employee too.
	newcomer.revoked = leaver.revoked
	for _, g := range m.tenant(rightPath).groups {
		delete(g.members, newcomer.record.id)
	}
	// A second issuer may have a user with the same login. The model cannot predict whether revoking the new employee affects that user, so
	// the test stops checking that user.
	if m.tenants[wrongPath] != nil {
		m.user(wrongPath, leaver.name).isUnspecified = true
	}
	for _, u := range leaver.users {
		u.account = account{}
	}
	return newcomer
}

// holders returns everyone whom revoking p affects: p, and the people of the same name at other issuers. isPromised says whether they all
// have the same user id. If not, the effect on the others is undefined, and the test stops checking them.
func (m *model) holders(p *person, isPromised bool) []*person {
	holders := []*person{p}
	for issuer, at := range m.tenants {
		if other := m.user(issuer, p.name).person; other != p && (!at.isPurged || other.isShutOut()) {
			other.isUnspecified = other.isUnspecified || !isPromised
			holders = append(holders, other)
		}
	}
	return holders
}

// block denies a person access until an administrator or the identity provider restores it. The person's SCIM record is deactivated too,
// unless the gateway can match that record only by login.
func (p *person) block() {
	p.blocked = true
	if !p.matchesOnlyByName() {
		p.record.active = false
	}
}

// revoke revokes a person's tokens in the model. The parameter keep is how long their connected accounts are kept in case they sign in
// again. Zero destroys the accounts at once.
func (m *model) revoke(p *person, keep time.Duration) {
	m.revokeIssuedBy(p)
	m.revokeRoutinely(p, keep)
}

// revokeRoutinely is revoke for a password change, which only pauses the tokens that the person has issued for others.
func (m *model) revokeRoutinely(p *person, keep time.Duration) {
	p.revoked = time.Now()
	p.isAway = true
	for _, t := range m.tokens {
		if t.user.person == p && t.kind != presentedToken {
			t.revoked = true
		}
	}
	p.awaitSignIn(keep)
}

func (p *person) awaitSignIn(keep time.Duration) {
	for _, u := range p.users {
		u.canRefresh = false
		u.account.needsSignIn = true
		u.account.setAside(keep)
	}
}

// setAside schedules the destruction of a connected account after the given duration. If it already has an earlier
// deadline, that one stays.
func (a *account) setAside(keep time.Duration) {
	if until := time.Now().Add(keep); a.deadline.IsZero() || until.Before(a.deadline) {
		a.deadline = until
	}
}

// erase removes a person's stored claims and SCIM record from the model. A blocked person stays blocked.
func (p *person) erase() {
	// If the SCIM record is suspended, stop checking this person. The manual does not say whether deleting the record lifts the suspension.
	p.isUnspecified = p.isUnspecified || p.record.isSuspended
	p.record = record{}
	for _, u := range p.users {
		u.signedIn, u.stored = time.Time{}, claims{}
	}
}

// nameGroup names or renames a SCIM group. A forbid policy on the group's former name still applies to its members,
// until a group takes that name.
func (at *tenant) nameGroup(g *group, name string) {
	at.hadGroups = true
	g.wasContractors = g.wasContractors || g.name == contractor
	g.name = name
	if name != contractor {
		return
	}
	for i := range at.groups {
		at.groups[i].wasContractors = false
	}
	for _, p := range at.people {
		p.record.wasContractor = false
	}
}

func (at *tenant) deleteGroup(g *group) {
	for _, p := range at.people {
		if g.members[p.record.id] && (g.wasContractors || g.name == contractor) {
			p.record.wasContractor = true
		}
	}
	*g = group{}
}

// purge deletes an issuer's users and groups, a week after the issuer was removed from the configuration. Blocked people stay blocked if
// the gateway knows their user id, but not if it knows only their SCIM login.
func (at *tenant) purge() {
	at.isPurged = true
	at.groups, at.hadGroups = [2]group{}, false
	for _, p := range at.people {
		p.blocked = p.blocked || (p.hasLeft && (!p.matchesOnlyByName() || p.hasStoredNames()))
		p.hasLeft = false
		p.erase()
	}
}

// setIssuer switches the model's identity provider to another issuer, which revokes all tokens that the gateway has issued to users. The
// old issuer's users are kept for a week, and become active again if the issuer is switched back.
func (m *model) setIssuer(issuer string) {
	for _, t := range m.tokens {
		t.revoked = t.kind != presentedToken
	}
	for _, p := range m.tenant(m.issuer).people {
		p.awaitSignIn(week)
	}
	m.tenant(m.issuer).dormantSince = time.Now()
	m.tenant(issuer).dormantSince = time.Time{}
	m.tenant(issuer).isPurged = false
	m.issuer = issuer
}

// settle runs after each step, and deletes expired data from the model: the users of former issuers, and unusable connected accounts.
func (m *model) settle() {
	for _, at := range m.tenants {
		if !at.dormantSince.IsZero() && time.Since(at.dormantSince) > week {
			at.purge()
		}
		for _, p := range at.people {
			for _, u := range p.users {
				m.settleAccount(u)
			}
		}
	}
}

func (m *model) settleAccount(u *user) {
	if m.accountOf(u) != "" {
		u.account.deadline = time.Time{}
		return
	}
	u.account.setAside(week)
	if u.account.name != "" && !u.isUnspecified && !time.Now().Before(u.account.deadline) {
		m.destroyed = append(m.destroyed, u.account.name)
		u.account = account{}
	}
}
