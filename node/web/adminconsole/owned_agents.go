package adminconsole

import (
	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// agentsByOwner holds the agents of all users, so that a list of users reads them only once.
type agentsByOwner struct {
	names map[string][]string
	err   error
}

// ownedAgents are the agents for which one user is responsible. They keep running when that user leaves.
type ownedAgents struct {
	Names []string
	// Problem is why the agents are not known, if they are not.
	Problem error
}

// AgentsOf returns the agents that the user with an id owns.
func (q *request) AgentsOf(user string) ownedAgents {
	if q.agentsByOwner == nil {
		list, err := client.ResourcePage[manifest.Agent](q.ctx, q.api, manifest.KindAgent, client.Page{})
		q.agentsByOwner = &agentsByOwner{names: map[string][]string{}, err: err}
		for _, a := range list.Items {
			q.agentsByOwner.names[a.Spec.Owner] = append(q.agentsByOwner.names[a.Spec.Owner], a.Metadata.Name)
		}
	}
	return ownedAgents{q.agentsByOwner.names[user], q.agentsByOwner.err}
}

// Remarks returns what an administrator who ends the owner's access must know about the agents.
func (o ownedAgents) Remarks() []phrase {
	switch {
	case o.Problem != nil:
		return []phrase{say("The agents that they own are not known: " + o.Problem.Error()).sentence()}
	case len(o.Names) == 0:
		return nil
	}
	owned := say("they own").then(" ", withNoun("agent", o.Names, agentPhrase))
	return []phrase{owned.then(". Agents keep running: give each a new owner, and rotate the tokens that this person could copy").sentence()}
}
