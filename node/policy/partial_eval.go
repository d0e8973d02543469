package policy

import (
	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
	"github.com/cedar-policy/cedar-go/x/exp/eval"
)

// outcome is the set of values that a condition can take while part of its input is unknown. If both fields are false, evaluating the
// condition always fails.
type outcome struct {
	canBeTrue  bool
	canBeFalse bool
}

// outcomeOf partially evaluates a policy in env, and returns its possible results.
func outcomeOf(env eval.Env, p *ast.Policy) outcome { return outcomeWith(env, p, resolveNothing) }

// resolver returns the possible results of an expression that partial evaluation left unresolved. ok is false if it cannot narrow them.
type resolver func(ast.IsNode) (o outcome, ok bool)

func resolveNothing(ast.IsNode) (outcome, bool) { return outcome{}, false }

// outcomeWith partially evaluates a policy in env and returns its possible results. The resolver of narrows the expressions that env leaves
// unknown.
func outcomeWith(env eval.Env, p *ast.Policy, of resolver) outcome {
	rest, keep := eval.PartialPolicy(env, p)
	if !keep {
		return outcome{canBeFalse: true}
	}
	return of.conditions(rest)
}

// conditions returns the possible results of a policy's conditions.
func (of resolver) conditions(p *ast.Policy) outcome {
	all := outcome{canBeTrue: true}
	for _, c := range p.Conditions {
		one := of.node(c.Body)
		if c.Condition == ast.ConditionUnless {
			one = one.not()
		}
		all = all.and(one)
	}
	return all
}

// node returns the possible results of a partially evaluated condition. It mirrors Cedar's short-circuiting: an error on the right side of
// && or || counts only if the left side does not decide the result.
func (of resolver) node(n ast.IsNode) outcome {
	if o, ok := of(n); ok {
		return o
	}
	switch v := n.(type) {
	case ast.NodeValue:
		return outcome{canBeTrue: v.Value == types.True, canBeFalse: v.Value == types.False}
	case ast.NodeTypeNot:
		return of.node(v.Arg).not()
	case ast.NodeTypeAnd:
		return of.node(v.Left).and(of.node(v.Right))
	case ast.NodeTypeOr: // a || b is !(!a && !b)
		return of.node(v.Left).not().and(of.node(v.Right).not()).not()
	case ast.NodeTypeIfThenElse:
		condition, then, otherwise := of.node(v.If), of.node(v.Then), of.node(v.Else)
		return outcome{
			canBeTrue:  (condition.canBeTrue && then.canBeTrue) || (condition.canBeFalse && otherwise.canBeTrue),
			canBeFalse: (condition.canBeTrue && then.canBeFalse) || (condition.canBeFalse && otherwise.canBeFalse),
		}
	}
	_, failed := eval.ToPartialError(n)
	return outcome{canBeTrue: !failed, canBeFalse: !failed}
}

// isLogical reports whether n is a literal or one of the operators whose results resolver.node combines.
func isLogical(n ast.IsNode) bool {
	switch n.(type) {
	case ast.NodeValue, ast.NodeTypeNot, ast.NodeTypeAnd, ast.NodeTypeOr, ast.NodeTypeIfThenElse:
		return true
	}
	return false
}

// strictly returns a resolver for which every unknown expression fails. The only results that remain are those that no unknown affects.
func (of resolver) strictly() resolver {
	return func(n ast.IsNode) (outcome, bool) {
		if isLogical(n) {
			return outcome{}, false
		}
		if o, ok := of(n); ok && o.canBeTrue != o.canBeFalse {
			return o, true
		}
		return outcome{}, true
	}
}

func (o outcome) not() outcome { return outcome{canBeTrue: o.canBeFalse, canBeFalse: o.canBeTrue} }

func (o outcome) and(next outcome) outcome {
	return outcome{canBeTrue: o.canBeTrue && next.canBeTrue, canBeFalse: o.canBeFalse || (o.canBeTrue && next.canBeFalse)}
}
