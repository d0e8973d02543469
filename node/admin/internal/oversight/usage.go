package oversight

import (
	"context"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
)

type usageInput struct {
	Period   string `query:"period" enum:"1h,24h,7d,30d" default:"24h"`
	Agent    string `query:"agent" maxLength:"63"`
	Upstream string `query:"upstream" maxLength:"63" doc:"* matches any string."`
	Tool     string `query:"tool" maxLength:"256" doc:"UPSTREAM/TOOL, or a tool's name at its upstream. * matches any string."`
	User     string `query:"user" maxLength:"320" doc:"IDP#SUB, an email address, a login or a full name."`
	Group    string `query:"group" maxLength:"1024" doc:"Only the calls of this group's present members, as IDP#NAME."`
	By       string `query:"by" pattern:"^(agent|upstream|tool|user|group)(,(agent|upstream|tool|user|group))*$" doc:"What to group by."`
	Limit    int    `query:"limit" minimum:"0" doc:"The maximum number of groups; 0 for all."`
	Unused   bool   `query:"unused" doc:"List the upstreams and tools without an allowed call. Not with by, user or group."`
}

func (a *API) serveGetUsage(ctx context.Context, in *usageInput) (*wire.Usage, error) {
	filter := usage.Names{Agent: in.Agent, Upstream: in.Upstream, Tool: in.Tool, User: in.User, Group: in.Group}
	v := a.Store.Read()
	q := usage.Query{Period: in.Period, Filter: filter, By: in.By}
	if err := resolveUsageFilter(ctx, v, &q); err != nil {
		return nil, err
	}
	read := a.readUsage
	if in.Unused {
		read = a.readUnused
	}
	u, err := read(ctx, q)
	if err != nil {
		return nil, err
	}
	u.Filter = new(wire.UsageFilter(q.Filter))
	if u.Total == (wire.UsageFigures{}) {
		u.UnknownNames = describeUnknownNames(ctx, v, q.Filter)
	}
	if len(u.UnknownNames) > 0 { // a mistyped agent would make everything look unused
		u.Unused = nil
	}
	if in.Limit > 0 && len(u.Unused) > in.Limit {
		u.Omitted = len(u.Unused) - in.Limit
		u.Unused = u.Unused[:in.Limit]
	}
	if in.Limit > 0 && len(u.Groups) > in.Limit {
		u.Omitted = len(u.Groups) - in.Limit
		u.Groups = u.Groups[:in.Limit]
	}
	for i, g := range u.Groups {
		u.Groups[i].UserName = lookup.UserName(ctx, v, g.User)
	}
	return &u, nil
}

// readUsage collects the totals of all nodes for the period that ends now.
func (a *API) readUsage(ctx context.Context, q usage.Query) (wire.Usage, error) {
	q.Now = a.Clock()
	m, err := a.countCalls(ctx, q)
	if err != nil {
		return wire.Usage{}, huma.Error422UnprocessableEntity(err.Error())
	}
	u := wire.Usage{
		Since: m.Period.Start(q.Now), Step: manifest.Duration(m.Period.Step), Groups: []wire.UsageGroup{},
		Missing: m.Missing, LostEnds: m.LostEnds, Incomplete: m.Incomplete, GroupsUnknown: m.GroupsUnknown, CountedSince: m.CountedSince,
	}
	var total usage.Figures
	for _, f := range m.Series {
		total.Add(&f)
		u.Series = append(u.Series, usageFigures(&f))
	}
	for _, g := range m.Groups {
		u.Groups = append(u.Groups, wire.UsageGroup{
			Agent: g.Agent, Upstream: g.Upstream, Tool: g.Tool, User: g.User, Group: g.Group, UsageFigures: usageFigures(&g.Figures),
		})
	}
	u.Total = usageFigures(&total)
	return u, nil
}

func (a *API) countCalls(ctx context.Context, q usage.Query) (usage.Merged, error) {
	if q.NeedsSearch() {
		return usage.CountRecords(ctx, a.Audit.Search, q)
	}
	return a.Usage(ctx, q)
}

func usageFigures(f *usage.Figures) wire.UsageFigures {
	p50, p95 := manifest.Duration(f.Quantile(.5)), manifest.Duration(f.Quantile(.95))
	return wire.UsageFigures{Calls: f.Calls(), Allowed: f.Allowed, Denied: f.Denied, Asked: f.Asked, Failed: f.Failed, P50: p50, P95: p95}
}
