package resources

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (a *API) teams() resource[manifest.Team] {
	return resource[manifest.Team]{
		kind:    manifest.KindTeam,
		writers: route.OwnerOnly,
		plan: func(_ context.Context, v raftfsm.View, d *manifest.Team) (plan[manifest.Team], error) {
			command := &raftfsm.PutTeam{Time: a.Now(), Team: d.Record(), ExactNamesWin: true}
			return planned(v, manifest.TeamOf(&command.Team), command)
		},
		delete: func(name, _ string) raftfsm.Command { return &raftfsm.DeleteTeam{Time: a.Now(), Name: name} },
	}
}

// teamChange is one team in the states before and after a change. A team that does not exist owns nothing.
type teamChange struct {
	before, after raftfsm.View
	old, next     *raftfsm.Team
}

func teamChangeOf(before, after raftfsm.View, name string) teamChange {
	old, _ := before.Team(name)
	next, _ := after.Team(name)
	return teamChange{before, after, cmp.Or(old, &raftfsm.Team{Name: name}), cmp.Or(next, &raftfsm.Team{Name: name})}
}

// reviewTeam describes the power that the change of a team moves. It fails if a team would keep power over an upstream that it loses.
func reviewTeam(before, after raftfsm.View, name string) (notes []string, err error) {
	c := teamChangeOf(before, after, name)
	if names := c.namingLostUpstreams(); len(names) > 0 {
		return nil, manifest.Problems{{
			Pointer: "/spec/owns",
			Message: "gives up a server that the team's resources still name: change or delete " + wire.ShortList(names),
		}}
	}
	if notes, err = c.reviewCedingTeams(); err != nil {
		return nil, err
	}
	gained, lost, readOnly := c.movedResources()
	naming, broad := c.outsideGrants()
	for _, list := range []struct {
		text  string
		names []string
	}{
		{"the team takes over", gained},
		{"the team gives up", lost},
		{"these resources do not fit, so they are read-only to the team", readOnly},
		{"these resources of others name agents, roles or servers that the team now controls", naming},
		{"these policies permit agents or servers without naming them, so they may cover the team's", broad},
		{"the team can reach these servers of others under a name of its own, without their policies", c.exposedUpstreams()},
	} {
		if len(list.names) > 0 {
			notes = append(notes, list.text+": "+wire.ShortList(list.names))
		}
	}
	return notes, nil
}

// reviewCedingTeams is reviewTeam for the other teams, whose prefixes lose or regain an exact name of this team.
func (c teamChange) reviewCedingTeams() (notes []string, err error) {
	isOwn := func(name raftfsm.NamePattern) bool {
		return slices.Contains(c.old.Owns, name) != slices.Contains(c.next.Owns, name)
	}
	for t := range c.after.Teams() {
		other := teamChangeOf(c.before, c.after, t.Name)
		if t.Name == c.next.Name || !slices.ContainsFunc(slices.Concat(other.old.Ceded, other.next.Ceded), isOwn) {
			continue
		}
		if names := other.namingLostUpstreams(); len(names) > 0 {
			return nil, manifest.Problems{{
				Pointer: "/spec/owns",
				Message: fmt.Sprintf("takes a server that resources of team %s still name: change or delete %s", t.Name, wire.ShortList(names)),
			}}
		}
		gained, lost, _ := other.movedResources()
		if len(lost) > 0 {
			notes = append(notes, "team "+t.Name+" gives up: "+wire.ShortList(lost))
		}
		if len(gained) > 0 {
			notes = append(notes, "team "+t.Name+" takes over, and prunes unless its files declare them: "+wire.ShortList(gained))
		}
	}
	return notes, nil
}

func (c teamChange) gains(k manifest.Kind, name string) bool {
	return manifest.Owns(c.next, k, name) && !manifest.Owns(c.old, k, name)
}

