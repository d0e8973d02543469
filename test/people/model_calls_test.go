package people

import (
	"cmp"
	"slices"
	"time"
)

// caller returns the user for whom a token acts, or nil if the token is refused.
func (m *model) caller(t *token) *user {
	u := t.user
	if t.kind == presentedToken {
		u = m.user(t.under.issuer, u.name)
		// The identity provider's tokens are refused even if they were issued up to a minute after the user's revocation,
		// because the provider's clock may be ahead.
		if !t.issued.After(u.revoked.Add(time.Minute)) {
			return nil
		}
	}
	if t.under.issuer != m.issuer || t.isRevoked() || u.isShutOut() || time.Now().After(t.expires) {
		return nil
	}
	if m.isBeyondSelfService(t) || (t.issuer != nil && (t.issuer.isAway || t.issuer.isRefused)) {
		return nil
	}
	return u
}

// isBeyondSelfService reports whether a token is, or derives from, a self-issued token that is older than its agent now allows. Such a
// token works again when the limit is raised.
func (m *model) isBeyondSelfService(t *token) bool {
	if t.kind == ownToken {
		return time.Since(t.issued) >= m.selfService
	}
	return t.parent != nil && m.isBeyondSelfService(t.parent)
}

// mayEscape reports whether the gateway may fail to find the SCIM record of a token's user. That can happen if the user's login and email
// address have changed, and the gateway never stored the old ones. The model cannot predict calls with such a token.
func (m *model) mayEscape(t *token) bool {
	return t.claims.isRenamed && !m.user(t.under.issuer, t.user.name).isLinked()
}

// isPaused reports whether the user must sign in again before this token works. That is the case after the identity provider has refused to
// refresh their sign-in, unless SCIM manages the user or the provider itself issued the token. Self-issued tokens pause under SCIM too.
// Without SCIM and a refresh token, the tokens that rest on the user's sign-in also pause a day after it.
func isPaused(t *token, u *user) bool {
	if (t.origin == ownToken || t.origin == editorToken) && !u.isProvisioned() && !u.canRefresh && u.hasSignedInBefore(day) {
		return true
	}
	return u.isRefused && t.kind != presentedToken && (t.origin == ownToken || !u.isProvisioned())
}

// hasSignedInBefore reports whether the person's last sign-in, under either of their ids, is at least that long ago.
func (p *person) hasSignedInBefore(age time.Duration) bool {
	return time.Since(p.users["sub"].signedIn) >= age && time.Since(p.users["oid"].signedIn) >= age
}

// fact is a property of a caller that policies test, such as their groups. It has two lists of values, because its
// sources (the token, the last sign-in and SCIM) can disagree. A permit policy must match both lists. A forbid policy
// needs to match only one, and also applies if the property is unknown.
type fact struct {
	first, second []string
	unknown       bool
}

func (f fact) isStaff() bool {
	return !f.unknown && slices.Contains(f.first, staff) && slices.Contains(f.second, staff)
}

func (f fact) mayBeContractor() bool {
	return f.unknown || slices.Contains(f.first, contractor) || slices.Contains(f.second, contractor)
}

// allowedTools returns, for each tool of the upstream "wiki", whether the policies allow a call with this valid token.
func (m *model) allowedTools(t *token, u *user) map[string]bool {
	groups, employeeType, address := m.groupsOf(t, u), m.employeeTypeOf(t, u), m.addressOf(t, u)
	return map[string]bool{
		"permit_group": groups.isStaff(), "forbid_group": !groups.mayBeContractor(),
		"permit_attribute": employeeType.isStaff(), "forbid_attribute": !employeeType.mayBeContractor(),
		"permit_address": address.isStaff(), "forbid_address": !address.mayBeContractor(),
		"permit_everyone": true, "permit_everyone_but_group": !groups.mayBeContractor(),
	}
}

// isOutdated reports whether the identity provider's claim mapping (spec.claims) has changed since the gateway read the token's claims.
func (m *model) isOutdated(t *token) bool {
	return (t.origin == tradedToken || t.origin == assertedToken) && t.under.claimsEdits != m.claimsEdits
}

func (m *model) groupsOf(t *token, u *user) fact {
	claimed := t.claims.groups
	if claimed == nil {
		claimed = u.stored.groups
	}
	directory := m.tenant(m.issuer)
	if !directory.hadGroups {
		isFresh := time.Since(u.signedIn) < day && u.signedIn.After(u.revoked)
		isStored := t.kind != presentedToken && u.stored.groups != nil && isFresh && slices.Equal(claimed, u.stored.groups)
		isCarried := t.claims.groups != nil && !m.isOutdated(t)
		return fact{first: claimed, second: claimed, unknown: !isStored && !isCarried}
	}
	// The claim mapping may have changed since the token was issued. In that case, add the groups from the user's last sign-in.
	if m.isOutdated(t) {
		claimed = slices.Concat(claimed, u.stored.groups)
	}
	var names, formerNames []string
	for _, g := range directory.groups {
		if g.members[u.record.id] {
			names = append(names, g.name)
		}
		if (g.wasContractors && (g.members[u.record.id] || slices.Contains(claimed, g.name))) || u.record.wasContractor {
			formerNames = []string{contractor}
		}
	}
	return fact{first: names, second: slices.Concat(names, formerNames, claimed), unknown: !u.isProvisioned()}
}

func (m *model) employeeTypeOf(t *token, u *user) fact {
	second := cmp.Or(t.claims.employeeType, u.stored.employeeType)
	first := second
	if t.origin == presentedToken || t.origin == tradedToken {
		first = t.claims.employeeType
	}
	unknown := (second == "" && !u.hasSignedIn()) || (t.claims.employeeType == "" && m.isOutdated(t))
	return fact{first: []string{first}, second: []string{second}, unknown: unknown}
}

func (m *model) addressOf(t *token, u *user) fact {
	second := t.claims.domain
	if (second == "" || (second == u.stored.domain && !t.claims.isRenamed)) && u.isProvisioned() {
		second = u.record.domain
	}
	second = cmp.Or(second, u.stored.domain)
	return fact{first: []string{u.stored.domain}, second: []string{second}, unknown: second == "" && !u.hasSignedIn()}
}

// accountOf returns the name of the account that a user's calls use, or "" if the user must connect one.
func (m *model) accountOf(u *user) string {
	if u.account.needsSignIn || u.account.mailPath != m.mailPath {
		return ""
	}
	return u.account.name
}
