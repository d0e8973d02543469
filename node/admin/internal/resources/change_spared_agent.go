package resources

import (
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// reviewSparedAgent says what remains of an agent that a prune spares. An author who removes an agent from the files also removes it from
// their guards, and expects its calls to stop. They continue without those guards instead, so that is a warning.
func (e *edit) reviewSparedAgent(before, after raftfsm.View, now time.Time) {
	if !e.Spared || e.Kind != manifest.KindAgent {
		return
	}
	_, tokens := lookup.LiveTokens(after, e.Name, now)
	e.addNotes("keeps " + tokens + ", including any that operators have issued")
	if lost := findLostGuards(before, after, e.Name); len(lost) > 0 {
		e.Warnings = append(e.Warnings, "is spared, but is no longer restricted by "+wire.ShortList(lost)+
			": keep the agent and its restrictions in the files, or first run `sallyport delete agent "+e.Name+"`")
	}
}

// findLostGuards returns the guards that single out an agent before a change, and not after it.
func findLostGuards(before, after raftfsm.View, agent string) (lost []string) {
	add := func(kind manifest.Kind, name string) {
		lost = append(lost, wire.ResourceName{Kind: kind, Name: name}.String())
	}
	selects := func(agents, groups []string) bool {
		return len(agents)+len(groups) == 0 || slices.Contains(agents, agent)
	}
	for old := range before.Redactions() {
		next, exists := raftfsm.Find[raftfsm.Redaction](after, old.Name)
		stays := exists && selects(next.Agents, next.Groups)
		if slices.Contains(old.Agents, agent) && !stays {
			add(manifest.KindRedaction, old.Name)
		}
	}
	for old := range before.Checks() {
		next, exists := raftfsm.Find[raftfsm.Check](after, old.Name)
		stays := exists && selects(next.Agents, next.Groups)
		if !old.Shadow && slices.Contains(old.Agents, agent) && !stays {
			add(manifest.KindCheck, old.Name)
		}
	}
	for old := range before.Policies() {
		if namesAgentInForbid(before, old.Name, agent) && !namesAgentInForbid(after, old.Name, agent) {
			add(manifest.KindPolicy, old.Name)
		}
	}
	return lost
}

// namesAgentInForbid reports whether an enforced policy has a denial or approval that names an agent or one of its roles.
func namesAgentInForbid(v raftfsm.View, policyName, agent string) bool {
	p, exists := v.Policy(policyName)
	if !exists || p.Shadow || !strings.Contains(p.Cedar, policytext.EffectForbid) {
		return false
	}
	found, _ := policy.References(p.Name, p.Cedar) // the text was parsed before it was stored
	return slices.ContainsFunc(found, func(r policy.Reference) bool {
		namesAgent := (r.Type == "Agent" && r.ID == agent) || (r.Type == "Role" && v.HasRole(agent, r.ID))
		return r.InForbid && namesAgent
	})
}
