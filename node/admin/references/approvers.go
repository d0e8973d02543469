package references

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// checkApproverMembers reports a role of approvers whose entries match no unblocked user. The directory causes that, so it is a note.
func (c *checker) checkApproverMembers(pointer, prefix, name string) {
	if role, ok := c.view.Role(name); ok && name != policytext.ApproverUser && c.lacksMembers(role) {
		c.addWarning(Warning{
			Pointer: pointer, IsNote: true,
			Message: prefix + "role " + name + " has no known member who is not suspended, so calls may wait in vain: add an approver to the role",
		})
	}
}

// lacksMembers reports whether a role has users or groups, and none of them yields an unblocked user.
func (x *index) lacksMembers(role *raftfsm.Role) bool {
	lacks, isCached := x.emptyRoles[role.Name]
	if !isCached {
		mayApprove := func(id string) bool {
			_, isMistaken := x.usersMeantBy(id, x.isTeamRole(role))
			return !isMistaken && x.mayBeUnblocked(id)
		}
		lacks = len(role.Users)+len(role.Groups) > 0 &&
			!slices.ContainsFunc(role.Users, mayApprove) && !slices.ContainsFunc(role.Groups, x.mayHaveUnblockedMember)
		x.emptyRoles[role.Name] = lacks
	}
	return lacks
}

// mayBeUnblocked is also true for the id of somebody who has not signed in yet.
func (x *index) mayBeUnblocked(id string) bool {
	u, ok := x.view.User(id)
	if !ok {
		idp, subject, _ := strings.Cut(id, "#")
		u = &raftfsm.User{ID: id, IdP: idp, Subject: subject}
	}
	return !x.view.StandingOf(u).IsBlocked
}

// mayHaveUnblockedMember is also true while the provider is unused.
func (x *index) mayHaveUnblockedMember(group string) bool {
	idp, name, _ := strings.Cut(group, "#")
	p, ok := x.view.IdentityProvider(idp)
	if !ok {
		return true // a missing provider has its own warning
	}
	if !x.view.ProvisionsGroups(p) {
		return x.isUnused(p) || x.directoryOf(p).claimed[name]
	}
	g, ok := x.view.GroupNamed(idp, name)
	return ok && x.hasUnblockedSCIMUser(g)
}

// hasUnblockedSCIMUser reads each SCIM group once, because many roles can name a group that holds everybody.
func (x *index) hasUnblockedSCIMUser(g *raftfsm.Group) bool {
	has, isCached := x.usableGroups[g.ID]
	if !isCached {
		has = slices.ContainsFunc(x.view.Members(g.ID), func(a *raftfsm.SCIMUser) bool {
			return a.Active && a.User != "" && x.mayBeUnblocked(a.User)
		})
		x.usableGroups[g.ID] = has
	}
	return has
}
