package policy

import (
	"slices"
	"strings"

	"github.com/cedar-policy/cedar-go/types"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/internal/mcp/resourceuri"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
)

// Where the sources disagree about a user, a request is decided without the doubtful facts, and again with them. It must pass each time,
// so a doubtful fact can trigger a forbid but cannot satisfy a permit.

// relevantDoubts returns the combinations of those doubts about a request's user that some policy could notice.
func (c *compiled) relevantDoubts(r *Request) []person.Doubts {
	if r.Doubts == nil {
		return nil
	}
	d := *r.Doubts
	d.ClaimedGroups = c.mentioned(typeGroup, d.ClaimedGroups)
	d.FormerGroups = c.mentioned(typeGroup, d.FormerGroups)
	d.ParentGroups = c.mentioned(typeGroup, d.ParentGroups)
	d.LinkedIDs = c.noticeableIDs(d.LinkedIDs)
	if !c.hasPersonal {
		d.Email, d.Claims = "", nil
	}
	return d.Combinations()
}

// mentioned returns the groups or users that a policy or a role names.
func (c *compiled) mentioned(kind types.EntityType, ids []string) (mentioned []string) {
	for _, id := range ids {
		uid := types.NewEntityUID(kind, types.String(id))
		if _, ok := c.mentions[uid]; ok || c.roles[uid] != nil {
			mentioned = append(mentioned, id)
		}
	}
	return mentioned
}

// assuming returns the request as it is if d, which is element i of its relevantDoubts, is true.
func (r Request) assuming(i int, d person.Doubts) Request {
	r.Facts = r.Assuming(&d)
	r.reading = uint8(i + 1)
	return r
}

// readings returns a request, followed by its doubtful readings.
func (c *compiled) readings(r Request) []Request {
	readings := []Request{r}
	for i, d := range c.relevantDoubts(&r) {
		readings = append(readings, r.assuming(i, d))
	}
	return readings
}

// passesEachReading reports whether each reading of a request passes a test.
func (c *compiled) passesEachReading(r Request, passes func(Request) bool) bool {
	if c.broken != nil || !passes(r) {
		return false
	}
	for i, d := range c.relevantDoubts(&r) {
		if !passes(r.assuming(i, d)) {
			return false
		}
	}
	return true
}

// check decides every reading of a request.
func (c *compiled) check(r *Request) Decision {
	if c.broken != nil {
		return Decision{Errors: []string{c.broken.Error()}}
	}
	if r.Doubts == nil {
		return c.checkReading(r)
	}
	return c.checkDoubtful(r)
}

// checkDoubtful returns the strictest decision of all readings. It is a function of its own because its frame takes 2 kB, which would
// make the stack of every call grow.
func (c *compiled) checkDoubtful(r *Request) Decision {
	decision := c.checkReading(r)
	for i, d := range c.relevantDoubts(r) {
		doubtful := c.checkReading(new(r.assuming(i, d)))
		if !doubtful.Allowed {
			doubtful.Doubt = strings.Join(d.Describe(), "; ")
			doubtful.SuggestedPolicy = ""
		}
		guarding := joinGuardings(decision.Guarding, doubtful.Guarding)
		decision = stricter(decision, doubtful).withTrial(stricter(decision.onTrial(), doubtful.onTrial()))
		if decision.mayPass() { // a denial has the guarding of its own reading
			decision.Guarding = guarding
		}
	}
	return decision
}

// stricter returns the first denial, and prefers a forbid to a missing permit. Without a denial, the approvals of both decisions add up.
func stricter(first, second Decision) Decision {
	switch {
	case first.Verdict() == resourceuri.Unmatched && second.Verdict() == resourceuri.Forbidden && !second.NeedsApproval():
		return second // a URI's normal form can do without a permit, but must not be forbidden
	case second.Allowed || (!first.Allowed && !first.NeedsApproval()):
		return first
	case first.Allowed || !second.NeedsApproval():
		return second
	}
	both := Decision{
		Approvers: sortedSet(slices.Concat(first.Approvers, second.Approvers)),
		Policies:  sortedSet(slices.Concat(first.Policies, second.Policies)),
		Doubt:     first.Doubt,
	}
	if len(both.Policies) > len(first.Policies) {
		both.Doubt = second.Doubt
	}
	return both
}

// stricterOutlook combines the outlooks of two readings.
func stricterOutlook(first, second Outlook) Outlook {
	if first.Verdict == policytext.Denied || second.Verdict == policytext.Allowed {
		return first
	}
	if strictness(second.Verdict) > strictness(first.Verdict) {
		first.Verdict = second.Verdict
	}
	for _, clause := range second.Clauses {
		if !slices.Contains(first.Clauses, clause) {
			first.Clauses = append(first.Clauses, clause)
		}
	}
	return first
}

// strictness orders the verdicts of outlooks.
func strictness(verdict string) int {
	return slices.Index([]string{policytext.Allowed, policytext.Conditional, policytext.AfterApproval, policytext.Denied}, verdict)
}
