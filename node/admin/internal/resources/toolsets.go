package resources

import (
	"fmt"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func toolsets() resource[manifest.Toolset] {
	return resource[manifest.Toolset]{
		kind:    manifest.KindToolset,
		writers: route.Operators,
		delete:  func(name, _ string) raftfsm.Command { return &raftfsm.DeleteToolset{Name: name} },
	}
}

// adviseSearch suggests search mode if the agent may use more than ManyTools of the tools that the gateway has seen.
func (a *API) adviseSearch(v raftfsm.View, agent *raftfsm.Agent) []string {
	if agent.SearchTools {
		return nil
	}
	q := policy.NewRequest(agent, a.Clock())
	q.Action = "tools/call"
	q.Era = "modern"
	count := 0
	for u := range v.Upstreams() {
		q.Upstream = u.Name
		q.Item = ""
		for t := range v.Tools(u.Name) {
			if q.Item == "" && !a.Policies.MayUse(q) {
				break
			}
			q.Item = t.Name
			if a.Policies.MayList(q) {
				count++
			}
			if count > wire.ManyTools {
				return []string{fmt.Sprintf("the agent may use more than %d tools: spec.tools: search keeps its context small", wire.ManyTools)}
			}
		}
	}
	return nil
}
