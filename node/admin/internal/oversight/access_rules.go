package oversight

import (
	"context"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/admin/references"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func describeFormerGroups(ctx context.Context, v raftfsm.View, ids []string) map[string]string {
	former := map[string]string{}
	for _, id := range ids {
		switch fate, remedy := references.FormerGroup(v, id); {
		case fate == "":
		case route.Caller(ctx).Role == wire.RoleTeam: // the remedy has the new name, which may not be among the team's callers
			former[id] = fate
		default:
			former[id] = fate + ": " + remedy
		}
	}
	return former
}

type rulesInput struct {
	Upstream string `query:"upstream" required:"true" maxLength:"63"`
}

func (a *API) serveListAccessRules(ctx context.Context, in *rulesInput) (*wire.AccessRules, error) {
	inspector := a.inspector()
	u, ok := inspector.View.Upstream(in.Upstream)
	if !ok {
		return nil, route.ErrNoResource(manifest.KindUpstream, in.Upstream)
	}
	rules := inspector.RulesAt(u, route.MaySeeUsers(ctx))
	for _, r := range rules.Items {
		if kind, id := r.Principal(); kind == "user" {
			r.UserName = lookup.UserName(ctx, inspector.View, id)
		}
	}
	rules.FormerGroups = describeFormerGroups(ctx, inspector.View, rules.Groups())
	return &rules, nil
}

type overridesInput struct {
	Policies []string `query:"policy,explode" required:"true" maxItems:"1000" doc:"The policies to examine. It may be repeated."`
}

func (a *API) serveListOverrides(ctx context.Context, in *overridesInput) (*wire.Overrides, error) {
	inspector := a.inspector()
	finder := inspector.NewOverrideFinder(route.MaySeeUsers(ctx))
	list := &wire.Overrides{Items: []wire.Override{}}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(in.Policies))) {
		if stored, ok := inspector.View.Policy(name); ok {
			list.Items = append(list.Items, finder.InPolicy(ctx, stored)...)
		}
	}
	return list, ctx.Err()
}

type ruleUserInput struct {
	Name string `query:"name" required:"true" maxLength:"320" doc:"An id, or an address or login that the provider vouches for."`
}

func (a *API) serveFindRuleUser(ctx context.Context, in *ruleUserInput) (*wire.RuleUser, error) {
	v := a.Store.Read()
	id, err := lookup.FindGrantee(ctx, v, in.Name)
	if err != nil {
		return nil, err
	}
	return &wire.RuleUser{ID: id, Name: lookup.UserName(ctx, v, id)}, nil
}
