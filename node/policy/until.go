package policy

import (
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/cedar-policy/cedar-go"
	publicast "github.com/cedar-policy/cedar-go/ast"
	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
	"github.com/cedar-policy/cedar-go/x/exp/eval"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The end of a rule is a condition on the time in its Cedar text. Results that read the time cannot be cached, so one such rule for a large
// group would slow down every member's calls and lists. The engine therefore takes the condition out, and skips the statement after its
// end. The ends divide time into periods, and a cached result belongs to one period.

// writeEnd translates the end of a rule. cutEnd expects it as the first clause.
func writeEnd(r raftfsm.PolicyRule) string {
	if r.Until == "" {
		return ""
	}
	end, _ := r.End() // an invalid text gives the zero time, so the rule has ended
	return writeClause("when", []string{fmt.Sprintf("context.time < datetime(%q)", end.Format(time.RFC3339))})
}

// cutEnd returns a statement without the clause that writeEnd wrote, and the time in that clause. Without one, the time is zero.
func cutEnd(p *cedar.Policy) (*cedar.Policy, time.Time) {
	tree := ast.Policy(*p.AST())
	if len(tree.Conditions) == 0 || tree.Conditions[0].Condition != ast.ConditionWhen {
		return p, time.Time{}
	}
	comparison, _ := tree.Conditions[0].Body.(ast.NodeTypeLessThan)
	if left, ok := comparison.Left.(ast.NodeTypeAccess); !ok || !isContext(left.Arg) || left.Value != attrTime {
		return p, time.Time{}
	}
	value, _ := eval.Eval(comparison.Right, eval.Env{})
	end, ok := value.(types.Datetime)
	if !ok || end.Time().IsZero() {
		return p, time.Time{}
	}
	tree.Conditions = tree.Conditions[1:]
	return cedar.NewPolicyFromAST((*publicast.Policy)(&tree)), end.Time().UTC()
}

func (s *statement) hasEnded(now time.Time) bool { return !s.end.IsZero() && !now.Before(s.end) }

// withoutEnded removes the statements that have ended. It modifies s.
func (s sources) withoutEnded(now time.Time) sources {
	return slices.DeleteFunc(s, func(p *source) bool { return p.hasEnded(now) })
}

func (c *compiled) periodOf(now time.Time) int {
	return sort.Search(len(c.ends), func(i int) bool { return c.ends[i].After(now) })
}

// NextEnd returns the first time after now at which a rule ends, or the zero time.
func (v Version) NextEnd(now time.Time) time.Time {
	if period := v.compiled.periodOf(now); period < len(v.compiled.ends) {
		return v.compiled.ends[period]
	}
	return time.Time{}
}

// describeEnded names the permit for the request that ended last, or returns "".
func (q *query) describeEnded(who types.EntityUID) string {
	if q.c.periodOf(q.Time) == 0 {
		return ""
	}
	ended := slices.DeleteFunc(q.everWrittenFor(who), func(s *source) bool { return s.forbid || s.shadow || !s.hasEnded(q.Time) })
	if ended = q.aboutItem(ended); len(ended) == 0 {
		return ""
	}
	last := slices.MaxFunc(ended, func(a, b *source) int { return a.end.Compare(b.end) })
	return fmt.Sprintf("access by policy %s ended at %s", last.id, last.end.Format(time.RFC3339))
}

// NextEnd returns the first time at which a rule ends that may concern the caller at an upstream, or the zero time. Until then, the
// caller's outlooks there stay the same.
func (s *Survey) NextEnd(upstream string) (next time.Time) {
	consider := func(end time.Time) {
		if end.After(s.caller.Time) && (next.IsZero() || end.Before(next)) {
			next = end
		}
	}
	for _, held := range s.heldAt(upstream) {
		for _, p := range held {
			consider(p.end)
		}
	}
	if s.DependsOnUnknownGroups() { // then the forbids of every group apply
		r := s.caller
		r.Upstream = upstream
		for _, p := range s.c.query(r).dependentOnGroups() {
			if p.forbid {
				consider(p.end)
			}
		}
	}
	for _, reading := range s.doubtful {
		consider(reading.NextEnd(upstream))
	}
	for _, other := range s.alternativesAt(upstream) {
		consider(other.survey().NextEnd(upstream))
	}
	return next
}
