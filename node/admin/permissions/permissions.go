// Package permissions answers who may use what, from the policies that decide calls, and plans how to give and remove access. The
// admin API serves its answers to the console and the command line.
package permissions

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const callTool = "tools/call"

// permitsIn lists the permits of all items, one for each statement.
func permitsIn(a *wire.UpstreamAccess) (permits []policytext.Clause) {
	for _, item := range slices.Concat(a.Tools, a.Others) {
		for _, c := range item.Clauses {
			if c.Effect == policytext.EffectPermit && !slices.ContainsFunc(permits, c.IsSameStatement) {
				permits = append(permits, c)
			}
		}
	}
	return permits
}

// Inspector answers from one version of the configuration.
type Inspector struct {
	View     raftfsm.View
	Policies policy.Version // those of View
	Now      time.Time
	Team     *raftfsm.Team // set if plans are made for a team

	// These are nil except in forManyCallers.
	evaluations policy.Evaluations
	toolClasses *policy.ToolClasses
	samples     map[string]*toolSamples // by upstream
}

// forManyCallers returns an Inspector for one report, in which callers share the work on the statements that they have in common.
func (in Inspector) forManyCallers() Inspector {
	in.evaluations = policy.Evaluations{}
	in.toolClasses = in.Policies.ToolClasses()
	in.samples = map[string]*toolSamples{}
	return in
}

// Page selects a part of a list. A Limit of 0 means all.
type Page struct {
	After string
	Limit int
}

// subject is a grantee with the attributes that policies see.
type subject struct {
	wire.Grantee
	request  policy.Request
	survey   *policy.Survey
	isBarred bool
}

func (in Inspector) subject(g wire.Grantee) *subject {
	s := in.unsurveyedSubject(g)
	s.survey = in.survey(s.request)
	return s
}

func (in Inspector) unsurveyedSubject(g wire.Grantee) *subject {
	agent := in.View.AgentOrEmpty(cmp.Or(g.Agent, raftfsm.AgentInteractive))
	s := &subject{Grantee: g, request: policy.NewRequest(agent, in.Now)}
	s.request.User = g.User
	if user, ok := in.View.User(g.User); ok {
		s.isBarred = in.View.StandingOf(user).IsBlocked
	}
	s.request.Facts = identity.FactsOf(in.View, g.User, in.Now)
	return s
}

// grantees lists the agents and then the users, each in the order of their names.
func (in Inspector) grantees(agents, users bool) iter.Seq[wire.Grantee] {
	return func(yield func(wire.Grantee) bool) {
		for a := range in.View.Agents() {
			if !agents {
				break
			}
			if !yield(wire.Grantee{Agent: a.Name}) {
				return
			}
		}
		for u := range in.View.Users() {
			if !users || !yield(wire.Grantee{User: u.ID}) {
				return
			}
		}
	}
}

// Of returns what a grantee may use, by upstream. only, if set, is the one upstream to examine.
func (in Inspector) Of(g wire.Grantee, only string, p Page) wire.AccessReport {
	s := in.subject(g)
	report := wire.AccessReport{Items: []*wire.UpstreamAccess{}, Notes: slices.Concat(in.notes(), in.notesOn(s))}
	for u := range in.upstreamsOf(s) {
		if u.Name <= p.After || (only != "" && u.Name != only) {
			continue
		}
		if a := in.access(s, u, withGuards); len(a.Tools)+len(a.Others) > 0 {
			if p.Limit > 0 && len(report.Items) == p.Limit {
				report.Next = report.Items[p.Limit-1].Upstream
				break
			}
			report.Items = append(report.Items, a)
		}
	}
	return report
}

// At returns who may use an upstream. Users are examined only if withUsers is set.
func (in Inspector) At(ctx context.Context, u *raftfsm.Upstream, withUsers bool, p Page) (wire.AccessReport, error) {
	report, err := in.listGrantees(ctx, u, withUsers, p, func(s *subject) *wire.UpstreamAccess { return in.access(s, u, withGuards) })
	report.Permits = in.Policies.PermitsOn(u.Name, in.Now)
	return report, err
}

