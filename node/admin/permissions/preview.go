package permissions

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func addCaveat(p *wire.AccessPreview, sentence string) {
	if sentence != "" && !slices.Contains(p.Caveats, sentence) {
		p.Caveats = append(p.Caveats, sentence)
	}
}

func addRemark(p *wire.AccessPreview, sentence string) {
	if !slices.Contains(p.Remarks, sentence) {
		p.Remarks = append(p.Remarks, sentence)
	}
}

// finding is something that a preview must say about some callers. Its sentence has %s in their place.
type finding struct {
	sentence string
	crowd    wire.Crowd
}

// comparison evaluates the policies before and after a plan.
type comparison struct {
	Plan
	before, after Inspector
	upstream      *raftfsm.Upstream
	items         []item
	findings      []*finding
	outcomes      map[string]*wire.AccessOutcome // by their access before and after
	results       map[situation]result

	waitingBefore, waitingAfter waitingItems
}

// situation is shared by the callers whom a comparison cannot tell apart, so that thousands of people cost a few evaluations.
type situation struct {
	before, after string // the audiences
	isMember      bool
}

type result struct {
	outcome   *wire.AccessOutcome // nil if the callers are not concerned
	sentences []string
}

// Preview compares everybody's access before and after a plan, until ctx ends. nameOf returns the name of a user.
func (in Inspector) Preview(ctx context.Context, p Plan, nameOf func(id string) string) (*wire.AccessPreview, error) {
	after, err := in.after(p)
	if err != nil {
		return nil, err
	}
	p.preview.Summary = strings.TrimSpace(p.preview.Summary)
	u, exists := in.View.Upstream(p.target.upstream)
	if !exists {
		return &p.preview, nil // nobody can call a deleted upstream, so there is nothing to compare
	}
	c := &comparison{
		Plan: p, before: in.forManyCallers(), after: after.forManyCallers(), upstream: u, items: in.itemsAt(p.target),
		outcomes: map[string]*wire.AccessOutcome{}, results: map[situation]result{},
	}
	c.waitingBefore = in.findWaiting(u, c.items)
	c.waitingAfter = after.findWaiting(u, c.items)
	addCaveat(&c.preview, p.party.Doubt)
	for _, g := range c.grantees() {
		if ctx.Err() != nil {
			addCaveat(&c.preview, "This preview ran out of time, so it does not name everybody who is affected.")
			c.assumeApprovalEnds()
			break
		}
		c.compare(wire.NamedGrantee{Grantee: g, Name: nameOf(g.User)})
	}
	c.describeFindings()
	c.describeLimits()
	c.describeWaiting()
	c.describeLinks()
	return &c.preview, nil
}

// assumeApprovalEnds is the safe answer if some callers were not examined.
func (c *comparison) assumeApprovalEnds() {
	c.preview.EndsApproval = c.preview.EndsApproval || len(c.approvals) > 0
}

// grantees lists those who must be examined. A rule for one caller affects few others, but anybody may bypass its approval, and a
// tool waits for review for everybody.
func (c *comparison) grantees() (all []wire.Grantee) {
	if c.party.Agent != "" || (c.party.User != "" && c.before.Team == nil) {
		all = []wire.Grantee{c.party.Grantee}
	}
	if c.party.IsSingle() && !c.requiresApproval() && slices.Equal(c.waitingBefore, c.waitingAfter) {
		return append(all, c.before.affectedWith(c.party)...)
	}
	for g := range c.before.grantees(true, c.before.Team == nil) {
		if g != c.party.Grantee && g.Agent != raftfsm.AgentInteractive {
			all = append(all, g)
		}
	}
	return all
}

func (c *comparison) requiresApproval() bool { return c.grant != nil && c.grant.ApproverGroup != "" }

