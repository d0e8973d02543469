package lookup

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/admin/permissions"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// FindParty looks up the holder that an administrator has typed.
func FindParty(ctx context.Context, v raftfsm.View, h wire.Holder) (_ permissions.Party, err error) {
	switch kind, name := h.Principal(); kind {
	case "user":
		h.User, err = findRuleUser(ctx, v, name)
	case "group":
		h.Group, err = findRuleGroup(ctx, v, name)
	case "agent":
		if name == raftfsm.AgentInteractive {
			err = huma.Error422UnprocessableEntity("the agent interactive may use whatever its user may: name people or groups instead")
		} else if _, ok := v.Agent(name); !ok {
			err = route.ErrNoResource(manifest.KindAgent, name)
		}
	case "provider":
		if _, ok := v.IdentityProvider(name); !ok {
			err = route.ErrNoResource(manifest.KindIdentityProvider, name)
		}
	}
	if err != nil {
		return permissions.Party{}, err
	}
	return PartyOf(ctx, v, h)
}

// PartyOf describes a holder exactly as a rule names it. The holder need not exist.
func PartyOf(ctx context.Context, v raftfsm.View, h wire.Holder) (permissions.Party, error) {
	kind, name := h.Principal()
	p := permissions.Party{Holder: h, Slug: name, Description: "the " + kind + " " + name}
	switch kind {
	case "":
		return p, huma.Error400BadRequest("give exactly one of agent, user, group, role and everyoneAt")
	case "provider":
		p.Slug = "everyone"
		p.Description = "everyone at " + name
	case "user":
		p.Slug = kind
		if known := UserName(ctx, v, name); known != "" {
			p.Description = fmt.Sprintf("%s (%s)", known, name) // people choose their own names
		} else {
			p.Doubt = "No name can be shown for the id " + name + ", so check that it is the right one."
		}
	case "group":
		describeGroup(&p, VisibleGroups(ctx, v))
	}
	return p, nil
}

// findRuleUser never returns an address, which can be unverified or pass to somebody else.
func findRuleUser(ctx context.Context, v raftfsm.View, text string) (string, error) {
	if p, ok := findPerson(ctx, v, text); ok && p.isVerified() {
		return p.callingID, nil
	}
	_, isKnown := v.User(text)
	idp, subject, isID := SplitUserID(v, text)
	if isID && subject == "*" {
		return "", huma.Error422UnprocessableEntity("* is no wildcard in a user: choose everyone at " + idp + " instead")
	}
	if isKnown || route.Caller(ctx).Role == wire.RoleTeam || len(MatchUsers(v, text)) > 0 || isID {
		return FindGrantee(ctx, v, text)
	}
	page := "/servers"
	if settings, ok := v.Settings(); ok {
		page = settings.PublicURL + page
	}
	return "", huma.Error404NotFound(fmt.Sprintf("no known person has the id, address or login %q: "+
		"give their id as IDP#SUB, name one of their groups, or ask them to sign in once at %s", text, page))
}

// findRuleGroup accepts IDP#NAME, or a name that can mean only one provider's group. The group need not be known: without SCIM, the
// gateway learns of it only when a member signs in.
func findRuleGroup(ctx context.Context, v raftfsm.View, text string) (string, error) {
	only, name, isQualified := SplitUserID(v, strings.TrimLeftFunc(text, unicode.IsSpace))
	if !isQualified {
		name = text
	}
	groups := VisibleGroups(ctx, v)
	var ids []string
	var known []Group
	for p := range v.IdentityProviders() {
		if isQualified && p.Name != only {
			continue
		}
		// Spaces around a name are usually pasted by accident, but some directories' names have them.
		plain := raftfsm.UserID(p.Name, strings.TrimSpace(name))
		found := groupsNamed(groups, raftfsm.UserID(p.Name, name))
		if len(found) == 0 {
			found = groupsNamed(groups, plain)
		}
		ids = append(ids, plain)
		known = append(known, found...)
	}
	switch {
	case len(ids) == 0:
		return "", huma.Error422UnprocessableEntity("groups come from an identity provider: set up sign-in first")
	case len(known) == 1 && len(known[0].Names) == 0:
		return "", huma.Error422UnprocessableEntity(strings.Join(known[0].Notes(), " "))
	case len(known) == 1:
		return known[0].ID, nil
	case len(known) == 0 && len(ids) == 1:
		return ids[0], nil
	case len(known) > 1:
		ids = nil
		for _, g := range known {
			ids = append(ids, g.ID)
		}
	}
	return "", huma.Error422UnprocessableEntity("say which group you mean: write " + strings.Join(ids, " or "))
}

func groupsNamed(groups []Group, id string) []Group {
	return slices.DeleteFunc(slices.Clone(groups), func(g Group) bool { return g.ID != id && !slices.Contains(g.Names, id) })
}

// describeGroup points out a known group whose name differs only in case or surrounding spaces. It does not choose that group, because
// the provider may have both.
func describeGroup(p *permissions.Party, groups []Group) {
	if known := groupsNamed(groups, p.Group); len(known) > 0 {
		g := known[0]
		p.Slug = g.Name
		p.GroupNames = g.Names
		p.Description = fmt.Sprintf("the group %s (%s)", g.Name, wire.Count(g.Members, "member"))
		return
	}
	idp, name, _ := strings.Cut(p.Group, "#")
	p.Slug = name
	p.GroupNames = []string{p.Group}
	p.Description = "the group " + name
	isInside := func(id string) bool { return person.IsSubgroup(id, p.Group) }
	if slices.ContainsFunc(groups, func(g Group) bool { return slices.ContainsFunc(g.Names, isInside) }) {
		p.Description += " (whose known members are all in subgroups)"
		return
	}
	p.Doubt = "No member of the group " + name + " is known yet, so check its spelling."
	for _, g := range groups {
		if g.IdP == idp && strings.EqualFold(strings.TrimSpace(g.Name), name) {
			p.Doubt += fmt.Sprintf(" Names must match exactly: did you mean %q (%s)?", g.Name, wire.Count(g.Members, "member"))
			return
		}
	}
}
