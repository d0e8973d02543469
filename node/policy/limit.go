package policy

import (
	"slices"

	"github.com/cedar-policy/cedar-go/x/exp/ast"
)

// A deny rule with `unless` is a limit on arguments. It becomes a forbid with an unless clause. An argument of the wrong type makes that
// clause fail, which denies the call like the failure of any forbid. Unlike other failures, it is the caller's mistake and not the
// author's, so the decision explains it as it does an argument that is out of bounds.

// limitOf returns the unless clause of a deny rule's translation, or nil.
func limitOf(p *ast.Policy) ast.IsNode {
	if last := len(p.Conditions) - 1; last >= 0 && p.Conditions[last].Condition == ast.ConditionUnless {
		return p.Conditions[last].Body
	}
	return nil
}

// splitLimits returns the ids of the limits among the statements in matched, and all statements that are no limits.
func (s sources) splitLimits(matched []string) (exceeded []string, rest sources) {
	for _, p := range s {
		if p.limit != nil && slices.Contains(matched, p.id) {
			exceeded = append(exceeded, p.id)
		}
	}
	if exceeded == nil {
		return nil, s
	}
	return exceeded, slices.DeleteFunc(slices.Clone(s), func(p *source) bool { return p.limit != nil })
}

// denyByLimits decides a call whose arguments are outside some limits. If the other statements deny the call anyway, their reason is
// given, because correcting the arguments would not help.
func denyByLimits(who principal, exceeded []string, withoutLimits Decision, concerned sources, f causeFinder) Decision {
	if !who.isAllowedBy(withoutLimits) && !withoutLimits.NeedsApproval() {
		return withoutLimits
	}
	d := Decision{Policies: exceeded}
	d.Causes, d.hints = f.causes(concerned, exceeded)
	return d
}
