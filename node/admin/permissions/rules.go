package permissions

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// rankOf puts first the rules that override others, and then those that concern the most callers.
func rankOf(r *wire.AccessRule) int {
	kinds := []string{"", "provider", "group", "role", "user", "agent"}
	switch {
	case r.HasEnded:
		return len(kinds)
	case !r.IsPermit():
		return -1
	}
	kind, _ := r.Principal()
	return slices.Index(kinds, kind)
}

// RulesAt returns the rules that permit or forbid something on an upstream. withUsers is as for NewOverrideFinder.
func (in Inspector) RulesAt(u *raftfsm.Upstream, withUsers bool) wire.AccessRules {
	overrides := in.NewOverrideFinder(withUsers)
	overrides.onlyAt = u.Name
	list := wire.AccessRules{Items: []*wire.AccessRule{}, Notes: slices.Concat(in.notes(), in.notesAt(u))}
	for _, c := range in.Policies.StatementsOn(u.Name) {
		if stored, ok := in.View.Policy(c.Policy); !ok || len(stored.Rules) == 0 {
			list.Items = append(list.Items, &wire.AccessRule{
				Policy: c.Policy, Effect: c.Effect, Holder: c.Holder, Needs: c.Needs, Cedar: c.Text, End: c.End,
			})
		}
	}
	for stored := range in.View.Policies() {
		if stored.Shadow {
			continue
		}
		for n, r := range manifest.PolicyOf(stored).Spec.Rules() {
			items := describeRule(stored, r, u.Name)
			overrides.mark(items, stored, n)
			list.Items = append(list.Items, items...)
		}
	}
	for _, item := range list.Items {
		item.HasEnded = hasEnded(item.End, in.Now)
	}
	slices.SortStableFunc(list.Items, func(a, b *wire.AccessRule) int { return cmp.Or(rankOf(a)-rankOf(b), cmp.Compare(a.Holder, b.Holder)) })
	list.Roles = in.membersOfRoles(list.Items)
	return list
}

// mark sets Override in the items of the rule at position n of a policy.
func (f *OverrideFinder) mark(items []*wire.AccessRule, p *raftfsm.Policy, n int) {
	if len(items) == 0 {
		return
	}
	for _, holder := range holdersOf(p.Rules[n]) {
		if o, ok := f.InRule(p, n, holder); ok {
			items[slices.IndexFunc(items, func(item *wire.AccessRule) bool { return item.Holder == o.Holder })].Override = &o
		}
	}
}

// describeRule returns one item for each principal of a rule, or none if the rule does not concern the upstream.
func describeRule(stored *raftfsm.Policy, r manifest.Rule, upstream string) (items []*wire.AccessRule) {
	isWildcard := false
	namesThere := func(ids []string) (names []string) {
		for _, id := range ids {
			if pattern, name, _ := toolname.Split(id); toolname.Match(pattern, upstream) {
				names = append(names, name)
				isWildcard = isWildcard || pattern != upstream
			}
		}
		return names
	}
	item := wire.AccessRule{
		Policy: stored.Name, Effect: policytext.EffectPermit, End: r.End(), After: r.After, Unless: r.Unless,
		Claims: r.Claims, UnlessClaims: r.UnlessClaims,
		Tools: namesThere(r.Tools), Prompts: namesThere(r.Prompts), Resources: namesThere(r.Resources),
	}
	if len(item.Tools)+len(item.Prompts)+len(item.Resources) == 0 {
		return nil
	}
	item.Digest, item.ByWildcard = digestOf(r), isWildcard
	if stored.HasDenyRules() {
		item.Effect = policytext.EffectForbid
	}
	if len(item.Tools) > 0 {
		item.Arguments = r.Arguments
	}
	if r.Approval != nil {
		item.Needs, item.Exempt = policytext.DescribeApprovers([]string{r.Approval.By}), r.Approval.Unless
		item.Approver = r.Approval.By
	}
	if r.Everyone {
		item.Holder = "everyone"
		item.IsSwitch = policy.IsNameOfSwitch(stored.Name) && len(item.Tools) == 1
		return []*wire.AccessRule{&item}
	}
	for kind, names := range callersOf(&r) {
		item.HostedDomain = ""
		if kind == "provider" {
			item.HostedDomain = r.HostedDomain
		}
		for _, name := range *names {
			item.Holder = kind + " " + name
			items = append(items, new(item))
		}
	}
	return items
}

func (in Inspector) membersOfRoles(items []*wire.AccessRule) map[string]wire.RoleMembers {
	roles := map[string]wire.RoleMembers{}
	for _, item := range items {
		var names []string
		if item.Approver != "" && item.Approver != policytext.ApproverUser {
			names = append(names, item.Approver)
		}
		if kind, name := item.Principal(); kind == "role" {
			names = append(names, name)
		}
		for _, name := range names {
			role, _ := in.View.Role(name)
			role = cmp.Or(role, &raftfsm.Role{}) // agents can have a role that no resource defines
			roles[name] = wire.RoleMembers{Groups: role.Groups, Agents: slices.Clip(role.Agents), Users: len(role.Users)}
		}
	}
	for agent := range in.View.Agents() {
		for _, name := range agent.Roles {
			if members, isNamed := roles[name]; isNamed {
				members.Agents = append(members.Agents, agent.Name)
				roles[name] = members
			}
		}
	}
	for name, members := range roles {
		members.Agents = slices.Compact(slices.Sorted(slices.Values(members.Agents)))
		roles[name] = members
	}
	return roles
}

// digestOf identifies a rule by its content, because another rule may have taken its position since it was listed.
func digestOf(r manifest.Rule) string {
	text, _ := json.Marshal(r) // cannot fail: the rule comes from a stored policy
	return fmt.Sprintf("%.8x", sha256.Sum256(text))
}