func (c *comparison) compare(who wire.NamedGrantee) {
	now, then := c.before.subject(who.Grantee), c.after.subject(who.Grantee)
	isOfRestriction := c.grant == nil || c.grant.LiftException
	isMember := c.after.includes(c.party, then) ||
		(isOfRestriction && (c.after.includesLinkedID(c.party, then) || c.after.includesParentGroup(c.party, then)))
	if who.Agent != "" && !isMember { // its calls for a person are judged with that person
		now.survey = now.survey.Alone()
		then.survey = then.survey.Alone()
	}
	if then.isBarred {
		if who.Grantee == c.party.Grantee {
			c.find("%s is suspended, and can use nothing until that ends.", who)
		}
		return
	}
	if isMember && c.grant != nil {
		for _, note := range c.after.suspensionsOf(who.Grantee) {
			addCaveat(&c.preview, note)
		}
	}
	key := situation{now.audience(c.upstream.Name), then.audience(c.upstream.Name), isMember}
	r, isKnown := c.results[key]
	if !isKnown {
		r = c.evaluate(isMember, c.outlooks(c.before, now), c.outlooks(c.after, then))
		c.results[key] = r
	}
	for _, sentence := range r.sentences {
		c.find(sentence, who)
	}
	if r.outcome != nil {
		addToCrowd(&r.outcome.Crowd, who)
	}
}

func (c *comparison) evaluate(isMember bool, before, after []policy.Outlook) result {
	outcome, sentences := newOutcome(c.items, c.waitingBefore.deny(before), c.waitingAfter.deny(after)), c.judge(isMember, before, after)
	if !isMember && len(outcome.Lost) > 0 && len(newOutcome(c.items, before, after).Lost) > 0 { // the policies take it, and not a review
		sentences = append(sentences, c.describeSideEffect())
	}
	if isMember && c.overridesOtherPermits(before) {
		sentences = append(sentences, "The exception also overrides the access that other rules give to %s.")
	}
	if !isMember && !outcome.IsChanged {
		return result{sentences: sentences}
	}
	key := fmt.Sprintf("%q %t", [][]string{outcome.Allowed, outcome.Conditional, outcome.AfterApproval, outcome.Lost}, outcome.IsChanged)
	if c.outcomes[key] == nil {
		c.outcomes[key] = outcome
		c.preview.Outcomes = append(c.preview.Outcomes, outcome)
	}
	return result{c.outcomes[key], sentences}
}

// describeSideEffect explains why a caller outside the party loses access.
func (c *comparison) describeSideEffect() string {
	if c.before.servesPeople(c.party) {
		return "The change also takes access from %s, because people's own apps or tokens need that permit too."
	}
	return "The change also takes access from %s, for as long as their groups are unverified."
}

func (c *comparison) outlooks(in Inspector, s *subject) []policy.Outlook {
	return in.outlooksOf(s, c.upstream.Name, c.items)
}

// judge returns the sentences that say where a caller's access is not what the author of the plan expects.
func (c *comparison) judge(isMember bool, before, after []policy.Outlook) (sentences []string) {
	var forbids, permits []string
	for i, it := range c.items {
		if !it.isTarget {
			continue
		}
		forbids = append(forbids, policiesWith(after[i], policytext.EffectForbid)...)
		if after[i].Verdict == policytext.Denied {
			continue
		}
		permits = append(permits, policiesWith(after[i], policytext.EffectPermit)...)
		if after[i].Verdict == policytext.AfterApproval {
			continue
		}
		if len(policiesWith(after[i], policytext.EffectApproval)) < len(policiesWith(before[i], policytext.EffectApproval)) {
			c.preview.EndsApproval = true
			sentences = append(sentences, "Calls by %s will no longer wait for approval.")
		}
		if c.requiresApproval() && it.action == callTool {
			sentences = append(sentences, "Other rules still let %s call without approval.")
		}
	}
	switch {
	case !isMember:
	case c.grant == nil && len(permits) > 0:
		sentences = append(sentences, "Access remains for %s, through "+describePolicies(permits)+".")
	case c.grant != nil && len(forbids) > 0:
		sentences = append(sentences, "Calls by %s are still denied where a forbid matches, in "+describePolicies(forbids)+".")
	}
	if isMember && c.grant != nil && c.grant.LiftException && len(permits)+len(forbids) == 0 {
		sentences = append(sentences, "No rule permits this to %s at present: give the access too.")
	}
	if isMember && c.grant != nil && c.grant.ReadOnly {
		if writing := c.permitsToWrite(after); len(writing) > 0 {
			sentences = append(sentences, "Access to tools that are not read-only remains for %s, through "+describePolicies(writing)+".")
		}
	}
	others := slices.DeleteFunc(permits, func(name string) bool { return slices.Contains(c.policies(), name) })
	if isMember && c.rule.Until != "" && len(others) > 0 {
		sentences = append(sentences, "The end date does not end the access of %s through "+describePolicies(others)+".")
		if c.rule.Approval != nil {
			c.preview.EndsApproval = true
			sentences = append(sentences, "The end date does end the approval, so calls by %s then pass without one.")
		}
	}
	return sortedSet(sentences)
}

