package permissions

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Review is one page of who may use which tools until when.
type Review struct {
	Callers []wire.Entitled
	Next    string
	Notes   []string
}

// A page of a review closes at either limit, which bound its time and its size.
const (
	callersPerReview = 200
	toolsPerReview   = 100_000
)

// Review returns the page that follows the position after. It omits the callers who certainly have no access.
func (in Inspector) Review(ctx context.Context, after string) (Review, error) {
	review := Review{Notes: in.notes()}
	if providers := slices.Collect(in.View.IdentityProviders()); len(providers) > 0 {
		review.Notes = append(review.Notes, "People are listed once they have signed in or are in the directory. Rules may permit others too.")
	}
	r := reviewer{in.forManyCallers(), map[audienceAt][]wire.Entitlement{}}
	callers, tools := 0, 0
	for g := range in.grantees(true, true) {
		if g.String() <= after || g.Agent == raftfsm.AgentInteractive { // the built-in agent has only its users' access
			continue
		}
		if err := ctx.Err(); err != nil {
			return review, err
		}
		if caller, isListed := r.examine(g); isListed {
			review.Callers = append(review.Callers, caller)
			for _, e := range caller.Entitlements {
				tools += 1 + len(e.Tools)
			}
		}
		callers++
		if callers == callersPerReview || tools >= toolsPerReview {
			review.Next = g.String()
			break
		}
	}
	return review, nil
}

// reviewer examines each audience of an upstream once, because most people have the same access as many others.
type reviewer struct {
	Inspector
	examined map[audienceAt][]wire.Entitlement
}

type audienceAt struct {
	upstream, audience string
	lastKnown          string // the audience with the groups of the last sign-in, if those are unverified now
}

func (r reviewer) examine(g wire.Grantee) (caller wire.Entitled, isListed bool) {
	s := r.subject(g)
	if s.isBarred {
		return caller, false
	}
	caller = wire.Entitled{Grantee: g, Entitlements: []wire.Entitlement{}, Caveats: r.caveatsOn(s)}
	lastKnown := r.withLastKnownGroups(s)
	for u := range r.upstreamsOf(s, lastKnown) {
		key := audienceAt{upstream: u.Name, audience: s.audience(u.Name)}
		if lastKnown != nil {
			key.lastKnown = lastKnown.audience(u.Name)
		}
		found, ok := r.examined[key]
		if !ok {
			found = r.entitlementsAt(u, s, lastKnown)
			r.examined[key] = found
		}
		caller.Entitlements = append(caller.Entitlements, found...)
	}
	return caller, len(caller.Entitlements) > 0 || s.survey.DependsOnUnknownGroups() || s.survey.UnknownFact() != ""
}

// withLastKnownGroups returns a user whose groups are unverified as they were at their last sign-in, and nil for any other subject.
// Without SCIM, groups lapse after a day, so a review on a Monday morning would otherwise miss most of the access.
func (in Inspector) withLastKnownGroups(s *subject) *subject {
	user, ok := in.View.User(s.User)
	if !ok || !s.survey.DependsOnUnknownGroups() {
		return nil
	}
	request := s.request
	request.Facts = identity.FactsOf(in.View, s.User, time.UnixMilli(user.GroupsTime))
	if request.GroupsUnknown != "" {
		return nil
	}
	return &subject{Grantee: s.Grantee, request: request, survey: in.survey(request)}
}

// entitlementsAt groups the items that have the same terms. lastKnown may be nil.
func (in Inspector) entitlementsAt(u *raftfsm.Upstream, s, lastKnown *subject) (list []wire.Entitlement) {
	terms := in.forecast(s, u)
	if lastKnown != nil {
		terms.addUnverified(in.forecast(lastKnown, u))
	}
	samples := in.samplesAt(u)
	known := len(samples.all)
	var distinct []term             // one for each entry of list
	entriesOf := map[string][]int{} // the positions in list, by sample
	for _, item := range slices.SortedFunc(maps.Keys(terms), compareItems) {
		for _, t := range terms[item] {
			i := slices.IndexFunc(distinct, t.isSame)
			if i < 0 {
				i = len(list)
				distinct = append(distinct, t)
				list = append(list, wire.Entitlement{
					Upstream: u.Name, Verdict: t.verdict, From: t.from, End: t.end, Known: known,
					Conditions: t.conditions,
				})
			}
			addPolicies(&list[i], t.clauses)
			if item.tool != "" {
				entriesOf[item.tool] = append(entriesOf[item.tool], i)
			} else {
				list[i].Others = append(list[i].Others, item.class)
			}
		}
	}
	for _, tool := range samples.all {
		for _, i := range entriesOf[tool.sample] {
			list[i].Tools = append(list[i].Tools, tool.name)
		}
	}
	return list
}

func addPolicies(e *wire.Entitlement, clauses []policytext.Clause) {
	for _, c := range clauses {
		if c.Effect == policytext.EffectPermit && !slices.Contains(e.Policies, c.Policy) {
			e.Policies = append(e.Policies, c.Policy)
		}
	}
}
