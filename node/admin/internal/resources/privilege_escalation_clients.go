package resources

import (
	"fmt"
	"slices"

	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// protectedClient describes an entry of spec.clients that an edit adds or removes, and that can admit people. It returns "" if there is
// none. Listing an app lets the agent exchange the app's ID tokens, and takes the app out of the rules for the agent that it was before.
// Removing one gives the app its users' full rights.
func protectedClient(v raftfsm.View, next *raftfsm.Agent) string {
	if !v.ProtectsUsers() {
		return ""
	}
	old := v.AgentOrEmpty(next.Name)
	for _, entry := range slices.Concat(missingFrom(old.Clients, next.Clients), missingFrom(next.Clients, old.Clients)) {
		if !identity.NamesWorkload(v, entry) {
			return fmt.Sprintf("the client %s of agent %s, through which the agent may act for users,", entry, next.Name)
		}
	}
	return ""
}