// listGrantees returns a page of the grantees for whom examine finds anything usable.
func (in Inspector) listGrantees(
	ctx context.Context, u *raftfsm.Upstream, withUsers bool, p Page, examine func(*subject) *wire.UpstreamAccess,
) (wire.AccessReport, error) {
	report := wire.AccessReport{Items: []*wire.UpstreamAccess{}, Notes: slices.Concat(in.notes(), in.notesAt(u), in.suspensions())}
	undecided := 0
	in = in.forManyCallers()
	for g := range in.grantees(true, withUsers) {
		if err := ctx.Err(); err != nil {
			return report, err
		}
		if g.String() <= p.After {
			continue
		}
		s := in.subject(g)
		if s.survey.DependsOnUnknownGroups() {
			undecided++
		}
		a := examine(s)
		if !a.IsUsable() {
			continue
		}
		if p.Limit > 0 && len(report.Items) == p.Limit {
			report.Next = report.Items[p.Limit-1].String()
			break
		}
		for i := range a.Tools {
			a.Tools[i].Description = "" // it would be repeated for every grantee
		}
		a.UserName = identity.UserName(in.View, g.User)
		a.Notes, report.Items = nil, append(report.Items, a)
	}
	if undecided > 0 {
		report.Notes = append(report.Notes, fmt.Sprintf("Users whose groups are unverified, and could permit more: %d.", undecided))
	}
	return report, nil
}

// mayUse is UpstreamAccess.IsUsable. It stops at the first usable tool, because a server may have hundreds.
func (in Inspector) mayUse(s *subject, u *raftfsm.Upstream) bool {
	if s.isBarred || !s.survey.MayConcern(u.Name) {
		return false
	}
	for t := range in.View.Tools(u.Name) {
		if item := in.toolAccess(s, u, t, s.survey.Outlook(callTool, u.Name, t.Name)); item.Verdict != policytext.Denied {
			return true
		}
	}
	return in.access(s, u, onlyVerdicts).IsUsable()
}

// upstreamsOf yields, in order, the upstreams at which any of the subjects may have a permit. It skips nil subjects.
func (in Inspector) upstreamsOf(subjects ...*subject) iter.Seq[*raftfsm.Upstream] {
	var names []string
	for _, s := range subjects {
		if s != nil {
			names = append(names, s.survey.Upstreams()...)
		}
	}
	return func(yield func(*raftfsm.Upstream) bool) {
		for _, name := range sortedSet(names) {
			if u, ok := in.View.Upstream(name); ok && !yield(u) {
				return
			}
		}
	}
}

// detail is how much an UpstreamAccess must have. Each level includes those before it.
type detail int

const (
	onlyVerdicts detail = iota // with names and counts
	withClauses
	withGuards // and notes
)

// access works out what s may use at u.
func (in Inspector) access(s *subject, u *raftfsm.Upstream, wanted detail) *wire.UpstreamAccess {
	return in.accessTo(in.View.Tools(u.Name), s, u, wanted)
}

// sampledAccess is access with only the samples in Tools. The counts are those of all tools.
func (in Inspector) sampledAccess(s *subject, u *raftfsm.Upstream, wanted detail) *wire.UpstreamAccess {
	samples := in.samplesAt(u)
	a := in.accessTo(slices.Values(samples.tools), s, u, wanted)
	if a.Known > 0 {
		a.Known = len(samples.all)
	}
	a.Permitted = 0
	for _, item := range a.Tools {
		if item.Verdict != policytext.Denied {
			a.Permitted += samples.sizes[item.Name]
		}
	}
	return a
}

