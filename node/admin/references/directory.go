package references

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// directory holds what one pass over the people of an identity provider finds. Under SCIM, only a missing group needs the pass.
type directory struct {
	hasSignIns, hasUnblockedSignIns, hasSCIMUsers bool
	// claimed has the groups of users' last sign-ins. The value is true if a member is not blocked.
	claimed map[string]bool
}

func (x *index) directoryOf(p *raftfsm.IdentityProvider) *directory {
	if d, ok := x.directories[p.Name]; ok {
		return d
	}
	d := &directory{claimed: map[string]bool{}}
	x.directories[p.Name] = d
	for u := range x.view.Users() {
		if u.IdP != p.Name {
			continue
		}
		d.hasSignIns = d.hasSignIns || u.LoginTime != 0 || len(u.Groups) > 0
		d.hasUnblockedSignIns = d.hasUnblockedSignIns || (u.LoginTime != 0 && !u.HasOwnBlock())
		if p.GroupsClaim == "" {
			continue
		}
		for _, name := range u.Groups {
			if !d.claimed[name] {
				d.claimed[name] = !u.HasOwnBlock() && !x.view.StandingOf(u).IsBlocked
			}
		}
	}
	for a := range x.view.SCIMUsers() {
		if a.IdP == p.Name {
			d.hasSCIMUsers = true
			break
		}
	}
	return d
}

// isUnused reports whether nothing is known about a provider's people, because it is new or files are being checked without a cluster.
func (x *index) isUnused(p *raftfsm.IdentityProvider) bool {
	return !x.view.ProvisionsGroups(p) && !x.directoryOf(p).hasSignIns && !x.directoryOf(p).hasSCIMUsers
}

// knowsGroup reports whether a group is among those of SCIM, or else those of users' last sign-ins.
func (x *index) knowsGroup(p *raftfsm.IdentityProvider, name string) bool {
	if x.view.ProvisionsGroups(p) {
		_, ok := x.view.GroupNamed(p.Name, name)
		return ok
	}
	_, ok := x.directoryOf(p).claimed[name]
	return ok
}

// knowsSubgroup reports whether such a group is inside another, which is given as IDP#NAME.
func (x *index) knowsSubgroup(p *raftfsm.IdentityProvider, parent string) bool {
	if !strings.HasPrefix(parent, raftfsm.UserID(p.Name, "/")) { // spares the pass over all groups
		return false
	}
	isInside := func(name string) bool { return person.IsSubgroup(raftfsm.UserID(p.Name, name), parent) }
	if !x.view.ProvisionsGroups(p) {
		return slices.ContainsFunc(slices.Collect(maps.Keys(x.directoryOf(p).claimed)), isInside)
	}
	for g := range x.view.Groups() {
		if g.IdP == p.Name && slices.ContainsFunc(x.view.GroupNames(g), isInside) {
			return true
		}
	}
	return false
}

// ProvidersWithoutGroups returns the identity providers whose groups rules name, although users have signed in and none has a group. It
// omits providers whose groups come from SCIM, where Check knows each group that is missing.
func ProvidersWithoutGroups(v raftfsm.View) (providers []*raftfsm.IdentityProvider) {
	x := newIndex(v)
	rules := sync.OnceValue(func() *GroupRules { return FindGroupRules(v) })
	for p := range v.IdentityProviders() {
		if !v.ProvisionsGroups(p) && x.directoryOf(p).lacksGroups() && rules().namesGroupAt(p.Name) {
			providers = append(providers, p)
		}
	}
	return providers
}

// lacksGroups ignores the groups of blocked users, which no sign-in renews.
func (d *directory) lacksGroups() bool {
	for _, hasUnblockedMember := range d.claimed {
		if hasUnblockedMember {
			return false
		}
	}
	return d.hasUnblockedSignIns
}
