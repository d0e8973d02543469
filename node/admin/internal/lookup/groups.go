package lookup

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Group is a wire.Group with the record that it describes.
type Group struct {
	*wire.Group
	Record *raftfsm.Group // for a claimed group, it has only IdP and Name
}

func provisionedGroup(v raftfsm.View, r *raftfsm.Group) Group {
	g := &wire.Group{
		ID: raftfsm.UserID(r.IdP, r.ID), IdP: r.IdP, Name: r.Name, Names: []string{}, AdminID: cmp.Or(r.ExternalID, r.ID),
		Source: wire.GroupsFromSCIM, Members: v.CountMembers(r.ID),
	}
	// The externalId comes first, because it outlasts a renaming and no user can choose it.
	for _, name := range slices.Backward(v.GroupNames(r)) {
		g.Names = append(g.Names, raftfsm.UserID(r.IdP, name))
	}
	if len(g.Names) > 0 {
		g.ID = g.Names[0]
	}
	return Group{g, r}
}

// claimedGroups reads all users of a provider, because an index of their claims would cost every node memory for each membership.
func claimedGroups(v raftfsm.View, p *raftfsm.IdentityProvider) (groups []Group) {
	type tally struct {
		members int
		last    *raftfsm.User // a claim can list a group twice
	}
	tallies := map[string]*tally{}
	for u := range UsersAt(v, p.Name) {
		for _, name := range u.Groups {
			switch t := tallies[name]; {
			case t == nil:
				tallies[name] = &tally{1, u}
			case t.last != u:
				*t = tally{t.members + 1, u}
			}
		}
	}
	for name, t := range tallies {
		id := raftfsm.UserID(p.Name, name)
		g := &wire.Group{ID: id, IdP: p.Name, Name: name, Names: []string{id}, Source: wire.GroupsFromClaim, Members: t.members}
		if !p.Provisions() {
			g.AdminID = name
		}
		groups = append(groups, Group{g, &raftfsm.Group{IdP: p.Name, Name: name}})
	}
	return groups
}

// UsersAt lists the users of an identity provider.
func UsersAt(v raftfsm.View, idp string) iter.Seq[*raftfsm.User] {
	return func(yield func(*raftfsm.User) bool) {
		for u := range raftfsm.From[raftfsm.User](v, raftfsm.UserID(idp, "")) {
			if u.IdP != idp || !yield(u) {
				return
			}
		}
	}
}

// VisibleGroups returns the groups that can give access, without their rules. A team sees only those to which it may give access.
func VisibleGroups(ctx context.Context, v raftfsm.View) (groups []Group) {
	for p := range v.IdentityProviders() {
		switch {
		case v.ProvisionsGroups(p):
			for r := range v.GroupsAt(p.Name) {
				groups = append(groups, provisionedGroup(v, r))
			}
		case p.GroupsClaim != "":
			groups = append(groups, claimedGroups(v, p)...)
		}
	}
	team := route.Caller(ctx).TeamIn(v)
	if team == nil {
		return groups
	}
	var visible []Group
	for _, g := range groups {
		g.Names = slices.DeleteFunc(g.Names, func(id string) bool { return !manifest.MayNameGroup(team, id) })
		if len(g.Names) > 0 {
			g.ID = g.Names[0]
			visible = append(visible, g)
		}
	}
	return visible
}
