package oversight

import (
	"cmp"
	"context"
	"maps"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// readUnused subtracts the totals from the upstreams and their listed tools.
func (a *API) readUnused(ctx context.Context, q usage.Query) (wire.Usage, error) {
	if q.By != "" || q.UsesPeople() {
		return wire.Usage{}, huma.Error422UnprocessableEntity(
			"unused servers and tools are selected only by agent, server and tool: leave out by, user and group",
		)
	}
	var upstreams, tools []wire.Unused
	v := a.Store.Read()
	firstNode := firstNodeTime(v)
	for _, u := range selectUpstreams(v, q.Filter.Upstream) {
		upstreams = append(upstreams, wire.Unused{Upstream: u.Name, KnownSince: wire.Time(max(u.CreateTime, firstNode))})
		for t := range v.Tools(u.Name) {
			if toolname.Match(cmp.Or(q.Filter.Tool, "*"), t.Name) {
				tools = append(tools, wire.Unused{Upstream: u.Name, Tool: t.Name, KnownSince: wire.Time(max(t.CreateTime, firstNode))})
			}
		}
	}
	q.By = "tool"
	result, err := a.subtractUsage(ctx, q, tools)
	if err != nil || q.Filter.Tool != "" {
		return result, err
	}
	q.By = "upstream" // an upstream is also used through prompts and resources, which the groups by tool lack
	ofUpstreams, err := a.subtractUsage(ctx, q, upstreams)
	result.Unused = append(ofUpstreams.Unused, result.Unused...)
	result.Incomplete = result.Incomplete || ofUpstreams.Incomplete
	maps.Copy(result.Missing, ofUpstreams.Missing)
	return result, err
}

// subtractUsage answers a query with the candidates that had no allowed call in place of its groups. The certain ones come first.
func (a *API) subtractUsage(ctx context.Context, q usage.Query, candidates []wire.Unused) (wire.Usage, error) {
	u, err := a.readUsage(ctx, q)
	if err != nil {
		return u, err
	}
	isUsed := map[string]bool{}
	for _, g := range u.Groups {
		isUsed[raftfsm.ToolID(g.Upstream, g.Tool)] = g.Allowed > 0
	}
	var certain, uncertain []wire.Unused
	for _, c := range candidates {
		switch {
		case isUsed[raftfsm.ToolID(c.Upstream, c.Tool)]:
		case !u.IsExact():
			c.Uncertain = "some calls were not counted"
			uncertain = append(uncertain, c)
		case c.KnownSince.After(u.Since):
			c.Uncertain = "no allowed call so far, but it is newer than the period"
			uncertain = append(uncertain, c)
		default:
			certain = append(certain, c)
		}
	}
	u.Groups = []wire.UsageGroup{}
	u.Unused = append(append([]wire.Unused{}, certain...), uncertain...)
	return u, nil
}

// firstNodeTime returns when the oldest node was created. Resources from another cluster's backup are older, but come without totals.
func firstNodeTime(v raftfsm.View) (first int64) {
	for n := range v.Nodes() {
		first = min(cmp.Or(first, n.CreateTime), n.CreateTime)
	}
	return first
}
