package resources

import (
	"fmt"

	"github.com/sallyport-gateway/sallyport/node/api/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// agentOf converts a stored agent to a document, including its status.
func agentOf(v raftfsm.View, r *raftfsm.Agent) *manifest.Agent {
	agent := manifest.AgentOf(r)
	agent.Status.OwnerLeft = wire.Time(v.OwnerLeft(r))
	agent.Status.Today = lookup.DailyUse(v, raftfsm.CapAgent, r.Name)
	if r.IsBlocked() {
		agent.Status.Revoked = wire.Time(r.RevokedTime)
	}
	return agent
}

// ownerWarnings warns if the agent's owner has left.
func ownerWarnings(v raftfsm.View, agent *raftfsm.Agent) []string {
	if v.OwnerLeft(agent) != 0 {
		return []string{fmt.Sprintf("the agent's owner %s has left: name another in spec.owner", agent.Owner)}
	}
	return nil
}
