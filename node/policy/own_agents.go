package policy

import (
	"slices"
	"sync"

	"github.com/cedar-policy/cedar-go/types"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A person may use what they may use through any agent in raftfsm.View.OwnAgentsOf. The built-in agent needs no permit, so the others can
// add something only where a forbid treats it differently.

// Through returns the request as another agent would make it.
func (r Request) Through(agent *raftfsm.Agent) Request {
	r.Agent = agent.Name
	r.Roles = agent.Roles
	r.Labels = agent.Labels
	if r.AgentIndex != 0 {
		r.AgentIndex = max(agent.ModifyIndex, 1) // the built-in agent may not be stored
	}
	return r
}

// otherAgent is one of a person's own agents, other than the built-in one. Most questions never need its survey.
type otherAgent struct {
	agent  *raftfsm.Agent
	survey func() *Survey
}

// SurveyPerson is Survey for the user of r through all their own agents. The agents' permits are not the person's, so they limit the
// verdicts but are not among the clauses.
func (v Version) SurveyPerson(view raftfsm.View, r Request) *Survey {
	s := v.Survey(r.Through(view.AgentOrEmpty(raftfsm.AgentInteractive)))
	s.otherAgents = sync.OnceValue(func() (others []otherAgent) {
		for _, agent := range view.OwnAgentsOf(r.User)[1:] {
			others = append(others, otherAgent{agent, sync.OnceValue(func() *Survey { return v.Survey(s.caller.Through(agent)) })})
		}
		return others
	})
	s.mode.omitsAgentPermits = true
	return s
}

// alternativesAt returns the other agents of a person, if one of them could do more at an upstream than the built-in agent.
func (s *Survey) alternativesAt(upstream string) []otherAgent {
	if s.otherAgents == nil {
		return nil
	}
	var forbids sources
	if s.latestHeld != nil && s.latestUpstream == upstream {
		forbids = s.latestHeld[0]
	} else { // Audience needs none of the user's statements, which take much longer to find
		forbids = s.heldBy(s.who[0], upstream)
	}
	if slices.ContainsFunc(forbids, (*source).tellsAgentsApart) {
		return s.otherAgents()
	}
	return nil
}

func (s *source) tellsAgentsApart() bool {
	isOfAgents := func(uid types.EntityUID) bool { return uid.Type == typeAgent || uid.Type == typeRole }
	return s.isPersonal || slices.ContainsFunc(s.allEntities, isOfAgents)
}

// AgentsFor names the surveyed agents through which some call of an item can pass.
func (s *Survey) AgentsFor(action, upstream, item string) (names []string) {
	if s.outlookOfAgent(s.mode, action, upstream, item).Verdict != policytext.Denied {
		names = append(names, s.caller.Agent)
	}
	if s.otherAgents == nil {
		return names
	}
	for _, other := range s.otherAgents() {
		if other.survey().outlookOfAgent(s.mode, action, upstream, item).Verdict != policytext.Denied {
			names = append(names, other.agent.Name)
		}
	}
	return names
}

// isPreferredTo reports whether o, the outlook of a later agent, lets more calls pass than other, or has fewer restrictions that would
// have to be lifted. It also wins a tie between denials, because a ban of the built-in agent does not explain why the chosen apps fail.
func (o Outlook) isPreferredTo(other Outlook) bool {
	if o.Verdict != other.Verdict {
		return strictness(o.Verdict) < strictness(other.Verdict)
	}
	isEqualDenial := o.Verdict == policytext.Denied && len(o.Clauses) == len(other.Clauses)
	return len(o.Clauses) > 0 && (len(o.Clauses) < len(other.Clauses) || isEqualDenial)
}

// BestOwnAgent returns the first of the user's own agents through which a request fares best. If every decision is a denial, it prefers
// an agent that is not itself the cause.
func (e *Engine) BestOwnAgent(view raftfsm.View, r Request) string {
	const allowed, afterApproval, userDenied, agentDenied = 0, 1, 2, 3
	c := e.load(r.Version)
	r.Version = Version{c}
	rank := func(agent *raftfsm.Agent) int {
		decided, d := CheckAllForms(e.Check, r.Through(agent))
		switch {
		case d.Allowed:
			return allowed
		case d.NeedsApproval():
			return afterApproval
		case c.admitsAgent(decided):
			return userDenied
		}
		return agentDenied
	}
	return slices.MinFunc(view.OwnAgentsOf(r.User), func(a, b *raftfsm.Agent) int { return rank(a) - rank(b) }).Name
}

// admitsAgent decides the half of a request that concerns its agent.
func (c *compiled) admitsAgent(r Request) bool {
	q := c.query(r)
	p := q.plan()
	p.who = p.who[:1]
	d := q.decide(p)
	return d.Allowed || d.NeedsApproval()
}
