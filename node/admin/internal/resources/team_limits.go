package resources

import (
	"fmt"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Every node holds the compiled rules of all teams, so the total of each team is limited.
const (
	maxTeamPolicyBytes   = 2 << 20 // of Cedar text, which is about 10,000 rules
	maxTeamRedactionSize = 250_000 // see redaction.Size; about 1,000 usual redactions
)

// checkTeamTotals refuses a team's change that takes its policies or redactions past their limit. A team that is already over a limit may
// make any change that does not add to it. team is nil for other callers, who have no limit.
func (p *changePlan) checkTeamTotals(team *raftfsm.Team) error {
	if team == nil || (!p.changes(manifest.KindPolicy) && !p.changes(manifest.KindRedaction)) {
		return nil
	}
	before, after := p.before, p.draft.Read()
	if size := policyBytesOf(after, team); size > maxTeamPolicyBytes && size > policyBytesOf(before, team) {
		return errOverTeamLimit(team, fmt.Sprintf("policies would have %d bytes of Cedar text, and the limit is %d: "+
			"use roles and patterns instead of long lists", size, maxTeamPolicyBytes))
	}
	if size := redactionSizeOf(after, team); size > maxTeamRedactionSize && size > redactionSizeOf(before, team) {
		return errOverTeamLimit(team, fmt.Sprintf("redactions would compile to about %d instructions, and the limit is %d: "+
			"use fewer patterns and lower the counts in their repetitions", size, maxTeamRedactionSize))
	}
	return nil
}

func errOverTeamLimit(team *raftfsm.Team, problem string) error {
	return huma.Error403Forbidden("the change is too large for team " + team.Name + ": its " + problem)
}

func policyBytesOf(v raftfsm.View, team *raftfsm.Team) (total int) {
	for p := range v.Policies() {
		if manifest.Owns(team, manifest.KindPolicy, p.Name) {
			total += len(p.Cedar)
		}
	}
	return total
}

func redactionSizeOf(v raftfsm.View, team *raftfsm.Team) (total int) {
	for r := range v.Redactions() {
		if manifest.Owns(team, manifest.KindRedaction, r.Name) {
			total += redaction.Size(r)
		}
	}
	return total
}
