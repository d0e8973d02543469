package identity

import (
	"slices"
	"sync/atomic"

	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// groupNames holds the qualified names of one user's groups. See person.Doubts for the last three lists.
type groupNames struct{ names, onlyClaimed, former, parents []string }

// withParents adds the groups that contain the user's. The parent of a doubtful group shares that group's doubt.
func (g groupNames) withParents() groupNames {
	g.parents = person.ParentGroups(g.names)
	g.onlyClaimed = append(g.onlyClaimed, difference(person.ParentGroups(g.onlyClaimed), slices.Concat(g.names, g.parents))...)
	g.former = append(g.former, difference(person.ParentGroups(g.former), slices.Concat(g.names, g.parents))...)
	return g
}

// groupsCache remembers one user's groupNames. A caller is resolved again after every write to the state, which in a large company means
// for every call, and naming the groups would be most of that work.
type groupsCache struct{ last atomic.Pointer[cachedGroups] }

type cachedGroups struct {
	directory directoryVersion
	claimed   []string
	groupNames
}

// directoryVersion identifies what SCIM says about one user's groups. It is zero if they come from a claim.
type directoryVersion struct {
	record *raftfsm.SCIMUser
	names  raftfsm.GroupNamesVersion
}

// provisioned returns the names of a SCIM record's groups, and of the claimed groups that it omits.
func (c *groupsCache) provisioned(view raftfsm.View, record *raftfsm.SCIMUser, claimed []string) groupNames {
	return c.get(directoryVersion{record, view.GroupNamesVersion()}, claimed, func() groupNames {
		var names []string
		for _, id := range record.Groups {
			if g, ok := view.Group(id); ok {
				names = append(names, view.GroupNames(g)...)
			}
		}
		var onlyClaimed []string
		former := view.FormerGroupNames(record)
		for _, name := range difference(claimed, names) {
			present, earlier := namesOfClaimedGroup(view, record.IdP, name)
			onlyClaimed = append(onlyClaimed, present...)
			former = append(former, earlier...)
		}
		return groupNames{
			names:       qualifyGroups(record.IdP, names),
			onlyClaimed: qualifyGroups(record.IdP, difference(onlyClaimed, names)),
			former:      qualifyGroups(record.IdP, difference(former, names)),
		}
	})
}

// difference returns the names that are not among the excluded ones, each once.
func difference(names, excluded []string) (rest []string) {
	if len(names) == 0 {
		return nil
	}
	seen := make(map[string]bool, len(excluded))
	for _, name := range excluded {
		seen[name] = true
	}
	for _, name := range names {
		if !seen[name] {
			seen[name] = true
			rest = append(rest, name)
		}
	}
	return rest
}

// claimed returns the names of the groups in a claim.
func (c *groupsCache) claimed(idp string, names []string) groupNames {
	return c.get(directoryVersion{}, names, func() groupNames { return groupNames{names: qualifyGroups(idp, names)} })
}

func (c *groupsCache) get(directory directoryVersion, claimed []string, name func() groupNames) groupNames {
	if last := c.last.Load(); last != nil && last.directory == directory && slices.Equal(last.claimed, claimed) {
		return last.groupNames
	}
	names := name().withParents()
	c.last.Store(&cachedGroups{directory, claimed, names})
	return names
}
