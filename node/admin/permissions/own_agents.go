package permissions

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// survey judges a user through all their own agents, and an agent as itself.
func (in Inspector) survey(r policy.Request) (s *policy.Survey) {
	if r.User == "" {
		s = in.Policies.Survey(r)
	} else {
		s = in.Policies.SurveyPerson(in.View, r)
	}
	s.Share(in.evaluations)
	return s
}

// servesPeople reports whether a party is, or is a role of, an agent through which people call by themselves.
func (in Inspector) servesPeople(p Party) bool {
	if p.Agent+p.Role == "" {
		return false
	}
	isMember := func(a *raftfsm.Agent) bool {
		return in.includes(p, &subject{Grantee: wire.Grantee{Agent: a.Name}, request: policy.NewRequest(a, in.Now)})
	}
	for provider := range in.View.IdentityProviders() {
		if slices.ContainsFunc(in.View.OwnAgentsOf(raftfsm.UserID(provider.Name, "")), isMember) {
			return true
		}
	}
	return false
}

// affectedWith returns the other callers whose access a rule for one agent or user can change.
func (in Inspector) affectedWith(p Party) (others []wire.Grantee) {
	switch {
	case in.Team != nil:
	case p.User != "":
		for _, u := range in.restrictedWith(append(in.linkedIDs(p.User), p.User)...) {
			if u.ID != p.User {
				others = append(others, wire.Grantee{User: u.ID})
			}
		}
	case in.servesPeople(p):
		return slices.Collect(in.grantees(false, true))
	}
	return others
}

// agentsFor names the agents through which a subject can use a tool, any tool, or else prompts or resources.
func (s *subject) agentsFor(upstream, tool string, anyTool bool) []string {
	switch {
	case s.User == "":
		return []string{s.Agent}
	case tool != "" || anyTool:
		return s.survey.AgentsFor(callTool, upstream, tool)
	}
	return sortedSet(append(s.survey.AgentsFor("prompts/get", upstream, ""), s.survey.AgentsFor("resources/read", upstream, "")...))
}

// describeOwnAgents says through which agents the answer about a user holds.
func (in Inspector) describeOwnAgents(user string) string {
	var names []string
	for _, agent := range in.View.OwnAgentsOf(user)[1:] {
		names = append(names, agent.Name)
	}
	if len(names) == 0 {
		return "This holds for the user's own clients. An agent that acts for the user must be permitted too."
	}
	return "This is the most that the user's own apps and tokens may do, including those of " + describeAgents(names) +
		". An agent that acts for the user must be permitted too."
}

// describeAgents returns a phrase such as "the agent Scripts".
func describeAgents(names []string) string {
	builtIn, listed := partition(names, func(name string) bool { return name == raftfsm.AgentInteractive })
	var phrases []string
	if len(builtIn) > 0 {
		phrases = append(phrases, "apps that no agent lists")
	}
	if len(listed) == 1 {
		phrases = append(phrases, "the agent "+listed[0])
	} else if len(listed) > 1 {
		phrases = append(phrases, "the agents "+wire.SomeOf(listed, len(listed)))
	}
	return strings.Join(phrases, " and ")
}
