package people

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/node/api/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/references"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// group is a Group with the record that it describes.
type group struct {
	*wire.Group
	record *raftfsm.Group // for a claimed group, it has only IdP and Name
}

func provisionedGroup(v raftfsm.View, r *raftfsm.Group) group {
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
	return group{g, r}
}

// claimedGroups reads all users of a provider, because an index of their claims would cost every node memory for each membership.
func claimedGroups(v raftfsm.View, p *raftfsm.IdentityProvider) (groups []group) {
	type tally struct {
		members int
		last    *raftfsm.User // a claim can list a group twice
	}
	tallies := map[string]*tally{}
	for u := range usersAt(v, p.Name) {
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
		groups = append(groups, group{g, &raftfsm.Group{IdP: p.Name, Name: name}})
	}
	return groups
}

func usersAt(v raftfsm.View, idp string) iter.Seq[*raftfsm.User] {
	return func(yield func(*raftfsm.User) bool) {
		for u := range raftfsm.From[raftfsm.User](v, raftfsm.UserID(idp, "")) {
			if u.IdP != idp || !yield(u) {
				return
			}
		}
	}
}

// visibleGroups returns the groups that can give access, without their rules. A team sees only those to which it may give access.
func visibleGroups(ctx context.Context, v raftfsm.View) (groups []group) {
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
	var visible []group
	for _, g := range groups {
		g.Names = slices.DeleteFunc(g.Names, func(id string) bool { return !manifest.MayNameGroup(team, id) })
		if len(g.Names) > 0 {
			g.ID = g.Names[0]
			visible = append(visible, g)
		}
	}
	return visible
}

// findGroup returns the group with an id. The prefix IDP# is optional while only one provider has the name.
func findGroup(ctx context.Context, v raftfsm.View, text string) (group, error) {
	var found group
	var ids []string
	_, _, isQualified := lookup.SplitUserID(v, text)
	for _, g := range visibleGroups(ctx, v) {
		id := text
		if !isQualified {
			id = raftfsm.UserID(g.IdP, text)
		}
		if g.ID == id || slices.Contains(g.Names, id) {
			found, ids = g, append(ids, g.ID)
		}
	}
	switch {
	case len(ids) == 0:
		return group{}, huma.Error404NotFound(fmt.Sprintf("there is no group %q: groups are known from SCIM or after a member's first sign-in, "+
			"and `sallyport get groups` lists them", text))
	case len(ids) > 1:
		return group{}, huma.Error409Conflict(fmt.Sprintf("%q names several groups: give one of %s", text, strings.Join(ids, ", ")))
	}
	return found, nil
}

// ruleAdder returns a function that completes a group with the rules that name it.
func (a *API) ruleAdder(v raftfsm.View) func(group) *wire.Group {
	rules := references.FindGroupRules(v)
	return func(g group) *wire.Group {
		g.Rules = rules.Of(g.record)
		rules.MarkEnded(g.Rules, a.Clock())
		return g.Group
	}
}

func membersOf(v raftfsm.View, g group) (users []*raftfsm.User) {
	if g.Source == wire.GroupsFromClaim {
		for u := range usersAt(v, g.IdP) {
			if slices.Contains(u.Groups, g.Name) {
				users = append(users, u)
			}
		}
		return users
	}
	for _, scimUser := range v.Members(g.record.ID) {
		if u, ok := v.User(scimUser.User); ok {
			users = append(users, u)
		}
	}
	return users
}

func (a *API) serveListGroups(ctx context.Context, in *route.SearchPage) (*wire.List[wire.Group], error) {
	v, search := a.Store.Read(), route.SearchPage{Search: route.WithoutAccents(in.Search)}
	var found []route.SortedItem[group]
	for _, g := range visibleGroups(ctx, v) {
		if in.Matches(g.Names...) || search.Matches(route.WithoutAccents(g.Name)) {
			// The id of a claimed group can be too long for Page.After.
			found = append(found,
				route.SortedItem[group]{Key: route.NameKey(g.Name, fmt.Sprintf("%s#%.8x", g.IdP, sha256.Sum256([]byte(g.ID)))), Record: g})
		}
	}
	return route.SortedPageOf(in.Page, found, a.ruleAdder(v)), nil
}

type GroupInput struct {
	ID string `path:"id" maxLength:"2048" doc:"IDP#NAME, or a NAME that only one identity provider has, percent-encoded."`
}

func (a *API) serveGetGroup(ctx context.Context, in *GroupInput) (*wire.Group, error) {
	v := a.Store.Read()
	g, err := findGroup(ctx, v, in.ID)
	if err != nil {
		return nil, err
	}
	if g.Source == wire.GroupsFromSCIM {
		g.Unlinked = g.Members - len(membersOf(v, g))
	}
	return a.ruleAdder(v)(g), nil
}

type membersInput struct {
	GroupInput
	route.SearchPage
}

func (a *API) serveListGroupMembers(ctx context.Context, in *membersInput) (*wire.List[wire.User], error) {
	v := a.Store.Read()
	g, err := findGroup(ctx, v, in.ID)
	if err != nil {
		return nil, err
	}
	return usersByName(v, in.SearchPage, slices.Values(membersOf(v, g)), a.Clock()), nil
}
