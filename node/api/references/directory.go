package references

import "github.com/sallyport-gateway/sallyport/raftfsm"

// directory holds what one pass over the people of an identity provider finds. If SCIM supplies groups, indexes make the pass unnecessary.
type directory struct {
	hasSignIns, hasAccounts bool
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
		if p.GroupsClaim == "" {
			continue
		}
		for _, name := range u.Groups {
			if !d.claimed[name] {
				d.claimed[name] = !u.IsBlocked() && !x.view.StandingOf(u).IsBlocked
			}
		}
	}
	for a := range x.view.Accounts() {
		if a.IdP == p.Name {
			d.hasAccounts = true
			break
		}
	}
	return d
}

// isUnused reports whether nothing is known about a provider's people, because it is new or files are being checked without a cluster.
func (x *index) isUnused(p *raftfsm.IdentityProvider) bool {
	return !x.view.ProvisionsGroups(p) && !x.directoryOf(p).hasSignIns && !x.directoryOf(p).hasAccounts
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
