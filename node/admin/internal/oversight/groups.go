package oversight

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/admin/permissions"
	"github.com/sallyport-gateway/sallyport/node/admin/references"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// findGroup returns the group with an id. The prefix IDP# is optional while only one provider has the name.
func findGroup(ctx context.Context, v raftfsm.View, text string) (lookup.Group, error) {
	var found lookup.Group
	var ids []string
	_, _, isQualified := lookup.SplitUserID(v, text)
	for _, g := range lookup.VisibleGroups(ctx, v) {
		id := text
		if !isQualified {
			id = raftfsm.UserID(g.IdP, text)
		}
		if g.ID == id || slices.Contains(g.Names, id) {
			found = g
			ids = append(ids, g.ID)
		}
	}
	switch {
	case len(ids) == 0:
		return lookup.Group{}, huma.Error404NotFound(fmt.Sprintf("there is no group %q: groups are known from SCIM or after a member's "+
			"first sign-in, and `sallyport get groups` lists them", text))
	case len(ids) > 1:
		return lookup.Group{}, huma.Error409Conflict(fmt.Sprintf("%q names several groups: give one of %s", text, strings.Join(ids, ", ")))
	}
	return found, nil
}

// ruleAdder returns a function that completes a group with the rules that name it.
func (a *API) ruleAdder(v raftfsm.View) func(lookup.Group) *wire.Group {
	rules := references.FindGroupRules(v)
	overrides := a.inspector().NewOverrideFinder(false)
	return func(g lookup.Group) *wire.Group {
		g.Rules = rules.Of(g.Record)
		rules.MarkEnded(g.Rules, a.Clock())
		for i, rule := range g.Rules {
			if stored, ok := v.Policy(rule.Name); ok && rule.Kind == manifest.KindPolicy && rule.Problem == "" {
				g.Rules[i].Problem = describeOverride(overrides, stored, rule.Pointer, g.Names)
			}
		}
		return g.Group
	}
}

// describeOverride says which wider permit defeats the terms of the rule that names a group in the field at pointer, or returns "".
func describeOverride(f *permissions.OverrideFinder, p *raftfsm.Policy, pointer string, names []string) string {
	for n, rule := range p.Rules {
		if pointer != fmt.Sprint("/spec/allow/", n, "/groups") {
			continue
		}
		for _, id := range names {
			if !slices.Contains(rule.Groups, id) {
				continue
			}
			if o, ok := f.InRule(p, n, wire.Holder{Group: id}); ok {
				return o.Describe()
			}
		}
	}
	return ""
}

func membersOf(v raftfsm.View, g lookup.Group) (users []*raftfsm.User) {
	if g.Source == wire.GroupsFromClaim {
		for u := range lookup.UsersAt(v, g.IdP) {
			if slices.Contains(u.Groups, g.Name) {
				users = append(users, u)
			}
		}
		return users
	}
	for _, scimUser := range v.Members(g.Record.ID) {
		if u, ok := v.User(scimUser.User); ok {
			users = append(users, u)
		}
	}
	return users
}

// sortKeyOf orders groups by name. It has a hash, because the id of a claimed group can be too long for Page.After.
func sortKeyOf(g lookup.Group) string {
	return route.NameKey(g.Name, fmt.Sprintf("%s#%.8x", g.IdP, sha256.Sum256([]byte(g.ID))))
}

// matrixGroups returns all groups with their members. Unlike membersOf, it reads the users only once, and includes provisioned members
// who have never signed in, because they can call with their identity provider's tokens.
func matrixGroups(ctx context.Context, v raftfsm.View) (groups []permissions.MatrixGroup) {
	claimed := map[string][]string{}
	for u := range v.Users() {
		for _, name := range slices.Compact(slices.Sorted(slices.Values(u.Groups))) {
			id := raftfsm.UserID(u.IdP, name)
			claimed[id] = append(claimed[id], u.ID)
		}
	}
	for _, g := range lookup.VisibleGroups(ctx, v) {
		group := permissions.MatrixGroup{Key: sortKeyOf(g), ID: g.ID, Name: g.Name, Names: g.Names}
		if g.Source == wire.GroupsFromClaim {
			group.Members = claimed[g.ID]
		} else {
			for _, member := range v.Members(g.Record.ID) {
				if member.Active && member.User != "" {
					group.Members = append(group.Members, member.User)
				}
			}
		}
		groups = append(groups, group)
	}
	slices.SortFunc(groups, func(a, b permissions.MatrixGroup) int { return strings.Compare(a.Key, b.Key) })
	return groups
}

func (a *API) serveListGroups(ctx context.Context, in *route.SearchPage) (*wire.List[wire.Group], error) {
	v := a.Store.Read()
	search := route.SearchPage{Search: route.WithoutAccents(in.Search)}
	var found []route.SortedItem[lookup.Group]
	for _, g := range lookup.VisibleGroups(ctx, v) {
		if in.Matches(g.Names...) || search.Matches(route.WithoutAccents(g.Name)) {
			found = append(found, route.SortedItem[lookup.Group]{Key: sortKeyOf(g), Record: g})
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
