package permissions

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/policytext"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// AccessRules lists the enforced rules that concern one upstream. Unlike an AccessReport, its cost does not grow with the number of users.
type AccessRules struct {
	Items []*AccessRule `json:"items" nullable:"false" doc:"Forbids come first, and rules that have ended last."`
	// Roles is separate because many rules can name one role.
	Roles map[string]RoleMembers `json:"roles,omitempty" doc:"The members of the roles that the items name."`
	// FormerGroups is separate because both items and roles name groups.
	FormerGroups map[string]string `json:"formerGroups,omitempty" doc:"The named groups that were renamed or deleted, each with its fate."`

	Notes []string `json:"notes,omitempty" nullable:"false" doc:"What limits access besides the rules."`
}

// Groups returns the groups that the rules name, directly or through a role. A group can appear more than once.
func (a AccessRules) Groups() (ids []string) {
	for _, r := range a.Items {
		if kind, id := r.Principal(); kind == "group" {
			ids = append(ids, id)
		}
	}
	for _, role := range a.Roles {
		ids = append(ids, role.Groups...)
	}
	return ids
}

// AccessRule is a Cedar statement, or a rule as far as it concerns one principal and one upstream.
type AccessRule struct {
	Policy   string `json:"policy"`
	Effect   string `json:"effect" enum:"permit,forbid,approval"`
	Holder   string `json:"holder" doc:"The principal, such as group corp#sales, agent A, role finance, provider corp or every user."`
	UserName string `json:"userName,omitempty" doc:"The name of a holder who is a user. Teams do not get it."`
	Needs    string `json:"needs,omitempty" doc:"Who must approve calls."`
	Cedar    string `json:"cedar,omitempty" doc:"The statement, if the policy is written in Cedar."`

	HostedDomain string `json:"hostedDomain,omitempty" doc:"Limits a holder that is a provider."`
	Approver     string `json:"approver,omitempty" doc:"The role that must approve the calls of an allow rule, or user."`

	After *manifest.After `json:"after,omitempty" nullable:"false" doc:"The rule applies only for a time after one of these calls."`

	Claims       manifest.Claims `json:"claims,omitempty" doc:"The permit holds only for workloads with these claims."`
	UnlessClaims manifest.Claims `json:"unlessClaims,omitempty" doc:"The forbid spares the workloads with these claims."`

	Override *Override `json:"override,omitempty" nullable:"false" doc:"A wider permit defeats the rule's limits or its end."`

	Digest     string                       `json:"digest,omitempty" doc:"Identifies an allow rule within its policy."`
	Tools      []string                     `json:"tools,omitempty" nullable:"false" doc:"Names and patterns, without the upstream."`
	Prompts    []string                     `json:"prompts,omitempty" nullable:"false"`
	Resources  []string                     `json:"resources,omitempty" nullable:"false"`
	Arguments  map[string]manifest.Argument `json:"arguments,omitempty"`
	Exempt     map[string]manifest.Argument `json:"exempt,omitempty" doc:"Calls within these limits need no approval."`
	Unless     map[string]manifest.Argument `json:"unless,omitempty" doc:"The forbid spares the calls within these limits."`
	ByWildcard bool                         `json:"byWildcard,omitempty" doc:"A pattern covers this upstream together with others."`
	End        time.Time                    `json:"end,omitzero"`
	HasEnded   bool                         `json:"hasEnded,omitempty"`
	IsSwitch   bool                         `json:"isSwitch,omitempty" doc:"The rule was written by switching its tool off."`
}

// RoleMembers summarizes who has a role.
type RoleMembers struct {
	Groups []string `json:"groups,omitempty" nullable:"false"`
	Agents []string `json:"agents,omitempty" nullable:"false"`
	Users  int      `json:"users" doc:"How many users the role names directly."`
}

// Principal splits the holder into agent, role, group, user or provider, and its name. Both are empty for one such as "every user".
func (r *AccessRule) Principal() (kind, name string) {
	if strings.HasPrefix(r.Holder, "every") {
		return "", ""
	}
	kind, name, _ = strings.Cut(r.Holder, " ")
	return kind, name
}

// DescribeAfter returns a phrase such as "within 1h after using hr/*". The rule must have After.
func (r *AccessRule) DescribeAfter() string { return policytext.DescribeAfter(r.After.Record()) }

// IsPermit reports whether the rule gives access, rather than restricting it.
func (r *AccessRule) IsPermit() bool { return r.Effect == policytext.EffectPermit }

// rank puts first the rules that override others, and then those that concern the most callers.
func (r *AccessRule) rank() int {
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
func (in Inspector) RulesAt(u *raftfsm.Upstream, withUsers bool) AccessRules {
	overrides := in.NewOverrideFinder(withUsers)
	overrides.onlyAt = u.Name
	list := AccessRules{Items: []*AccessRule{}, Notes: slices.Concat(in.notes(), in.notesAt(u))}
	for _, c := range in.Policies.StatementsOn(u.Name) {
		if stored, ok := in.View.Policy(c.Policy); !ok || len(stored.Rules) == 0 {
			list.Items = append(list.Items, &AccessRule{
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
	slices.SortStableFunc(list.Items, func(a, b *AccessRule) int { return cmp.Or(a.rank()-b.rank(), cmp.Compare(a.Holder, b.Holder)) })
	list.Roles = in.membersOfRoles(list.Items)
	return list
}

// mark sets Override in the items of the rule at position n of a policy.
func (f *OverrideFinder) mark(items []*AccessRule, p *raftfsm.Policy, n int) {
	if len(items) == 0 {
		return
	}
	for _, holder := range holdersOf(p.Rules[n]) {
		if o, ok := f.InRule(p, n, holder); ok {
			items[slices.IndexFunc(items, func(item *AccessRule) bool { return item.Holder == o.Holder })].Override = &o
		}
	}
}

// describeRule returns one item for each principal of a rule, or none if the rule does not concern the upstream.
func describeRule(stored *raftfsm.Policy, r manifest.Rule, upstream string) (items []*AccessRule) {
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
	item := AccessRule{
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
		return []*AccessRule{&item}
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

func (in Inspector) membersOfRoles(items []*AccessRule) map[string]RoleMembers {
	roles := map[string]RoleMembers{}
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
			roles[name] = RoleMembers{Groups: role.Groups, Agents: slices.Clip(role.Agents), Users: len(role.Users)}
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