// namingLostUpstreams lists the policies and redactions that stay with the team, and name an upstream that does not.
func (c teamChange) namingLostUpstreams() (names []string) {
	isLost := func(item string) bool {
		upstream, _, _ := strings.Cut(item, "/")
		return manifest.Owns(c.old, manifest.KindUpstream, upstream) && !manifest.Owns(c.next, manifest.KindUpstream, upstream)
	}
	add := func(k manifest.Kind, name string, items []string) {
		if manifest.Owns(c.next, k, name) && slices.ContainsFunc(items, isLost) {
			names = append(names, wire.ResourceName{Kind: k, Name: name}.String())
		}
	}
	for p := range c.after.Policies() {
		var items []string
		for _, r := range p.Rules {
			items = slices.Concat(items, r.Tools, r.Prompts, r.Resources)
		}
		add(manifest.KindPolicy, p.Name, items)
	}
	for r := range c.after.Redactions() {
		add(manifest.KindRedaction, r.Name, r.Upstreams)
	}
	return names
}

// movedResources lists the existing resources that change hands, and those that become read-only.
func (c teamChange) movedResources() (gained, lost, readOnly []string) {
	for _, k := range manifest.TeamKinds() {
		for r := range k.Info().All(c.after) {
			name := wire.ResourceName{Kind: k, Name: r.Head().Metadata.Name}
			was, is := manifest.Owns(c.old, k, name.Name), manifest.Owns(c.next, k, name.Name)
			_, existed := k.Info().Find(c.before, name.Name)
			if existed != 0 && is && !was {
				gained = append(gained, name.String())
			} else if existed != 0 && was && !is {
				lost = append(lost, name.String())
			}
			if !is || (was && readOnlyReason(c.before, c.old, name) != "") {
				continue
			}
			if why := readOnlyReason(c.after, c.next, name); why != "" {
				readOnly = append(readOnly, fmt.Sprintf("%s (%s)", name, why))
			}
		}
	}
	return gained, lost, readOnly
}

// outsideGrants lists the policies and roles of others that name something which the team gains, and the policies whose permits may cover
// any new agent or upstream.
func (c teamChange) outsideGrants() (naming, broad []string) {
	if !slices.ContainsFunc(c.next.Owns, func(p raftfsm.NamePattern) bool { return !slices.Contains(c.old.Owns, p) }) {
		return nil, nil
	}
	for p := range c.after.Policies() {
		if manifest.Owns(c.next, manifest.KindPolicy, p.Name) {
			continue
		}
		found, _ := policy.References(p.Name, p.Cedar) // the text was parsed before it was stored
		if slices.ContainsFunc(found, c.gainsReference) {
			naming = append(naming, "policy/"+p.Name)
		}
		if policy.HasBroadPermit(p) {
			broad = append(broad, "policy/"+p.Name)
		}
	}
	gainsAgent := func(name string) bool { return c.gains(manifest.KindAgent, name) }
	for r := range c.after.Roles() {
		if !manifest.Owns(c.next, manifest.KindRole, r.Name) && slices.ContainsFunc(r.Agents, gainsAgent) {
			naming = append(naming, "role/"+r.Name)
		}
	}
	return naming, broad
}

func (c teamChange) gainsReference(r policy.Reference) bool {
	switch r.Type {
	case "Agent":
		return c.gains(manifest.KindAgent, r.ID)
	case "Role", policy.TypeApprover:
		return c.gains(manifest.KindRole, r.ID)
	case "Upstream", "Tool", "Prompt", "Resource":
		upstream, _, _ := strings.Cut(r.ID, "/")
		return c.gains(manifest.KindUpstream, upstream)
	}
	return false
}

// exposedUpstreams lists the upstreams of others whose URL the team may use only after the change, or which it gives up despite that.
func (c teamChange) exposedUpstreams() (names []string) {
	isExposed := func(t *raftfsm.Team, u *raftfsm.Upstream) bool {
		return !manifest.Owns(t, manifest.KindUpstream, u.Name) && manifest.CoversURL(t.URLs, u.URL)
	}
	for u := range c.after.Upstreams() {
		if isExposed(c.next, u) && !isExposed(c.old, u) {
			names = append(names, "upstream/"+u.Name)
		}
	}
	return names
}