func (c *comparison) find(sentence string, who wire.NamedGrantee) {
	i := slices.IndexFunc(c.findings, func(f *finding) bool { return f.sentence == sentence })
	if i < 0 {
		i, c.findings = len(c.findings), append(c.findings, &finding{sentence: sentence})
	}
	addToCrowd(&c.findings[i].crowd, who)
}

// describeFindings adds the findings about known callers, and those that hold for any member of the party.
func (c *comparison) describeFindings() {
	domain := cmp.Or(c.grant, &wire.Grant{}).HostedDomain
	now, then := c.before.standIn(c.party, domain), c.after.standIn(c.party, domain)
	general := c.judge(true, c.outlooks(c.before, now), c.outlooks(c.after, then))
	for _, f := range c.findings {
		addCaveat(&c.preview, fmt.Sprintf(f.sentence, f.crowd.Who()))
		general = slices.DeleteFunc(general, func(sentence string) bool { return sentence == f.sentence })
	}
	for _, sentence := range general {
		addCaveat(&c.preview, fmt.Sprintf(sentence, c.party.Description))
	}
}

// describeLimits adds what the outcomes do not show.
func (c *comparison) describeLimits() {
	u, p := c.upstream, &c.preview
	for _, note := range c.after.notes() {
		addCaveat(p, note)
	}
	switch {
	case c.party.Agent != "", c.party.isEveryone():
	case c.before.Team != nil:
		c.describeOtherRules()
	case c.party.User == "":
		addRemark(p, "The change also holds for future members, and for those who are not known as members until they sign in.")
	}
	if c.grant == nil {
		return
	}
	if _, isStopped := c.after.View.Stopped(u.Name); isStopped {
		addCaveat(p, "Calls to "+u.Name+" are stopped, whatever the policies say.")
	}
	for t := range c.after.View.Tools(u.Name) {
		if u.Pin && t.Changed() && c.target.covers(raftfsm.ToolID(u.Name, t.Name), true) {
			addCaveat(p, "Some of these tools are refused until their definitions are accepted, because the tools of "+u.Name+" need review.")
		}
	}
	switch {
	case c.party.Agent != "" && (u.PerUser() || u.ActAsUser):
		addCaveat(p, u.Name+" serves each person with their own identity, so the agent can call it only for a user who has access too. "+
			"On its own, it needs a shared account.")
	case c.party.Agent != "":
		addRemark(p, "When the agent acts for a person, that person needs access too.")
	case c.requiresApproval() && c.party.Group+c.party.Role != "":
		addRemark(p, "While the groups of a provider's user are unverified, these tools are denied to that user, who might need the approval.")
	}
}

// describeOtherRules stands in for the list of users, which a team must not get.
func (c *comparison) describeOtherRules() {
	var names []string
	for _, s := range c.after.Policies.StatementsOn(c.upstream.Name) {
		var isRelevant bool
		switch s.Effect {
		case policytext.EffectForbid:
			isRelevant = c.grant != nil
		case policytext.EffectPermit:
			isRelevant = c.grant == nil || (c.requiresApproval() && !slices.Contains(c.policies(), s.Policy))
		}
		if isRelevant && !strings.HasPrefix(s.Holder, "agent ") && (s.End.IsZero() || s.End.After(c.after.Now)) {
			names = append(names, s.Policy)
		}
	}
	addRemark(&c.preview, "Teams are not shown which people are affected.")
	if len(names) > 0 {
		c.assumeApprovalEnds()
		addCaveat(&c.preview, "The rules for "+c.upstream.Name+" in "+describePolicies(names)+" stay, and may apply to the same people.")
	}
}
