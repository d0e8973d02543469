package policy

import (
	"slices"
	"strings"

	"github.com/cedar-policy/cedar-go/types"

	"github.com/sallyport-gateway/sallyport/node/person"
)

// Where the sources disagree about a user, a request is decided twice: without the doubtful facts, and with them. It must pass both times,
// so a doubtful fact can trigger a forbid but cannot satisfy a permit.

// relevantDoubts returns the doubts about a request's user that some policy could notice, or nil.
func (c *compiled) relevantDoubts(r *Request) *person.Doubts {
	if r.Doubts == nil {
		return nil
	}
	d := *r.Doubts
	d.ClaimedGroups, d.FormerGroups = c.mentionedGroups(d.ClaimedGroups), c.mentionedGroups(d.FormerGroups)
	if !c.hasPersonal {
		d.Email, d.Claims = "", nil
	}
	if d.IsEmpty() {
		return nil
	}
	return new(d)
}

// mentionedGroups returns the groups that a policy or a role names.
func (c *compiled) mentionedGroups(groups []string) (mentioned []string) {
	for _, group := range groups {
		uid := types.NewEntityUID(typeGroup, types.String(group))
		if _, ok := c.mentions[uid]; ok || c.roles[uid] != nil {
			mentioned = append(mentioned, group)
		}
	}
	return mentioned
}

// secondReading returns the request as it is if the doubts are true.
func (r Request) secondReading(d *person.Doubts) Request {
	r.Facts, r.isSecondReading = r.Assuming(d), true
	return r
}

// readings returns the one or two readings of a request.
func (c *compiled) readings(r Request) []Request {
	if d := c.relevantDoubts(&r); d != nil {
		return []Request{r, r.secondReading(d)}
	}
	return []Request{r}
}

// passesBoth reports whether each reading of a request passes a test.
func (c *compiled) passesBoth(r Request, passes func(Request) bool) bool {
	if c.broken != nil || !passes(r) {
		return false
	}
	d := c.relevantDoubts(&r)
	return d == nil || passes(r.secondReading(d))
}

// check decides both readings of a request.
func (c *compiled) check(r *Request) Decision {
	if c.broken != nil {
		return Decision{Errors: []string{c.broken.Error()}}
	}
	first := c.checkReading(r)
	doubts := c.relevantDoubts(r)
	if doubts == nil {
		return first
	}
	second := c.checkReading(new(r.secondReading(doubts)))
	if !second.Allowed {
		second.Doubt = strings.Join(doubts.Describe(), "; ")
		second.SuggestedPolicy = ""
	}
	return stricter(first, second).withTrial(stricter(first.onTrial(), second.onTrial()))
}

// stricter returns the first denial. Without one, the approvals of both decisions add up.
func stricter(first, second Decision) Decision {
	switch {
	case second.Allowed || !first.Allowed && !first.NeedsApproval():
		return first
	case first.Allowed || !second.NeedsApproval():
		return second
	}
	both := Decision{
		Approvers: sortedSet(slices.Concat(first.Approvers, second.Approvers)),
		Policies:  sortedSet(slices.Concat(first.Policies, second.Policies)),
	}
	if len(both.Policies) > len(first.Policies) {
		both.Doubt = second.Doubt
	}
	return both
}

// stricterOutlook combines the outlooks of two readings.
func stricterOutlook(first, second Outlook) Outlook {
	order := []string{Allowed, Conditional, AfterApproval, Denied}
	if first.Verdict == Denied || second.Verdict == Allowed {
		return first
	}
	if slices.Index(order, second.Verdict) > slices.Index(order, first.Verdict) {
		first.Verdict = second.Verdict
	}
	for _, clause := range second.Clauses {
		if !slices.Contains(first.Clauses, clause) {
			first.Clauses = append(first.Clauses, clause)
		}
	}
	return first
}
