package references

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// checkPeople checks the users and groups that r stands for. The role of a permit has its own notes.
func (c *checker) checkPeople(position string, r policy.Reference) {
	const at = "/spec/cedar"
	switch {
	case r.Type == "Group" && r.InForbid:
		c.checkGuardedGroup(at, position, r.ID)
	case r.Type == "Group":
		c.checkPermittedGroup(at, position, r.ID)
	case r.Type == "User" && r.InForbid:
		c.checkForbiddenUser(at, position, r.ID, c.isTeams())
	case r.Type == "User":
		c.checkPermittedUser(at, position, r.ID)
	case r.Type == "Role" && r.InForbid:
		c.checkForbiddenRole(at, position, r.ID)
	}
}

func (c *checker) checkPermittedPeople(at string, rule manifest.Rule) {
	c.checkPermittedGroups(at+"/groups", rule.Groups)
	c.checkPermittedUsers(at+"/users", rule.Users)
	for i, name := range rule.EveryoneAt {
		pointer := fmt.Sprint(at, "/everyoneAt/", i)
		note := "everyone at " + name + " includes guests, and anybody who can register there"
		if p, ok := c.view.IdentityProvider(name); ok { // writes are refused, but two concurrent ones can pass each other's check
			c.report(pointer, manifest.EveryoneProblem(p, rule.HostedDomain))
			if advice := manifest.SignUpAdvice(p.Issuer); advice != "" {
				note += ": " + advice
			}
		}
		if rule.HostedDomain != "" {
			note = "everyone at " + name + " includes every account of " + rule.HostedDomain + ", also those of guests"
		}
		c.noteForAuthor(pointer, note)
	}
}

func (c *checker) checkDeniedPeople(at string, rule manifest.Rule) {
	c.reportEach(at+"/groups", rule.Groups, c.userOrGroup)
	c.reportEach(at+"/users", rule.Users, c.userOrGroup)
	for i, group := range rule.Groups {
		c.checkGuardedGroup(fmt.Sprint(at, "/groups/", i), "", group)
	}
	for i, user := range rule.Users {
		c.checkForbiddenUser(fmt.Sprint(at, "/users/", i), "", user, c.isTeams())
	}
	hasGroups := len(rule.Groups) > 0
	for i, name := range rule.Roles {
		c.checkForbiddenRole(fmt.Sprint(at, "/roles/", i), "", name)
		role, ok := c.view.Role(name)
		hasGroups = hasGroups || (ok && len(role.Groups) > 0)
	}
	if hasGroups {
		c.noteForAuthor(at, "also denies the provider's users whose groups, or whose membership in this one, are unverified")
	}
}

func (c *checker) checkForbiddenRole(pointer, prefix, name string) {
	role, ok := c.view.Role(name)
	if !ok {
		return
	}
	prefix += "role " + name + ": "
	for _, group := range role.Groups {
		c.checkGuardedGroup(pointer, prefix, group)
	}
	isForTeam := c.isTeams() || c.isTeamRole(role)
	for _, user := range role.Users {
		c.checkForbiddenUser(pointer, prefix, user, isForTeam)
	}
}

// checkWildcardUser reports IDP#*, which a team's callers accept, but a rule compares literally. Giving it a meaning would widen stored
// rules, and a warning would fail strict pipelines that have always had it.
func (c *checker) checkWildcardUser(pointer, prefix, id string) {
	if idp, name, _ := strings.Cut(id, "#"); strings.Contains(name, "*") && !c.isKnownUser(id) {
		problem := id + " matches nobody, because * is no wildcard in a user: for all users, write a rule with everyoneAt: [" + idp + "]"
		c.addWarning(Warning{Pointer: pointer, Message: prefix + problem, IsNote: true})
	}
}

// checkForbiddenUser reports a name that is not a user's id.
func (c *checker) checkForbiddenUser(pointer, prefix, id string, isForTeam bool) {
	c.checkWildcardUser(pointer, prefix, id)
	w := Warning{Pointer: pointer, IsNote: true}
	if problem, isCertain := c.mistakenUser(id, isForTeam); problem != "" {
		w.Message, w.IsNote = prefix+problem, !isCertain
	}
	c.addWarning(w)
}

