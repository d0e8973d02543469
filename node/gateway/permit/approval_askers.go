package permit

import (
	"time"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/node/policy/approval"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Askers returns the policies and checks that can ask for the approval of some call of a tool by the caller. There are none if every such
// call is refused. The leader judges requests for approval by them. It implements approval.Config.Askers.
func (p *Policies) Askers(caller identity.Caller, u *raftfsm.Upstream, tool string) (askers []approval.Asker) {
	version, view := p.Decider.Current()
	req := &pipeline.Request{Caller: caller, Began: time.Now(), Upstream: u}
	if tokenRestriction(req, u) != "" || stopReason(view, u) != "" || caller.CheckSuspension(view) != nil {
		return nil
	}
	query := queryFor(req, u, "", "")
	isPossible := false
	for i := range 4 { // only the serving node knows the annotations that the caller's own credential lists
		query.Hints = policy.Hints{IsSet: true, ReadOnly: i&1 != 0, Destructive: i&2 != 0}
		outlook := version.Survey(query).Outlook("tools/call", u.Name, tool)
		if outlook.Verdict == policytext.Denied {
			continue
		}
		isPossible = true
		for _, c := range outlook.Clauses {
			if c.Effect == policytext.EffectApproval {
				askers = append(askers, approval.Asker{Name: c.Policy, Statement: c.Statement, Approver: c.Approver})
			}
		}
	}
	call := req.RedactionQuery()
	call.Tool = tool
	call.AnyTool = false
	call.Arguments = true
	for c := range view.Checks() {
		canAsk := !c.Results && !c.Shadow && c.Approver != ""
		if isPossible && canAsk && call.IsSelectedBy(c.Agents, c.Groups, c.Upstreams, c.Tools) {
			askers = append(askers, approval.Asker{Name: "check " + c.Name, Approver: c.Approver})
		}
	}
	return askers
}
