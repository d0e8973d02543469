package policy

import (
	"net/netip"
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
		if slices.ContainsFunc(rest.Conditions, func(c ast.ConditionType) bool { return mayFail(c.Body, bare) }) {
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

// mayFail reports whether some call may make a condition fail. A test that works for the bare call reads only values whose types are fixed.
// Each test is tried alone, because another call may reach one that the bare call skips.
func mayFail(n ast.IsNode, bare eval.Env) bool {
	switch v := n.(type) {
	case ast.NodeTypeNot:
		return mayFail(v.Arg, bare)
	case ast.NodeTypeAnd:
		return mayFail(v.Left, bare) || mayFail(v.Right, bare)
	case ast.NodeTypeOr:
		return mayFail(v.Left, bare) || mayFail(v.Right, bare)
	case ast.NodeTypeIfThenElse:
		return mayFail(v.If, bare) || mayFail(v.Then, bare) || mayFail(v.Else, bare)
	}
	value, err := eval.Eval(n, bare)
	_, isBoolean := value.(types.Boolean)
	return err != nil || !isBoolean
}