func (c *checker) checkPermittedUser(pointer, prefix, id string) {
	c.checkWildcardUser(pointer, prefix, id)
	if problem, _ := c.mistakenUser(id, c.isTeams()); problem != "" {
		c.noteForAuthor(pointer, prefix+problem)
	}
}

func (c *checker) checkPermittedUsers(pointer string, users []string) {
	c.reportEach(pointer, users, c.userOrGroup)
	for i, user := range users {
		c.checkPermittedUser(fmt.Sprint(pointer, "/", i), "", user)
	}
}

// mistakenUser returns the problem with an address or login in the place of an id.
func (x *index) mistakenUser(id string, isForTeam bool) (problem string, isCertain bool) {
	const cause = " matches nobody, because rules name users only by id: "
	switch meant, isCertain := x.usersMeantBy(id, isForTeam); {
	case isCertain:
		return id + cause + "write " + strings.Join(meant, " or "), true
	case len(meant) > 0:
		return id + " probably" + cause + "check whether you mean " + strings.Join(meant, " or "), false
	case isForTeam && x.looksLikeAddress(id):
		return id + " probably" + cause + "ask an administrator for the id", false
	}
	return "", false
}

// maxSuggestions bounds the ids in a message, because many users can share an unverified address.
const maxSuggestions = 5

// usersMeantBy returns the ids of the users whose address or login stands in id, unless id is a known person's own. Only a verified address
// and a SCIM userName are certain, because a user could choose another name to make a strict pipeline fail. Teams may not look users up.
func (x *index) usersMeantBy(id string, isForTeam bool) (ids []string, isCertain bool) {
	if isForTeam || x.isKnownUser(id) {
		return nil, false
	}
	var certain []string
	idp, name, _ := strings.Cut(id, "#")
	users, scimUsers := x.view.Named(idp, name)
	add := func(user string, isVerified bool) {
		switch {
		case user == "" || user == id:
		case isVerified:
			certain = append(certain, user)
		default:
			ids = append(ids, user)
		}
	}
	for _, u := range users {
		add(u.ID, u.EmailVerified && strings.EqualFold(u.Email, name))
	}
	for _, a := range scimUsers {
		add(a.User, strings.EqualFold(a.UserName, name))
	}
	if len(certain) > 0 {
		ids = certain
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	return ids[:min(len(ids), maxSuggestions)], len(certain) > 0
}

// isKnownUser asks for more than a record, because revoking a mistyped id also leaves one.
func (x *index) isKnownUser(id string) bool {
	_, hasSCIMUser := x.view.SCIMUserOf(id)
	u, ok := x.view.User(id)
	return hasSCIMUser || (ok && u.LoginTime != 0)
}

// looksLikeAddress does not depend on who has the address. With a spec.claims.user, addresses may well be ids.
func (x *index) looksLikeAddress(id string) bool {
	idp, name, _ := strings.Cut(id, "#")
	p, ok := x.view.IdentityProvider(idp)
	return ok && p.UserClaim == "" && strings.Contains(name, "@") && !x.isKnownUser(id)
}

func (x *index) isTeamRole(role *raftfsm.Role) bool {
	return manifest.Owner(x.view, manifest.KindRole, role.Name) != nil
}

// mayMislead reports whether the members of a role can cause a warning about a rule that names the role.
func (x *index) mayMislead(role *raftfsm.Role) bool {
	isForTeam := x.isTeamRole(role)
	isMistakenUser := func(id string) bool {
		problem, _ := x.mistakenUser(id, isForTeam)
		return problem != ""
	}
	isUnknownGroup := func(id string) bool {
		problem, _ := x.unknownGroup(id, true)
		return problem != ""
	}
	return slices.ContainsFunc(role.Users, isMistakenUser) || slices.ContainsFunc(role.Groups, isUnknownGroup) || x.lacksMembers(role)
}
