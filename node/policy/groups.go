package policy

import (
	"slices"

	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/eval"
)

// UnknownGroups returns an explanation for the caller if the user's groups are unknown and can change what the request's principals may do
// on r.Upstream. Otherwise it returns "".
//
// It ignores the request's action, item and context. The gateway and the token endpoint therefore agree on whether a client must sign in
// again, although only the gateway sees the call.
func (e *Engine) UnknownGroups(r Request) string {
	c := e.load(&r)
	if idp, _ := splitUser(r.User); r.GroupsUnknown == "" || c.broken != nil || len(c.byGroupProvider[idp]) == 0 {
		return ""
	}
	depends := false
	for _, who := range principals(r) {
		possible := false
		for _, action := range actions() {
			mayPass, byGroups := c.effectOfGroups(r, who, action)
			possible, depends = possible || mayPass, depends || byGroups
		}
		if !possible {
			return ""
		}
	}
	if !depends {
		return ""
	}
	return "a policy depends on the groups of user " + r.User + ", which are not known: " + r.GroupsUnknown
}

// effectOfGroups reports whether some group membership would allow a principal an action on some item of the upstream, and whether the
// membership can make a difference.
func (c *compiled) effectOfGroups(r Request, who principal, action string) (mayPass, byGroups bool) {
	idp, _ := splitUser(r.User)
	item := anyItem{c, r.Upstream, resourceUID(Request{Action: action}).Type}
	env := c.env(r, who.uid, action, eval.Variable(resourceVariable))
	env.Context = eval.Variable("context")

	// First evaluate the policies that apply whatever the user's groups are.
	holders := unique(append(entities{r, c}.parents(who.uid), who.uid, types.EntityUID{Type: who.uid.Type}, types.EntityUID{}))
	sometimes, always := who.needsNoPermit, who.needsNoPermit
	for _, holder := range holders {
		for _, p := range c.byPrincipal[holder] {
			if p.shadow || p.groupProviders[idp] {
				continue
			}
			switch can := item.within(p.resource).and(outcomeWith(env, p.tree, item.resolve)); {
			case p.alwaysDenies(action, can):
				return false, false
			case !p.forbid && can.canBeTrue:
				sometimes, always = true, always || !can.canBeFalse
			}
		}
	}

	// Then evaluate the policies that apply to some groups only. Cedar's partial evaluation treats a known user as having no groups, so the
	// user is made an unknown variable.
	user := types.NewEntityUID(typeUser, types.String(r.User))
	if who.uid == user {
		env.Principal = eval.Variable("principal")
	}
	var permit, forbid bool
	for resource, policies := range c.byGroupProvider[idp] {
		if !item.within(resource).canBeTrue {
			continue
		}
		for _, p := range policies {
			if p.shadow || p.isForAnother(who.uid) || !p.groupProviders[idp] && slices.Contains(holders, p.principal) {
				continue
			}
			if outcomeWith(env, p.tree, item.resolve).canBeTrue || slices.Contains(p.conditionEntities, user) {
				permit, forbid = permit || !p.forbid, forbid || p.forbid
			}
		}
	}
	return sometimes || permit, permit && !always || forbid && (sometimes || permit)
}
