package references

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A person can put a token of their own into their editor, which then calls as the token's agent. So a guard that selects the agents of
// people's apps protects little unless it also selects every agent with selfService.

// OwnTokenGap is a guard that applies to people's apps, and not to the tokens that they create.
type OwnTokenGap struct {
	Kind manifest.Kind
	Name string

	version  uint64   // the guard's ModifyIndex
	pointer  string   // the field that selects callers
	selected []string // the agents that a redaction or check lists
	apps     []string // the agents of the apps to which the guard applies
	escapes  []escape
	// admitsChosenClients means that the guard shuts out the agent interactive. Extending it would make the tokens useless, so it is no fault.
	admitsChosenClients bool
}

// escape is a restriction that an agent with selfService lacks. terms tells the statements of a policy apart.
type escape struct{ agent, terms string }

func (g *OwnTokenGap) add(app string, e escape) {
	if !slices.Contains(g.apps, app) {
		g.apps = append(g.apps, app)
	}
	g.escapes = append(g.escapes, e)
}

func (g *OwnTokenGap) missedAgents() (names []string) {
	for _, e := range g.escapes {
		names = append(names, e.agent)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Problem describes the gap in a phrase whose subject is the guard.
func (g *OwnTokenGap) Problem() string {
	return fmt.Sprintf("restricts people's apps (%s), but not the tokens that they create for agent %s, which work in the same apps",
		strings.Join(g.apps, ", "), strings.Join(g.missedAgents(), " or "))
}

// Remedy says how to close the gap, in a phrase that begins with a verb.
func (g *OwnTokenGap) Remedy() string {
	missed := g.missedAgents()
	switch {
	case g.admitsChosenClients:
		return "give that agent only the access that any app may have"
	case g.Kind != manifest.KindPolicy:
		agents := strings.Join(slices.Concat(g.selected, missed), ",")
		return fmt.Sprintf("run `sallyport set %s %s agents=%s`", strings.ToLower(string(g.Kind)), g.Name, agents)
	case g.pointer == "/spec/cedar":
		return `extend the policy's forbids to Agent::"` + strings.Join(missed, `" and Agent::"`) + `"`
	}
	return "add " + strings.Join(missed, " and ") + " to the agents of the rules that restrict those apps"
}

func (g *OwnTokenGap) warning(isNote bool) Warning {
	return Warning{Kind: g.Kind, Name: g.Name, Pointer: g.pointer, Message: g.Problem() + ": " + g.Remedy(), IsNote: isNote}
}

// OwnTokenGaps returns the gaps in v that an administrator should close.
func OwnTokenGaps(v raftfsm.View) []*OwnTokenGap {
	return slices.DeleteFunc(findOwnTokenGaps(v), func(g *OwnTokenGap) bool { return g.admitsChosenClients })
}

// ownTokenWarnings warns of the gaps that a change opens. An older gap must not stop a strict pipeline, so it gets only a note, when its
// guard is edited.
func ownTokenWarnings(before, after raftfsm.View) (warnings []Warning) {
	gaps := findOwnTokenGaps(after)
	if len(gaps) == 0 {
		return nil
	}
	older := findOwnTokenGaps(before)
	for _, g := range gaps {
		i := slices.IndexFunc(older, g.isOfSameGuard)
		isNew := i < 0 || slices.ContainsFunc(g.escapes, func(e escape) bool { return !slices.Contains(older[i].escapes, e) })
		if isNew || older[i].version != g.version {
			warnings = append(warnings, g.warning(!isNew || g.admitsChosenClients))
		}
	}
	return warnings
}

func (g *OwnTokenGap) isOfSameGuard(other *OwnTokenGap) bool {
	return g.Kind == other.Kind && g.Name == other.Name && g.admitsChosenClients == other.admitsChosenClients
}

func findOwnTokenGaps(v raftfsm.View) []*OwnTokenGap {
	var offering []*raftfsm.Agent
	for a := range v.Agents() {
		if a.SelfServiceMillis > 0 { // a revoked agent counts, because admitting it again is no edit that could warn
			offering = append(offering, a)
		}
	}
	if len(offering) == 0 {
		return nil
	}
	coverage := policy.NewCoverage(v, time.Now())
	apps := appAgents(v, coverage)
	return append(policyGaps(coverage, apps, offering), selectionGaps(v, apps, offering)...)
}

// appAgents returns the agents as which people's apps call. Bots have clients too, and their guards say nothing about people.
func appAgents(v raftfsm.View, coverage *policy.Coverage) []*raftfsm.Agent {
	interactive := v.AgentOrEmpty(raftfsm.AgentInteractive)
	admitsOnlyChosen := coverage.IsShutOut(interactive)
	maySignPeopleIn := func(client string) bool {
		_, isRegistered := v.Client(client)
		// A registration is stored only at its first use. Workloads are always listed as IDP#NAME.
		return v.IsSignInClient(client) || (admitsOnlyChosen && !isRegistered && !strings.Contains(client, "#"))
	}
	apps := []*raftfsm.Agent{interactive}
	for a := range v.Agents() {
		if a != interactive && slices.ContainsFunc(a.Clients, maySignPeopleIn) {
			apps = append(apps, a)
		}
	}
	return apps
}

func policyGaps(coverage *policy.Coverage, apps, offering []*raftfsm.Agent) (gaps []*OwnTokenGap) {
	for _, app := range apps {
		for _, own := range offering {
			for _, e := range coverage.Escapes(app, own) {
				if e.IsTotal && app.Name != raftfsm.AgentInteractive {
					continue // the policy bans one app, and guards no tool
				}
				g := &OwnTokenGap{
					Kind: manifest.KindPolicy, Name: e.Policy.Name, version: e.Policy.ModifyIndex, pointer: statementsPointer(e.Policy),
					admitsChosenClients: e.IsTotal,
				}
				if i := slices.IndexFunc(gaps, g.isOfSameGuard); i >= 0 {
					g = gaps[i]
				} else {
					gaps = append(gaps, g)
				}
				g.add(app.Name, escape{own.Name, e.Terms})
			}
		}
	}
	slices.SortStableFunc(gaps, func(a, b *OwnTokenGap) int { return cmp.Compare(a.Name, b.Name) })
	return gaps
}

func statementsPointer(p *raftfsm.Policy) string {
	if len(p.Rules) == 0 {
		return "/spec/cedar"
	}
	return manifest.PolicyOf(p).Spec.RulesPointer()
}

// selection is an enforced redaction or check.
type selection struct {
	kind                             manifest.Kind
	name                             string
	version                          uint64
	agents, groups, upstreams, tools []string
	effect                           string // equal for guards that treat a call alike
}

func selections(v raftfsm.View) (all []selection) {
	for r := range v.Redactions() {
		effect := fmt.Sprintf("%t %q %q %q %s", r.Arguments, r.Fields, r.Classes, r.Patterns, r.Action)
		all = append(all, selection{manifest.KindRedaction, r.Name, r.ModifyIndex, r.Agents, r.Groups, r.Upstreams, r.Tools, effect})
	}
	for c := range v.Checks() {
		if !c.Shadow {
			effect := fmt.Sprintf("%t %q %t %q", c.Results, c.URL, c.AllowOnError, c.Approver)
			all = append(all, selection{manifest.KindCheck, c.Name, c.ModifyIndex, c.Agents, c.Groups, c.Upstreams, c.Tools, effect})
		}
	}
	return all
}

// standsInFor reports whether s treats an agent's calls as other treats those of its own callers.
func (s selection) standsInFor(other selection, agent string) bool {
	selectsAgent := len(s.agents)+len(s.groups) == 0 || slices.Contains(s.agents, agent)
	return selectsAgent && s.effect == other.effect && selectsAll(s.upstreams, other.upstreams) && selectsAll(s.tools, other.tools)
}

// selectsAll compares two lists of names, of which an empty one selects everything.
func selectsAll(wide, narrow []string) bool {
	isLeftOut := func(name string) bool { return !slices.Contains(wide, name) }
	return len(wide) == 0 || (len(narrow) > 0 && !slices.ContainsFunc(narrow, isLeftOut))
}

func selectionGaps(v raftfsm.View, apps, offering []*raftfsm.Agent) (gaps []*OwnTokenGap) {
	all := selections(v)
	for _, s := range all {
		g := &OwnTokenGap{Kind: s.kind, Name: s.name, version: s.version, pointer: "/spec/agents", selected: s.agents}
		for _, app := range apps {
			for _, own := range offering {
				standsIn := func(other selection) bool { return other.standsInFor(s, own.Name) }
				if slices.Contains(s.agents, app.Name) && !slices.ContainsFunc(all, standsIn) {
					g.add(app.Name, escape{agent: own.Name})
				}
			}
		}
		if len(g.escapes) > 0 {
			gaps = append(gaps, g)
		}
	}
	return gaps
}
