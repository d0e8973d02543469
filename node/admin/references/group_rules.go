package references

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// GroupRules finds the rules that name a group. It reads the configuration once for any number of groups.
type GroupRules struct {
	view raftfsm.View
	// Both maps have keys of the form IDP#NAME. Admin roles are kept apart, because they know a group by other names than policies do.
	access, admin map[string][]wire.GroupRule
}

// FindGroupRules collects the rules in v that name groups.
func FindGroupRules(v raftfsm.View) *GroupRules {
	x := &GroupRules{view: v, access: map[string][]wire.GroupRule{}, admin: map[string][]wire.GroupRule{}}
	for r := range (Selection{}).resources(v) {
		x.addResource(r)
	}
	return x
}

func ruleAt(r manifest.Resource, pointer, summary string) wire.GroupRule {
	return wire.GroupRule{Kind: r.Head().Kind, Name: r.Head().Metadata.Name, Pointer: pointer, Summary: summary}
}

func (x *GroupRules) add(rule wire.GroupRule, groups ...string) {
	for _, id := range groups {
		x.access[id] = append(x.access[id], rule)
	}
}

func (x *GroupRules) addAdmin(rule wire.GroupRule, idp, entry string) {
	if name, isGroup := strings.CutPrefix(entry, raftfsm.AdminGroup); isGroup {
		id := raftfsm.UserID(idp, name)
		x.admin[id] = append(x.admin[id], rule)
	}
}

func (x *GroupRules) addResource(r manifest.Resource) {
	switch r := r.(type) {
	case *manifest.Policy:
		x.addPolicy(r)
	case *manifest.Role:
		x.add(ruleAt(r, "/spec/groups", "gives members this role"), r.Spec.Groups...)
	case *manifest.Redaction:
		x.add(ruleAt(r, "/spec/groups", "redacts members' calls to "+cmp.Or(someOf(r.Spec.Upstreams), "any server")), r.Spec.Groups...)
	case *manifest.Check:
		x.add(ruleAt(r, "/spec/groups", "checks members' calls to "+cmp.Or(someOf(r.Spec.Upstreams), "any server")), r.Spec.Groups...)
	case *manifest.Upstream:
		if a := r.Spec.Credential.Assertion; a != nil {
			x.add(ruleAt(r, "/spec/credential/assertion/groups", "tells the server that a caller is a member"), a.Groups...)
		}
	case *manifest.IdentityProvider:
		r.Spec.Admins.EachRole(func(role string, entries []string) {
			for _, entry := range entries {
				x.addAdmin(ruleAt(r, "/spec/admins/"+role, "gives members the admin role "+role), r.Metadata.Name, entry)
			}
		})
	case *manifest.Team:
		for _, qualified := range r.Spec.Admins {
			idp, entry, _ := strings.Cut(qualified, "#")
			x.addAdmin(ruleAt(r, "/spec/admins", "lets members manage this team"), idp, entry)
		}
		for _, caller := range r.Spec.Callers {
			if id, isGroup := strings.CutPrefix(caller, "group/"); isGroup {
				x.add(ruleAt(r, "/spec/callers", "lets this team give the group access"), id)
			}
		}
	}
}

func (x *GroupRules) addPolicy(p *manifest.Policy) {
	var mode string
	if p.Spec.Shadow {
		mode = " (shadow: not enforced)"
	}
	verb := "allows "
	if len(p.Spec.Deny) > 0 {
		verb = "denies "
	}
	for i, rule := range p.Spec.Rules() {
		summary := verb + someOf(slices.Compact(rule.Items()))
		if len(rule.Arguments) > 0 {
			summary += ", for some arguments"
		}
		if len(rule.Unless) > 0 {
			summary += ", except for some arguments"
		}
		if len(rule.Claims) > 0 {
			summary += ", only to workloads"
		}
		if rule.After != nil {
			summary += ", only " + policytext.DescribeAfter(rule.After.Record())
		}
		if rule.Until != "" {
			summary += ", until " + rule.Until
		}
		if rule.Approval != nil {
			summary += ", with approval by " + rule.Approval.By
		}
		x.add(ruleAt(p, fmt.Sprint(p.Spec.RulesPointer(), "/", i, "/groups"), summary+mode), rule.Groups...)
	}
	if len(p.Spec.Rules()) > 0 || !strings.Contains(p.Spec.Cedar, "Group") { // parsing is the slow part
		return
	}
	found, _ := policy.References(p.Metadata.Name, p.Spec.Cedar) // Check reports a stored policy that does not parse
	for _, r := range found {
		if r.Type != "Group" {
			continue
		}
		effect := "permit"
		if r.InForbid {
			effect = "forbid"
		}
		// The group may stand in an exception, so the summary does not say that its members are permitted or forbidden.
		x.add(ruleAt(p, "/spec/cedar", fmt.Sprintf("names the group in a %s, in line %d%s", effect, r.Line, mode)), r.ID)
	}
}

// namesGroupAt reports whether any rule names a group of an identity provider.
func (x *GroupRules) namesGroupAt(idp string) bool {
	for _, rules := range []map[string][]wire.GroupRule{x.access, x.admin} {
		for id := range rules {
			if strings.HasPrefix(id, raftfsm.UserID(idp, "")) {
				return true
			}
		}
	}
	return false
}

// FormerGroup says what has become of a group, if id is only a former name. A permit for such a name gives nobody access.
func FormerGroup(v raftfsm.View, id string) (fate, remedy string) {
	c := checker{index: newIndex(v)}
	return c.formerGroup(id)
}

func someOf(names []string) string {
	const shown = 5
	if len(names) <= shown {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
}

// Of returns the rules that name a group, also by a former name. For a group that only claims report, g has just IdP and Name.
func (x *GroupRules) Of(g *raftfsm.Group) []wire.GroupRule {
	c, rules := checker{index: newIndex(x.view)}, []wire.GroupRule{}
	add := func(found []wire.GroupRule, problem string) {
		for _, rule := range found {
			rule.Problem = problem
			rules = append(rules, rule)
		}
	}
	names := x.view.GroupNames(g)
	for _, name := range names {
		add(x.access[raftfsm.UserID(g.IdP, name)], "")
	}
	for _, name := range g.FormerNames {
		id := raftfsm.UserID(g.IdP, name)
		if fate, remedy := c.formerGroup(id); fate != "" {
			add(x.access[id], fate+", so this name no longer gives access, though it can still restrict: "+remedy)
		}
	}
	p, hasProvider := x.view.IdentityProvider(g.IdP)
	for _, name := range append(names, g.ID) {
		for _, rule := range x.admin[raftfsm.UserID(g.IdP, name)] {
			var qualifier string
			if rule.Kind == manifest.KindTeam {
				qualifier = g.IdP + "#"
			}
			if hasProvider && p.Provisions() {
				rule.Problem = c.adminGroup(p, qualifier, raftfsm.AdminGroup+name)
			}
			rules = append(rules, rule)
		}
	}
	slices.SortStableFunc(rules, func(a, b wire.GroupRule) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name)) })
	return slices.Compact(rules)
}