// accessTo is access as if the upstream had only the given tools.
func (in Inspector) accessTo(tools iter.Seq[*raftfsm.Tool], s *subject, u *raftfsm.Upstream, wanted detail) *wire.UpstreamAccess {
	a := &wire.UpstreamAccess{Grantee: s.Grantee, Upstream: u.Name}
	if s.isBarred || !s.survey.MayConcern(u.Name) {
		return a
	}
	all := s.survey.Outlook(callTool, u.Name, "")
	unmatched := slices.DeleteFunc(slices.Clone(all.Clauses), func(c policytext.Clause) bool { return c.Effect != policytext.EffectPermit })
	outlookOf := in.toolOutlooks(s.survey, u.Name)
	for t := range tools {
		o := all
		a.Known++
		if wanted >= withClauses || all.Verdict != policytext.Allowed {
			o = outlookOf(t.Name)
		}
		if len(o.Clauses) == 0 {
			continue
		}
		unmatched = slices.DeleteFunc(unmatched, func(c policytext.Clause) bool { return slices.ContainsFunc(o.Clauses, c.IsSameStatement) })
		item := in.toolAccess(s, u, t, o)
		if item.Verdict != policytext.Denied {
			a.Permitted++
			if wanted == withGuards {
				item.Guards = in.guards(s, u.Name, t.Name, false)
			}
		}
		a.Tools = append(a.Tools, item)
	}
	if len(unmatched) > 0 && all.Verdict != policytext.Denied {
		item := wire.ItemAccess{
			Name: "unlisted tools", Verdict: wire.VerdictUnknown, Clauses: unmatched,
			Note: "No listed tool matches these permits.",
		}
		if a.Known == 0 {
			item.Clauses, item.Note = all.Clauses, "The server's tools have never been listed."
		}
		a.Others = append(a.Others, item)
	}
	a.Others = append(a.Others, promptsAndResources(s, u.Name)...)
	if wanted == withGuards {
		for i, item := range a.Others {
			a.Others[i].Guards = in.guards(s, u.Name, "", item.Verdict == wire.VerdictUnknown)
		}
		a.Notes = in.notesAt(u)
	}
	return a
}

// toolOutlooks returns a function that gives a caller's outlook for a tool. In a report on many callers, the tools of a class share one
// outlook, so its clauses must not be modified.
func (in Inspector) toolOutlooks(survey *policy.Survey, upstream string) func(tool string) policy.Outlook {
	if in.toolClasses == nil {
		return func(tool string) policy.Outlook { return survey.Outlook(callTool, upstream, tool) }
	}
	byClass := map[int]policy.Outlook{}
	return func(tool string) policy.Outlook {
		class := in.toolClasses.Of(upstream, tool)
		outlook, ok := byClass[class]
		if !ok {
			outlook = survey.Outlook(callTool, upstream, tool)
			byClass[class] = outlook
		}
		return outlook
	}
}

func promptsAndResources(s *subject, upstream string) (items []wire.ItemAccess) {
	prompts, resources := s.survey.Outlook("prompts/get", upstream, ""), s.survey.Outlook("resources/read", upstream, "")
	items = []wire.ItemAccess{
		{Name: "prompts", Verdict: prompts.Verdict, Clauses: prompts.Clauses},
		{Name: "resources", Verdict: resources.Verdict, Clauses: resources.Clauses},
	}
	if reflect.DeepEqual(prompts, resources) {
		items, items[0].Name = items[:1], "prompts and resources"
	}
	return slices.DeleteFunc(items, func(item wire.ItemAccess) bool { return item.Verdict == policytext.Denied })
}

// guards lists the redactions and checks of a tool, of any tool, or of prompts and resources.
func (in Inspector) guards(s *subject, upstream, tool string, anyTool bool) (found []wire.ItemGuard) {
	call := redaction.Call{
		Agent: s.request.Agent, User: s.User, Facts: s.request.Facts, Upstream: upstream, Tool: tool, AnyTool: anyTool,
	}
	// A guard that names agents may cover only some of the ways in which a person calls.
	applies := func(agents, groups, upstreams, tools []string) (gap string, ok bool) {
		if coversItem := call.IsSelectedBy(nil, nil, upstreams, tools); !coversItem || len(agents) == 0 {
			return "", call.IsSelectedBy(nil, groups, upstreams, tools)
		}
		covered, missed := partition(s.agentsFor(upstream, tool, anyTool), func(agent string) bool {
			call.Agent = agent
			return call.IsSelectedBy(agents, groups, upstreams, tools)
		})
		if len(missed) > 0 {
			gap = ", except through " + describeAgents(missed)
		}
		return gap, len(covered) > 0
	}
	for r := range in.View.Redactions() {
		if gap, ok := applies(r.Agents, r.Groups, r.Upstreams, r.Tools); ok {
			found = append(found, wire.ItemGuard{Kind: manifest.KindRedaction, Name: r.Name, Effect: describeRedaction(r) + gap})
		}
	}
	for c := range in.View.Checks() {
		if gap, ok := applies(c.Agents, c.Groups, c.Upstreams, c.Tools); ok {
			found = append(found, wire.ItemGuard{Kind: manifest.KindCheck, Name: c.Name, Effect: describeCheck(c) + gap})
		}
	}
	return found
}
