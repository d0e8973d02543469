package permissions

import (
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// OverrideFinder finds the overrides of any number of rules. It is not safe for concurrent use.
type OverrideFinder struct {
	in        Inspector
	withUsers bool
	onlyAt    string // the one upstream to examine, or "" for all
	standIns  map[wire.Holder]*subject
	known     []*subject // the agents and users, whose surveys are made when they are needed
}

// NewOverrideFinder returns a finder that reads the groups of users only if withUsers is set.
func (in Inspector) NewOverrideFinder(withUsers bool) *OverrideFinder {
	return &OverrideFinder{in: in, withUsers: withUsers, standIns: map[wire.Holder]*subject{}}
}

// InPolicy returns at most one override for each caller of each rule of a stored policy.
func (f *OverrideFinder) InPolicy(ctx context.Context, p *raftfsm.Policy) (found []wire.Override) {
	for n, rule := range p.Rules {
		for _, holder := range holdersOf(rule) {
			if ctx.Err() != nil {
				return found
			}
			if o, ok := f.InRule(p, n, holder); ok {
				found = append(found, o)
			}
		}
	}
	return found
}

// InRule examines one caller of the rule at position n of a stored policy.
func (f *OverrideFinder) InRule(p *raftfsm.Policy, n int, holder wire.Holder) (o wire.Override, ok bool) {
	rule := p.Rules[n]
	end, _ := rule.End()
	hasTerms := len(rule.Arguments)+len(rule.Claims) > 0 || !end.IsZero()
	if p.Shadow || rule.Deny || !hasTerms || hasEnded(end, f.in.Now) {
		return o, false
	}
	o, ok = f.find(rule, holder)
	o.Policy = p.Name
	o.Rule = n
	return o, ok
}

// HasLimits reports whether a stored policy has an allow rule with limits on arguments or claims.
func HasLimits(p *raftfsm.Policy) bool {
	return slices.ContainsFunc(p.Rules, func(r raftfsm.PolicyRule) bool { return len(r.Arguments)+len(r.Claims) > 0 })
}

func holdersOf(r raftfsm.PolicyRule) (all []wire.Holder) {
	for _, name := range r.Agents {
		all = append(all, wire.Holder{Grantee: wire.Grantee{Agent: name}})
	}
	for _, id := range r.Users {
		all = append(all, wire.Holder{Grantee: wire.Grantee{User: id}})
	}
	for _, id := range r.Groups {
		all = append(all, wire.Holder{Group: id})
	}
	for _, name := range r.Roles {
		all = append(all, wire.Holder{Role: name})
	}
	for _, name := range r.EveryoneAt {
		all = append(all, wire.Holder{EveryoneAt: name})
	}
	return all
}

// toolsAt names some tools of one upstream.
type toolsAt struct {
	upstream string
	names    []string
}

// toolsOf returns the listed tools that a rule covers. Its own names and patterns follow, and stand for the tools that are not listed yet.
func (f *OverrideFinder) toolsOf(rule raftfsm.PolicyRule) (all []toolsAt) {
	for _, id := range rule.Tools {
		upstreams, pattern, _ := strings.Cut(id, "/")
		for _, u := range f.in.upstreamsNamed(upstreams) {
			if f.onlyAt != "" && u != f.onlyAt {
				continue
			}
			at := toolsAt{upstream: u}
			for t := range f.in.View.Tools(u) {
				if t.Name != pattern && toolname.Match(pattern, t.Name) {
					at.names = append(at.names, t.Name)
				}
			}
			at.names = append(at.names, pattern)
			all = append(all, at)
		}
	}
	return all
}

func (in Inspector) upstreamsNamed(pattern string) (names []string) {
	if !toolname.IsPattern(pattern) {
		return []string{pattern}
	}
	for u := range in.View.Upstreams() {
		if toolname.Match(pattern, u.Name) {
			names = append(names, u.Name)
		}
	}
	return names
}

// find prefers a wider permit that holds for all members of the holder.
func (f *OverrideFinder) find(rule raftfsm.PolicyRule, holder wire.Holder) (o wire.Override, ok bool) {
	tools := f.toolsOf(rule)
	o = wire.Override{Field: wire.OverridesUntil, Holder: holder.String()}
	if len(rule.Arguments) > 0 {
		o.Field = wire.OverridesArguments
	} else if len(rule.Claims) > 0 {
		o.Field = wire.OverridesClaims
	}
	terms := policy.NewTerms(rule)
	overrides := func(s *subject, at toolsAt) bool {
		return slices.ContainsFunc(at.names, func(name string) bool {
			o.Tool = raftfsm.ToolID(at.upstream, name)
			o.Wider, ok = s.survey.WiderPermit(at.upstream, name, terms)
			return ok
		})
	}
	for _, at := range tools {
		if overrides(f.standIn(holder), at) {
			return o, true
		}
	}
	o.IsPartial = true
	for _, at := range tools {
		for member := range f.membersOf(holder, at.upstream) {
			if overrides(member, at) {
				return o, true
			}
		}
	}
	return o, false
}

func (f *OverrideFinder) standIn(h wire.Holder) *subject {
	if f.standIns[h] == nil {
		f.standIns[h] = f.in.standInWith(partyOf(h), "", f.withUsers)
	}
	return f.standIns[h]
}

func partyOf(h wire.Holder) Party {
	if h.Group == "" {
		return Party{Holder: h}
	}
	return Party{Holder: h, GroupNames: []string{h.Group}}
}

// membersOf yields the groups of a role, and one known member of the holder for each audience at an upstream.
func (f *OverrideFinder) membersOf(h wire.Holder, upstream string) iter.Seq[*subject] {
	return func(yield func(*subject) bool) {
		if h.IsSingle() {
			return
		}
		if role, ok := f.in.View.Role(h.Role); ok {
			for _, member := range holdersOf(raftfsm.PolicyRule{Groups: role.Groups, Users: role.Users}) {
				if !yield(f.standIn(member)) {
					return
				}
			}
		}
		party := partyOf(h)
		isSeen := map[string]bool{}
		for _, s := range f.knownCallers() {
			if !f.in.includes(party, s) {
				continue
			}
			request := s.request
			request.Upstream = upstream
			audience, isShared := f.in.Policies.Audience(request)
			if isShared && isSeen[audience] {
				continue
			}
			isSeen[audience] = isShared
			if s.survey == nil {
				s.survey = f.in.Policies.Survey(s.request)
			}
			if !yield(s) {
				return
			}
		}
	}
}

func (f *OverrideFinder) knownCallers() []*subject {
	if f.known != nil {
		return f.known
	}
	f.known = []*subject{}
	listsUsers := f.withUsers && f.onlyAt == "" // the cost of an upstream's rules must not grow with the number of users
	for g := range f.in.grantees(true, listsUsers) {
		if s := f.in.unsurveyedSubject(g); !s.isBarred && s.request.GroupsUnknown == "" {
			f.known = append(f.known, s)
		}
	}
	return f.known
}
