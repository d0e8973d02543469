package references

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// checkPeople checks the users and groups that a name in Cedar stands for. The role of a permit has its own notes.
func (c *checker) checkPeople(position string, r policy.Reference) {
	const at = "/spec/cedar"
	switch role, isRole := c.view.Role(r.ID); {
	case r.Type == "Group" && r.InForbid:
		c.checkGuardedGroup(at, position, r.ID)
	case r.Type == "Group":
		c.checkPermittedGroup(at, position, r.ID)
	case r.Type == "User" && r.InForbid:
		c.checkForbiddenUser(position, r.ID)
	case r.Type == "Role" && r.InForbid && isRole:
		position += "role " + role.Name + ": "
		for _, group := range role.Groups {
			c.checkGuardedGroup(at, position, group)
		}
		for _, user := range role.Users {
			c.checkForbiddenUser(position, user)
		}
	}
}

// checkForbiddenUser reports an address in the place of an id. Teams may not look users up by address, so their policies are skipped.
func (c *checker) checkForbiddenUser(prefix, id string) {
	if meant := c.usersWithAddress(id); len(meant) > 0 && !c.isTeams() {
		c.report("/spec/cedar", prefix+id+" matches nobody, because rules name users only by id: write "+strings.Join(meant, " or "))
	}
}

// usersWithAddress returns the ids of the users whose verified address or SCIM userName stands in id, unless id is a known person's own.
// Other names do not count, because a user could choose one to make a strict pipeline fail.
func (x *index) usersWithAddress(id string) (ids []string) {
	_, hasAccount := x.view.AccountOf(id)
	if u, ok := x.view.User(id); hasAccount || ok && u.LoginTime != 0 { // revoking a mistyped id also leaves a record
		return nil
	}
	idp, name, _ := strings.Cut(id, "#")
	users, _ := x.view.Named(idp, name)
	for _, u := range users {
		if u.EmailVerified && strings.EqualFold(u.Email, name) {
			ids = append(ids, u.ID)
		}
	}
	if a, ok := x.view.AccountNamed(idp, name); ok && a.User != "" && !slices.Contains(ids, a.User) {
		ids = append(ids, a.User)
	}
	return ids
}

// checkApproverMembers reports a role of approvers whose entries match no unblocked user. The directory causes that, so it is a note.
func (c *checker) checkApproverMembers(pointer, prefix, name string) {
	if role, ok := c.view.Role(name); ok && name != policy.ApproverUser && c.lacksMembers(role) {
		c.addWarning(Warning{
			Pointer: pointer, IsNote: true,
			Message: prefix + "role " + name + " has no known member who is not blocked, so calls may wait in vain: add an approver to the role",
		})
	}
}

// lacksMembers reports whether a role has users or groups, and none of them yields an unblocked user.
func (x *index) lacksMembers(role *raftfsm.Role) bool {
	return len(role.Users)+len(role.Groups) > 0 &&
		!slices.ContainsFunc(role.Users, x.mayBeUnblocked) && !slices.ContainsFunc(role.Groups, x.mayHaveUnblockedMember)
}

// mayBeUnblocked is also true for the id of somebody who has not signed in yet.
func (x *index) mayBeUnblocked(user string) bool {
	if u, ok := x.view.User(user); ok {
		return !u.Disabled
	}
	return user != "" && len(x.usersWithAddress(user)) == 0
}

// mayHaveUnblockedMember is also true while the provider has supplied no groups at all.
func (x *index) mayHaveUnblockedMember(group string) bool {
	idp, name, _ := strings.Cut(group, "#")
	p, ok := x.view.IdentityProvider(idp)
	if !ok {
		return true // a missing provider has its own warning
	}
	if !x.view.ProvisionsGroups(p) {
		known := x.knownGroups(p) // blocking a user clears their claimed groups
		return len(known) == 0 || known[name]
	}
	g, ok := x.view.GroupNamed(idp, name)
	return ok && slices.ContainsFunc(x.view.Members(g.ID), func(a *raftfsm.Account) bool { return x.mayBeUnblocked(a.User) })
}

// mayMislead reports whether the members of a role can cause a warning about a rule that names the role.
func (x *index) mayMislead(role *raftfsm.Role) bool {
	return x.lacksMembers(role) || slices.ContainsFunc(role.Users, func(id string) bool { return len(x.usersWithAddress(id)) > 0 })
}
