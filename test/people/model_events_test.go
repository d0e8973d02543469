package people

import "time"

func (u *user) signIn(c claims) {
	u.signedIn, u.stored = time.Now(), c
	u.isKnown = true
	u.account.needsSignIn = false
	u.isRefused = false
	u.repeated = repeatedClaims{}
}

// followRefresh stores the claims of a refreshed sign-in. A missing claim counts only if the provider is known to repeat it in refreshes.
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

// refuse models a refused refresh of a sign-in. It revokes the authorizations of the person's editors, and the tokens that the person has
// created. Other tokens and accounts remain.
func (m *model) refuse(p *person) {
	p.isRefused = true
	for _, t := range m.tokens {
		if t.user.person == p && (t.kind == editorToken || t.kind == ownToken) {
			t.revoked = true
		}
	}
}

// setSelfService sets the longest lifetime of self-issued tokens, and shortens or revokes existing ones. Raising the
// limit does not extend them again.
func (m *model) setSelfService(longest time.Duration) {
	m.selfService = longest
	for _, t := range m.tokens {
		if end := t.issued.Add(longest); t.kind == ownToken && end.Before(t.expires) {
			t.expires = end
			t.revoked = t.revoked || longest == 0 || end.Before(time.Now())
		}
	}
}

// passRecord gives a leaver's login and SCIM record to a newcomer, who gets none of the groups. The leaver stays shut out.
func (m *model) passRecord(leaver *person) (newcomer *person) {
	m.newcomers[leaver.firstName()]++
	newcomer = m.user(rightPath, m.holderOf(leaver.firstName())).person
	newcomer.record, leaver.record = record{id: leaver.record.id}, record{}
	newcomer.revoked = leaver.revoked // the provider's tokens from before the departure are refused for both
	for _, g := range m.tenant(rightPath).groups {
		delete(g.members, newcomer.record.id)
	}
	// The leaver and their namesake now match the newcomer's record by login, so the newcomer's revocations may reach them.
	if m.tenants[wrongPath] != nil {
		m.user(wrongPath, leaver.name).isUnspecified = true
	}
	for _, u := range leaver.users {
		u.account = account{}
	}
	return newcomer
}

// holders returns a person and the people of the same name at other issuers, who lose access together. The manual promises that only for
// equal ids, so the others are marked as unspecified unless isPromised is set.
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

// block keeps a person out until they are admitted or reactivated. It deactivates their own SCIM record.
func (p *person) block() {
	p.blocked = true
	if !p.matchesOnlyByName() {
		p.record.active = false
	}
}

// revoke revokes a person's tokens. Their connected accounts are kept for the duration keep in case they sign in
// again, or destroyed at once if keep is zero.
func (m *model) revoke(p *person, keep time.Duration) {
	p.revoked = time.Now()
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

// setAside suspends an account, and schedules its destruction after keep. An earlier deadline stays in effect.
func (a *account) setAside(keep time.Duration) {
	if until := time.Now().Add(keep); a.deadline.IsZero() || until.Before(a.deadline) {
		a.deadline = until
	}
}

// erase removes a person's claims and SCIM record. Their blocks stay.
func (p *person) erase() {
	p.isUnspecified = p.isUnspecified || p.record.isSuspended // Deleting the SCIM record may also lift the suspension.
	p.record = record{}
	for _, u := range p.users {
		u.signedIn, u.stored = time.Time{}, claims{}
	}
}

// nameGroup names or renames a group. Former names count until another group takes them.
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

// purge deletes a dormant tenant's data, except the ids of blocked users. Its SCIM records then no longer block users by name.
func (at *tenant) purge() {
	at.isPurged = true
	at.groups, at.hadGroups = [2]group{}, false
	for _, p := range at.people {
		p.blocked = p.blocked || (p.hasLeft && (!p.matchesOnlyByName() || p.hasStoredNames()))
		p.hasLeft = false
		p.erase()
	}
}

// setIssuer makes the people of the current issuer dormant, and wakes those of the new one.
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

// settle starts, stops and enforces the deadlines of accounts and dormant people. It runs after each step.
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
