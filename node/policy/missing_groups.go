package policy

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/cedar-policy/cedar-go/types"

	"github.com/sallyport-gateway/sallyport/node/identity/person"
)

// maxMissingGroups is how many groups MissingGroups returns at most.
const maxMissingGroups = 10

// MissingGroups returns groups of which each one would have the request allowed or sent for approval, if its user were a member. The answer
// reveals policies, so it is for administrators only.
func (e *Engine) MissingGroups(r Request) (missing []string) {
	c := e.load(r.Version)
	if r.User == "" || c.broken != nil {
		return nil
	}
	passes := func(r Request) bool {
		_, d := CheckAllForms(e.Check, r)
		return d.Allowed || d.NeedsApproval()
	}
	r.Version = Version{c}
	r.AgentIndex = 0 // without an index, these decisions stay out of the cache
	if passes(r) {
		return nil
	}
	held := slices.Clip(r.Groups)
	r.GroupsUnknown = ""
	if passes(r) { // only the unknown groups stand in the way, so no particular group is missing
		return nil
	}
	doubts := *cmp.Or(r.Doubts, &person.Doubts{})
	for _, group := range c.groupsInRules(r) {
		r.Groups = append(held, group)
		doubts.ParentGroups = person.ParentGroups(r.Groups)
		r.Doubts = new(doubts)
		if passes(r) {
			missing = append(missing, group)
		}
		if len(missing) == maxMissingGroups {
			break
		}
	}
	return missing
}

// groupsInRules returns, sorted, the groups of the user's identity provider that policies name directly or through a role.
func (c *compiled) groupsInRules(r Request) []string {
	named := map[types.EntityUID]bool{}
	for _, p := range c.query(r).dependentOnGroups() {
		for _, uid := range p.allEntities {
			named[uid] = true
		}
	}
	isNamed := func(role string) bool { return named[types.NewEntityUID(typeRole, types.String(role))] }
	for member, roles := range c.roles {
		if slices.ContainsFunc(roles, isNamed) {
			named[member] = true
		}
	}
	idp, _ := splitUser(r.User)
	groups := map[string]bool{}
	for uid := range named {
		if uid.Type == typeGroup && strings.HasPrefix(string(uid.ID), idp+"#") {
			groups[string(uid.ID)] = true
		}
	}
	return slices.Sorted(maps.Keys(groups))
}
