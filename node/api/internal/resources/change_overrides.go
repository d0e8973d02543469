package resources

import (
	"context"
	"slices"

	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/permissions"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// noteOverrides names the wider permits that defeat a limit on arguments: all those of the written policies, and those that the change
// causes in other policies. They are notes and not warnings, because a wider permit for some callers is often intended.
func (p *changePlan) noteOverrides(ctx context.Context, answer *wire.ChangeAnswer, written map[wire.ResourceName]*wire.ChangedResource) {
	mayAffectOthers := p.changes(manifest.KindPolicy) || p.changes(manifest.KindRole) || p.changes(manifest.KindAgent)
	after := p.draft.Read()
	findBefore, findAfter := p.overridesIn(ctx, p.before), p.overridesIn(ctx, after)
	for stored := range after.Policies() {
		name := wire.ResourceName{Kind: manifest.KindPolicy, Name: stored.Name}
		item := written[name]
		if !permissions.HasLimits(stored) || (item == nil && !mayAffectOthers) {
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
			isSame := func(old permissions.Override) bool { return old.Rule == o.Rule && old.Holder == o.Holder }
			if !slices.ContainsFunc(known, isSame) {
				answer.Warnings = append(answer.Warnings, name.String()+": "+o.Note())
				answer.Notes = append(answer.Notes, name.String()+": "+o.Note())
			}
		}
	}
}

// overridesIn returns a function that finds the defeated limits of a policy in v. It compiles the policies of v when it is first called.
func (p *changePlan) overridesIn(ctx context.Context, v raftfsm.View) func(*raftfsm.Policy) []permissions.Override {
	var finder *permissions.OverrideFinder
	return func(stored *raftfsm.Policy) []permissions.Override {
		if finder == nil {
			current, _ := p.api.Policies.Current()
			finder = permissions.Inspector{View: v, Policies: current.At(v), Now: p.api.Clock()}.NewOverrideFinder(route.MaySeeUsers(ctx))
		}
		return slices.DeleteFunc(finder.InPolicy(ctx, stored), func(o permissions.Override) bool { return !o.IsOfArguments() })
	}
}
