package operations

import (
	"slices"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/credential/availability"
	"github.com/sallyport-gateway/sallyport/node/telemetry/activity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// ClusterConditions returns the conditions that administrators see, with the worst first. They are those of the nodes, and a warning for
// each other upstream whose latest evidence is a fault. The metrics and the webhook have only the former, so one failure sends no alert.
func ClusterConditions(v raftfsm.View, members []wire.Member, reports map[string]*activity.Report) []wire.ClusterCondition {
	all := mergeConditions(members, reports)
	warnings := faultWarnings(v, members, reports)
	for _, c := range all {
		if c.Kind == health.Upstream && c.NeedsAttention() {
			delete(warnings, c.Subject)
		}
	}
	all = slices.DeleteFunc(all, func(c wire.ClusterCondition) bool {
		_, isReplaced := warnings[c.Subject]
		return c.Kind == health.Upstream && isReplaced
	})
	for _, c := range warnings {
		all = append(all, c)
	}
	slices.SortFunc(all, func(a, b wire.ClusterCondition) int { return health.Compare(a.Condition, b.Condition) })
	return all
}

// faultWarnings returns a warning for each upstream whose latest evidence is a fault, by name. It names the nodes that have met one since
// the upstream last worked on any node.
func faultWarnings(v raftfsm.View, members []wire.Member, reports map[string]*activity.Report) map[string]wire.ClusterCondition {
	warnings := map[string]wire.ClusterCondition{}
	for u := range v.Upstreams() {
		evidence := combineEvidence(reports, u.Name)
		if !availability.HasFault(evidence) {
			continue
		}
		c := wire.ClusterCondition{Condition: availability.FaultCondition(u, evidence), Nodes: []string{}}
		for _, m := range members {
			if r := reports[m.ID]; r != nil {
				evidence.Faulted = r.Evidence[u.Name].Faulted
				if availability.HasFault(evidence) {
					c.Nodes = append(c.Nodes, m.ID)
				}
			}
		}
		c.Message = messageWithRegions(c, members)
		warnings[u.Name] = c
	}
	return warnings
}

func combineEvidence(reports map[string]*activity.Report, upstream string) (all health.Evidence) {
	for _, r := range reports {
		all = availability.Combine(all, r.Evidence[upstream])
	}
	return all
}
