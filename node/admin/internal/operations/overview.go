package operations

import (
	"context"
	"maps"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/credentials"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/telemetry/activity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (a *API) serveGetOverview(ctx context.Context, _ *struct{}) (*wire.Overview, error) {
	o := &wire.Overview{Nodes: map[string]*wire.NodeActivity{}, Down: map[string][]string{}}
	v := a.Store.Read()
	reports := a.Activity(ctx, activity.Query{})
	members := a.Cluster.Members(ctx)
	o.Conditions = ClusterConditions(v, members, reports)
	o.States = upstreamStates(v, members, o.Conditions, reports, a.Clock())
	addActivity(o, v, reports)
	a.addState(o, v, a.Now())
	return o, nil
}

func addActivity(o *wire.Overview, v raftfsm.View, reports map[string]*activity.Report) {
	var all activity.Report
	for _, node := range slices.Sorted(maps.Keys(reports)) {
		r := reports[node]
		all.Add(r)
		o.Nodes[node] = &wire.NodeActivity{Since: r.Since, Problems: r.Problems, Staleness: manifest.Duration(r.Staleness)}
		for _, n := range r.Calls {
			o.Nodes[node].Calls += n
		}
		for _, name := range r.Down {
			if _, ok := v.Upstream(name); ok && !slices.Contains(o.Down[name], node) {
				o.Down[name] = append(o.Down[name], node)
			}
		}
	}
	o.Calls, o.Denied = all.Calls[:], all.Denied[:]
	o.AddedP50 = manifest.Duration(all.Added.Quantile(.5))
	o.AddedP99 = manifest.Duration(all.Added.Quantile(.99))
}

func (a *API) addState(o *wire.Overview, v raftfsm.View, now int64) {
	for c := range credentials.WithWithdrawn(v, v.Credentials()) {
		switch lookup.RepairedBy(c, now) {
		case wire.NeedsUser:
			o.NeedUser++
		case wire.NeedsOperator:
			o.NeedOperator++
		}
	}
	for t := range v.Tools("") {
		if t.Changed() || len(a.Policies.HoldsOf(t, a.Clock())) > 0 {
			o.ChangedTools++
		}
	}
	for u := range v.Upstreams() {
		if _, stopped := v.Stopped(u.Name); stopped {
			o.Stopped = append(o.Stopped, u.Name)
		}
	}
	o.SuspendedAgents = slices.Collect(v.SuspendedAgents())
}
