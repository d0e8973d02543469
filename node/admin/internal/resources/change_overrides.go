package resources

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/admin/permissions"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// noteOverrides names the wider permits that defeat a limit on arguments: all those of the written policies, and those that the change
// causes in other policies. They are notes and not warnings, because a wider permit for some callers is often intended.
func (p *changePlan) noteOverrides(ctx context.Context, answer *wire.ChangeAnswer, written map[wire.ResourceName]*wire.ChangedResource) {
	after := p.draft.Read()
	affected := sync.OnceValue(p.findAffectedUpstreams)
	findBefore, findAfter := p.overridesIn(ctx, p.before), p.overridesIn(ctx, after)
	changesOnlyAgents := !slices.ContainsFunc(p.steps, func(e *edit) bool { return e.Kind != manifest.KindAgent })
	for stored := range after.Policies() {
		name := wire.ResourceName{Kind: manifest.KindPolicy, Name: stored.Name}
		item := written[name]
		if !permissions.HasLimits(stored) {
			continue
		}
		isOutOfReach := changesOnlyAgents && !slices.ContainsFunc(stored.Rules, mayNameAgents)
		if item == nil && (isOutOfReach || !mayOverlap(affected(), upstreamsOfPolicy(stored))) {
			continue
		}
		found := findAfter(stored)
		if item != nil {
			item.Overrides = found
			for _, o := range found {
				item.Warnings = append(item.Warnings, o.Note())
				item.Notes = append(item.Notes, o.Note())
			}
			continue
		}
		if len(found) == 0 {
			continue
		}
		known := findBefore(stored)
		for _, o := range found {
			isSame := func(old wire.Override) bool { return old.Rule == o.Rule && old.Holder == o.Holder }
			if !slices.ContainsFunc(known, isSame) {
				answer.Warnings = append(answer.Warnings, name.String()+": "+o.Note())
				answer.Notes = append(answer.Notes, name.String()+": "+o.Note())
			}
		}
	}
}

func mayNameAgents(r raftfsm.PolicyRule) bool { return len(r.Agents)+len(r.Roles) > 0 }

// findAffectedUpstreams returns the names and patterns of the upstreams at which the change may give a caller another permit, or lift a
// limit. It spares the examination of all other limits, which would make each small change cost as much as applying every file.
func (p *changePlan) findAffectedUpstreams() (patterns []string) {
	after := p.draft.Read()
	roles := map[string]bool{}
	for _, e := range p.steps {
		switch e.Kind {
		case manifest.KindRole:
			roles[e.Name] = true
		case manifest.KindAgent:
			for _, role := range after.AgentOrEmpty(e.Name).Roles {
				roles[role] = roles[role] || !p.before.HasRole(e.Name, role)
			}
		case manifest.KindPolicy:
			for _, v := range []raftfsm.View{p.before, after} {
				if stored, ok := v.Policy(e.Name); ok {
					patterns = append(patterns, upstreamsOfPolicy(stored)...)
				}
			}
		}
	}
	namesRole := func(r raftfsm.PolicyRule) bool {
		return slices.ContainsFunc(r.Roles, func(role string) bool { return roles[role] })
	}
	for stored := range after.Policies() {
		if slices.ContainsFunc(stored.Rules, namesRole) || (len(stored.Rules) == 0 && len(roles) > 0) {
			patterns = append(patterns, upstreamsOfPolicy(stored)...)
		}
	}
	slices.Sort(patterns)
	return slices.Compact(patterns)
}

// upstreamsOfPolicy returns the names and patterns of the upstreams whose tools a policy may concern.
func upstreamsOfPolicy(p *raftfsm.Policy) (patterns []string) {
	if len(p.Rules) == 0 {
		return []string{"*"}
	}
	for _, rule := range p.Rules {
		for _, id := range rule.Tools {
			upstream, _, _ := strings.Cut(id, "/")
			patterns = append(patterns, upstream)
		}
	}
	return patterns
}

// mayOverlap reports whether two lists of names and patterns may have a name in common.
func mayOverlap(patterns, others []string) bool {
	return slices.ContainsFunc(patterns, func(a string) bool {
		return slices.ContainsFunc(others, func(b string) bool {
			return toolname.Match(a, b) || toolname.Match(b, a) || (toolname.IsPattern(a) && toolname.IsPattern(b))
		})
	})
}

// overridesIn returns a function that finds the defeated limits of a policy in v. It compiles the policies of v when it is first called.
func (p *changePlan) overridesIn(ctx context.Context, v raftfsm.View) func(*raftfsm.Policy) []wire.Override {
	var finder *permissions.OverrideFinder
	return func(stored *raftfsm.Policy) []wire.Override {
		if finder == nil {
			current, _ := p.api.Policies.Current()
			finder = permissions.Inspector{View: v, Policies: current.At(v), Now: p.api.Clock()}.NewOverrideFinder(route.MaySeeUsers(ctx))
		}
		return slices.DeleteFunc(finder.InPolicy(ctx, stored), func(o wire.Override) bool { return !o.IsOfLimits() })
	}
}
