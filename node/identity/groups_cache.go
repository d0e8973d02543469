package identity

import (
	"slices"
	"sync/atomic"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// groupsCache remembers the qualified names of one user's groups. A caller is resolved again after every write to the state, which in a
// large company means for every call, and naming the groups would be most of that work.
type groupsCache struct{ last atomic.Pointer[namedGroups] }

type namedGroups struct {
	// source holds the ids of provisioned groups, or the names in a claim if version is zero.
	source  []string
	version raftfsm.GroupNamesVersion
	names   []string
}

// provisioned returns the qualified names of an account's groups.
func (c *groupsCache) provisioned(view raftfsm.View, account *raftfsm.Account) []string {
	return c.get(account.Groups, view.GroupNamesVersion(), func() []string {
		var names []string
		for _, id := range account.Groups {
			if g, ok := view.Group(id); ok {
				names = append(names, namesOf(view, g)...)
			}
		}
		return qualifyGroups(account.IdP, names)
	})
}

// claimed returns the qualified names of the groups in a claim.
func (c *groupsCache) claimed(idp string, names []string) []string {
	return c.get(names, raftfsm.GroupNamesVersion{}, func() []string { return qualifyGroups(idp, names) })
}

func (c *groupsCache) get(source []string, version raftfsm.GroupNamesVersion, name func() []string) []string {
	if last := c.last.Load(); last != nil && last.version == version && slices.Equal(last.source, source) {
		return last.names
	}
	names := name()
	c.last.Store(&namedGroups{source, version, names})
	return names
}
