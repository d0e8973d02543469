package identity

import (
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// SuspendedError refuses a call because of an agent's suspension. Unlike ErrRevoked it says nothing against the token, so it must never
// become a 401, at which clients sign their users out.
type SuspendedError struct{ Agent string }

func (e *SuspendedError) Error() string { return "an operator has suspended agent " + e.Agent }

// CheckSuspension returns a *SuspendedError if the calling agent, one in its delegation chain, or the one that lists its app is
// suspended. Authentication does not check this, because a suspended agent's tokens stay valid and can be refreshed.
func (c Caller) CheckSuspension(view raftfsm.View) error {
	if !view.MayHaveStops() {
		return nil
	}
	for _, name := range slices.Concat([]string{c.Agent.Name}, c.Act, c.agentsOfApps(view)) {
		if view.IsAgentSuspended(name) {
			return &SuspendedError{name}
		}
	}
	return nil
}

// agentsOfApps names the agents that list the apps from which the caller's token derives. An app that was listed after its user had signed
// in still acts as its former agent, for up to agentChangeDelay.
func (c Caller) agentsOfApps(view raftfsm.View) (names []string) {
	if c.verified == nil {
		return nil
	}
	for _, id := range c.verified.origins {
		if granted, ok := view.Authorization(id); ok {
			if agent, isListed := view.AgentOfClient(granted.Client); isListed {
				names = append(names, agent.Name)
			}
		}
	}
	return names
}
