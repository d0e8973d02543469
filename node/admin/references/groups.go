package references

import (
	"fmt"
	"strings"
)

// checkGuardedGroup reports a group in a forbid, a redaction or a check that matches no known group.
func (c *checker) checkGuardedGroup(pointer, prefix, id string) {
	if fate, remedy := c.formerGroup(id); fate != "" {
		c.report(pointer, prefix+fate+", so this holds for its members only until another group takes the name: "+remedy)
	} else if problem, isCertain := c.unknownGroup(id, true); problem != "" {
		c.addWarning(Warning{Pointer: pointer, Message: prefix + problem, IsNote: !isCertain})
	}
}

// checkPermittedGroup is checkGuardedGroup for a permit or a role. Only the author hears of an unknown group, which may be created later.
func (c *checker) checkPermittedGroup(pointer, prefix, id string) {
	if fate, remedy := c.formerGroup(id); fate != "" {
		c.addWarning(Warning{Pointer: pointer, Message: prefix + fate + ", so this gives nobody access: " + remedy, IsNote: true})
	} else if c.isOnlyClaimed(id) {
		problem := "the group " + id + " is only in users' claims, which give no access since SCIM supplied its first group: provision it too"
		c.addWarning(Warning{Pointer: pointer, Message: prefix + problem, IsNote: true})
	} else if problem, _ := c.unknownGroup(id, false); problem != "" {
		c.noteForAuthor(pointer, prefix+problem)
	}
}

// isOnlyClaimed reports whether a group would give a user access if SCIM had not replaced the claim as the source of groups.
func (x *index) isOnlyClaimed(id string) bool {
	idp, name, _ := strings.Cut(id, "#")
	p, ok := x.view.IdentityProvider(idp)
	hasBothSources := ok && p.GroupsClaim != "" && x.view.ProvisionsGroups(p)
	return hasBothSources && !x.knowsGroup(p, name) && x.directoryOf(p).claimed[name]
}

func (c *checker) checkPermittedGroups(pointer string, groups []string) {
	c.reportEach(pointer, groups, c.userOrGroup)
	for i, group := range groups {
		c.checkPermittedGroup(fmt.Sprint(pointer, "/", i), "", group)
	}
}

// formerGroup says what has become of a group, if id is only a former name.
func (c *checker) formerGroup(id string) (fate, remedy string) {
	idp, name, _ := strings.Cut(id, "#")
	if p, ok := c.view.IdentityProvider(idp); !ok || !c.view.ProvisionsGroups(p) || c.knowsGroup(p, name) {
		return "", ""
	}
	if g, ok := c.view.GroupFormerlyNamed(idp, name); ok {
		remedy = "give the group a name that is not another group's id"
		if names := c.view.GroupNames(g); len(names) > 0 {
			remedy = "write " + idp + "#" + strings.Join(names, " or "+idp+"#")
		}
		return "the group " + id + " has been renamed", remedy
	}
	if c.view.RemembersDeletedGroup(idp, name) {
		return "the group " + id + " has been deleted", "name the group that replaces it, or remove the name"
	}
	return "", ""
}

// unknownGroup returns the problem with a name that matches no known group. Only SCIM tells of all groups. Otherwise the group may just
// have no member who has signed in, so the problem is not certain.
func (x *index) unknownGroup(id string, isGuard bool) (problem string, isCertain bool) {
	idp, name, _ := strings.Cut(id, "#")
	switch p, ok := x.view.IdentityProvider(idp); {
	case !ok, x.knowsGroup(p, name):
	case x.knowsSubgroup(p, id):
		if !isGuard {
			return "only subgroups of " + id + " are known, and their members get nothing through it: name the subgroups", false
		}
	case x.view.ProvisionsGroups(p):
		reach := "to nobody"
		if isGuard && p.GroupsClaim != "" {
			reach = "only to users whose groups claim lists it"
		}
		return "SCIM has supplied no group " + id + ", so this applies " + reach + ": provision the group, or give its name or externalId", true
	case len(x.directoryOf(p).claimed) > 0:
		return "no user who has signed in is in the group " + id + ": check that the provider's claim spells it so", false
	case p.Provisions() && p.GroupsClaim == "" && x.directoryOf(p).hasSCIMUsers:
		return "SCIM has supplied no groups, so " + id + " matches nobody: provision groups, or set spec.claims.groups of the provider", true
	}
	return "", false
}
