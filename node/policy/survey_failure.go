package policy

import (
	"net/netip"
	"reflect"
	"slices"

	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
	"github.com/cedar-policy/cedar-go/x/exp/eval"
)

// Partial evaluation drops a statement if any of its conditions is false. But a call evaluates the conditions in order, and a forbid that
// fails denies. So `when { context.arguments.n > 5 } unless { principal in Role::"leads" }` denies a lead's call that has no n.

// fallibleStart returns the open conditions that precede the false one of a dropped forbid, or nil if no call can make them fail.
func (q *query) fallibleStart(env eval.Env, forbid *source) *ast.Policy {
	start := *forbid.tree
	for len(start.Conditions) > 1 {
		start.Conditions = start.Conditions[:len(start.Conditions)-1]
		rest, keep := eval.PartialPolicy(env, &start)
		if !keep {
			continue
		}
		bare := q.bareCall(env.Principal)
		if slices.ContainsFunc(rest.Conditions, func(c ast.ConditionType) bool { return mayFail(c.Body, bare, nil) }) {
			return rest
		}
		break
	}
	return nil
}

// bareCall returns the environment of a call that has only what all calls have: no arguments, for example.
func (q *query) bareCall(principal types.Value) eval.Env {
	none := argumentValues{record: types.Record{}, decimals: types.Record{}}
	fields := q.context(none, q.user())
	fields[attrNetwork] = types.IPAddr(netip.PrefixFrom(netip.IPv6Loopback(), 128))
	return q.env(principal, types.NewRecord(fields))
}

// mayFail reports whether a condition has a test that fails for the bare call. Each test is tried alone, because another call may reach one
// that the bare call skips. present lists the values whose presence has been tested on the way, as in `has env && env == "prod"`.
func mayFail(n ast.IsNode, bare eval.Env, present []ast.IsNode) bool {
	switch v := n.(type) {
	case ast.NodeTypeNot:
		return mayFail(v.Arg, bare, present)
	case ast.NodeTypeAnd:
		return mayFail(v.Left, bare, present) || mayFail(v.Right, bare, slices.Concat(present, presentIfTrue(v.Left)))
	case ast.NodeTypeOr:
		return mayFail(v.Left, bare, present) || mayFail(v.Right, bare, present)
	case ast.NodeTypeIfThenElse:
		return mayFail(v.If, bare, present) || mayFail(v.Then, bare, present) || mayFail(v.Else, bare, present)
	case ast.NodeTypeEquals: // unlike other operators, these two accept values of all types
		return mayBeMissing(v.Left, bare, present) || mayBeMissing(v.Right, bare, present)
	case ast.NodeTypeNotEquals:
		return mayBeMissing(v.Left, bare, present) || mayBeMissing(v.Right, bare, present)
	}
	value, err := eval.Eval(n, bare)
	_, isBoolean := value.(types.Boolean)
	return err != nil || !isBoolean
}

// presentIfTrue returns the values that exist if a condition is true.
func presentIfTrue(n ast.IsNode) []ast.IsNode {
	switch v := n.(type) {
	case ast.NodeTypeHas:
		return []ast.IsNode{ast.NodeTypeAccess(v)}
	case ast.NodeTypeHasTag:
		return []ast.IsNode{ast.NodeTypeGetTag(v)}
	case ast.NodeTypeAnd:
		return slices.Concat(presentIfTrue(v.Left), presentIfTrue(v.Right))
	}
	return nil
}

func mayBeMissing(value ast.IsNode, bare eval.Env, present []ast.IsNode) bool {
	if slices.ContainsFunc(present, func(n ast.IsNode) bool { return reflect.DeepEqual(n, value) }) {
		return false
	}
	_, err := eval.Eval(value, bare)
	return err != nil
}
