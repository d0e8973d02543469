package operations

import (
	"time"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/resources"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// waitingToolRisks reports the tools that wait for review because a restriction has lost its tool. A server can list thousands of new
// tools at once, so those with the same reason share a line.
func waitingToolRisks(v raftfsm.View, policies resources.Policies, now time.Time) (risks []wire.Risk) {
	for u := range v.Upstreams() {
		var reasons []string
		waiting := map[string][]string{}
		for t := range v.Tools(u.Name) {
			reason := policies.HoldsOf(t, now).Reason()
			if reason == "" {
				continue
			}
			if waiting[reason] == nil {
				reasons = append(reasons, reason)
			}
			waiting[reason] = append(waiting[reason], t.Name)
		}
		for _, reason := range reasons {
			risks = append(risks, wire.Risk{
				Kind: "guard", Subject: "upstream/" + u.Name, Message: policy.DescribeWaiting(waiting[reason]) + " for review: " + reason,
				Remedy: policytext.ReviewRemedy + " `sallyport tool list " + u.Name + "` prints the command that accepts it.",
			})
		}
	}
	return risks
}
