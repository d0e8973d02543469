package identity

import (
	"net/url"
	"regexp"
	"slices"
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
	return view.ProvisionsGroups(p) || p.Provisions() && p.GroupsClaim == ""
}

// GroupsExpired reports whether a user's groups are unknown only because of their age. The last sign-in supplied them, so another sign-in
// will too. If that sign-in omits the groups after all, they no longer count as expired, which rules out a sign-in loop.
func GroupsExpired(view raftfsm.View, p *raftfsm.IdentityProvider, u *raftfsm.User, now time.Time) bool {
	return p.GroupsClaim != "" && u.GroupsTime != 0 && now.Sub(time.UnixMilli(u.GroupsTime)) > GroupsLifetime && !view.ProvisionsGroups(p)
}

var uuid = regexp.MustCompile(`^[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}$`)

// namesOf returns the names by which rules refer to a provisioned group: its display name, and its externalId, which is what the tokens of
// Entra ID call it. Many directories let anyone name a group, so a display name does not count if it could be the id of another group.
func namesOf(view raftfsm.View, g *raftfsm.Group) (names []string) {
	if g.ExternalID != "" {
		names = append(names, g.ExternalID)
	}
	_, isID := view.GroupByExternalID(g.IdP, g.Name)
	if mayBeID := uuid.MatchString(g.Name) && g.ExternalID != ""; !isID && !mayBeID { // that other group need not be provisioned
		names = slices.Insert(names, 0, g.Name)
	}
	return names
}

// KnownGroups returns the names of a provider's groups that the gateway has seen: those of SCIM, or else those of users' last sign-ins.
func KnownGroups(view raftfsm.View, p *raftfsm.IdentityProvider) map[string]bool {
	known := map[string]bool{}
	add := func(names []string) {
		for _, name := range names {
			known[name] = true
		}
	}
	if view.ProvisionsGroups(p) {
		for g := range view.GroupsAt(p.Name) {
			add(namesOf(view, g))
		}
	} else if p.GroupsClaim != "" {
		for u := range view.Users() {
			if u.IdP == p.Name {
				add(u.Groups)
			}
		}
	}
	return known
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
