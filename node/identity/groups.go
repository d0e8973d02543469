package identity

import (
	"net/url"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// GroupsLifetime is how long the groups from a sign-in, or from its last refresh, are trusted.
const GroupsLifetime = 24 * time.Hour

// HasProvisionedGroups reports whether a user's groups come from SCIM rather than from a claim.
func HasProvisionedGroups(view raftfsm.View, u *raftfsm.User) bool {
	p, ok := view.IdentityProvider(u.IdP)
	return ok && takesGroupsFromSCIM(view, p)
}

func takesGroupsFromSCIM(view raftfsm.View, p *raftfsm.IdentityProvider) bool {
	return view.ProvisionsGroups(p) || (p.Provisions() && p.GroupsClaim == "")
}

// GroupsExpired reports whether a user's groups are unknown only because of their age. The last sign-in supplied them, so another sign-in
// will too. If that sign-in omits the groups after all, they no longer count as expired, which rules out a sign-in loop.
func GroupsExpired(view raftfsm.View, p *raftfsm.IdentityProvider, u *raftfsm.User, now time.Time) bool {
	return p.GroupsClaim != "" && u.GroupsTime != 0 && now.Sub(time.UnixMilli(u.GroupsTime)) > GroupsLifetime && !view.ProvisionsGroups(p)
}

// namesOfClaimedGroup returns all names of a group in a claim. The tokens of Entra ID list ids, while a rule may use the display name that
// SCIM has for the group, or had.
func namesOfClaimedGroup(view raftfsm.View, idp, claimed string) (present, former []string) {
	g, ok := view.GroupNamed(idp, claimed)
	if !ok {
		return []string{claimed}, nil
	}
	return view.GroupNames(g), g.FormerNames
}

func atLoginURL(view raftfsm.View, p *raftfsm.IdentityProvider) string {
	settings, ok := view.Settings()
	if !ok || settings.PublicURL == "" {
		return ""
	}
	return " at " + settings.PublicURL + "/login?idp=" + url.QueryEscape(p.Name)
}

// qualifyGroups prefixes group names with their identity provider's name, as policies refer to them: IDP#NAME.
func qualifyGroups(idp string, groups []string) []string {
	out := make([]string, len(groups))
	for i, g := range groups {
		out[i] = raftfsm.UserID(idp, g)
	}
	return out
}
