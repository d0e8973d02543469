package resources

import (
	"slices"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// membership is an agent's role. Either resource can declare it, so files can bring back in one what was removed by hand from the other.
type membership struct {
	agent, role string
	removedFrom wire.ResourceName
}

// findReturningMemberships returns the memberships that the write of an agent or role gives, and that were removed by hand from the
// resource of the other kind.
func (r *restrictionReview) findReturningMemberships(c raftfsm.Command) (found []membership) {
	switch put := c.(type) {
	case *raftfsm.PutAgent:
		for _, role := range put.Agent.Roles {
			found = append(found, membership{put.Agent.Name, role, wire.ResourceName{Kind: manifest.KindRole, Name: role}})
		}
	case *raftfsm.PutRole:
		for _, agent := range put.Role.Agents {
			found = append(found, membership{agent, put.Role.Name, wire.ResourceName{Kind: manifest.KindAgent, Name: agent}})
		}
	}
	return slices.DeleteFunc(found, func(m membership) bool { return r.before.HasRole(m.agent, m.role) || !r.wasRemovedByHand(m) })
}

// wasRemovedByHand assumes so for an existing agent if the history lacks the edits by hand.
func (r *restrictionReview) wasRemovedByHand(m membership) bool {
	last, revision := r.before.LastEditOf(string(m.removedFrom.Kind), m.removedFrom.Name)
	isDeletedByHand := last != nil && last.Outcome == string(wire.Deleted) && revision.ByHand
	if !isDeletedByHand && !isByHand(r.before, m.removedFrom) {
		return false
	}
	replaced, isComplete := findVersionsReplacedByHand(r.before, m.removedFrom)
	if _, exists := r.before.Agent(m.agent); exists && !isComplete {
		return true
	}
	return slices.ContainsFunc(replaced, func(version manifest.Resource) bool {
		if role, isRole := version.(*manifest.Role); isRole {
			return slices.Contains(role.Spec.Agents, m.agent)
		}
		return slices.Contains(version.(*manifest.Agent).Spec.Roles, m.role)
	})
}
