package identity

import (
	"cmp"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// AdminGroupsLifetime is how long the groups reported at a sign-in can grant an admin role.
const AdminGroupsLifetime = time.Hour

// AdminGroupsOf returns the groups that can give a user an admin role, or the reason why they are unknown. It is stricter than FactsOf. It
// ignores claims once SCIM is configured, and omits the names of provisioned groups, because many directories let anyone name a group.
func AdminGroupsOf(v raftfsm.View, p *raftfsm.IdentityProvider, u *raftfsm.User, now time.Time) (ids []string, unknown string) {
	switch {
	case p.Provisions():
		scimUser, ok := v.SCIMUserOf(u.ID)
		if !ok {
			return nil, "the identity provider has not provisioned this user"
		}
		for _, id := range scimUser.Groups {
			if g, ok := v.Group(id); ok {
				ids = append(ids, g.ID, cmp.Or(g.ExternalID, g.ID))
			}
		}
		return ids, ""
	case u.GroupsTime == 0:
		return nil, cmp.Or(u.GroupsProblem, "the last sign-in reported none")
	case now.Sub(time.UnixMilli(u.GroupsTime)) > AdminGroupsLifetime:
		return nil, "the last sign-in was more than an hour ago; sign in again"
	}
	return u.Groups, ""
}
