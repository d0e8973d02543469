package policy

import (
	"slices"
	"time"

	"github.com/cedar-policy/cedar-go/x/exp/ast"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// One permit is enough for a call, so a permit's conditions and end bind a caller only if no other permit lets the same calls pass. This
// file finds those other permits.

// applying is a statement that can apply to one caller and item.
type applying struct {
	policytext.Clause
	tests conjunction // the conditions that depend on the call
	end   time.Time
	// coversAll says that the statement concerns every item in question. It can be false only if that is a class of items.
	coversAll bool
}

// lastsAsLong compares two ends, of which the zero time is the latest.
func lastsAsLong(end, other time.Time) bool {
	return end.IsZero() || (!other.IsZero() && !end.Before(other))
}

// appendWeighed appends the clauses of one principal's statements, and records in them which permits add nothing to the others.
func appendWeighed(clauses []policytext.Clause, all []applying) []policytext.Clause {
	clauses = slices.Grow(clauses, len(all))
	hasTerms := false
	for i, a := range all {
		clauses = append(clauses, a.Clause)
		if a.Effect != policytext.EffectPermit || a.Condition == "" {
			continue
		}
		c := &clauses[len(clauses)-1]
		for j, other := range all {
			if j == i || other.Effect != policytext.EffectPermit || !other.coversAll || !a.tests.implies(other.tests) ||
				other.tests.missesEventOf(a.tests) {
				continue
			}
			hasSameTests := a.coversAll && other.tests.implies(a.tests)
			if hasSameTests && other.end.Equal(a.end) && j > i { // of equal permits, the first one counts
				continue
			}
			if lastsAsLong(other.end, a.end) {
				c.OverriddenBy = other.Policy
				c.From = time.Time{}
				break
			}
			if !hasSameTests && other.end.After(c.From) {
				c.From = other.end
			}
		}
		if c.OverriddenBy == "" {
			c.IsAlternative = hasTerms
			hasTerms = true
		}
	}
	return clauses
}

// Terms are the limits on arguments and claims, and the end of an allow rule.
type Terms struct {
	limits map[string]conjunction // by argument
	claims map[string]conjunction // by claim
	end    time.Time
}

// NewTerms reads the terms of a stored rule.
func NewTerms(rule raftfsm.PolicyRule) Terms {
	t := Terms{limits: map[string]conjunction{}, claims: map[string]conjunction{}}
	t.end, _ = rule.End()
	for _, a := range rule.Arguments {
		t.limits[a.Name] = parseConditions(writeArguments([]raftfsm.PolicyArgument{a}, false))
	}
	for name, value := range rule.Claims {
		t.claims[name] = parseConditions(writeClaims(map[string]string{name: value}))
	}
	return t
}

func parseConditions(conditions []string) conjunction {
	list, err := parse("", "permit (principal, action, resource)"+writeClause("when", conditions)+";")
	if err != nil { // the rule's own translation was parsed before it was stored
		return nil
	}
	return conjunctionOf((*ast.Policy)(list[0].AST()).Conditions)
}

// areExceededBy reports whether a permit is wider than one of the limits, unless deny rules enforce that. A permit for other values of an
// argument is an alternative, and not wider. Terms without limits are exceeded by a permit that ends later.
func (t Terms) areExceededBy(permit conjunction, end time.Time, enforced conjunction) bool {
	var isApart, isExceeded bool
	compare := func(limit, permitted conjunction) {
		isApart = isApart || limit.isApartFrom(permitted) || permit.missesEventOf(limit)
		isExceeded = isExceeded || !slices.Concat(permit, enforced).implies(limit)
	}
	for argument, limit := range t.limits {
		compare(limit, permit.about(argument))
	}
	for claim, limit := range t.claims {
		compare(limit, permit.aboutClaim(claim))
	}
	if len(t.limits)+len(t.claims) == 0 {
		return !lastsAsLong(t.end, end)
	}
	return isExceeded && !isApart
}

// WiderPermit returns a permit by which the caller can use a tool beyond the terms of a rule.
func (s *Survey) WiderPermit(upstream, tool string, terms Terms) (_ policytext.Clause, ok bool) {
	q := s.queryOf(actionCallTool, upstream, tool)
	last := len(s.who) - 1 // the user, if there is one
	var permits sources
	var rests []*ast.Policy
	var enforced conjunction
	for _, p := range s.heldAt(upstream)[last] {
		rest, can, sure := q.evaluateAllCalls(s.who[last].principal, p)
		switch {
		case sure.canBeFalse:
			continue
		case p.alwaysDenies(actionCallTool, can):
			return policytext.Clause{}, false
		case p.limit != nil && p.after == nil && lastsAsLong(p.end, terms.end):
			enforced = enforced.and(p.limit)
		case !p.forbid && can.canBeTrue:
			permits = append(permits, p)
			rests = append(rests, rest)
		}
	}
	for i, p := range permits {
		if terms.areExceededBy(conjunctionOf(rests[i].Conditions), p.end, enforced) {
			return p.clause(actionCallTool, rests[i]), true
		}
	}
	return policytext.Clause{}, false
}

// Audience identifies the callers whom the policies of r.Upstream cannot tell apart. ok is false if a result may hold for this caller
// alone.
func (v Version) Audience(r Request) (audience string, ok bool) { return v.compiled.audienceOf(&r) }
