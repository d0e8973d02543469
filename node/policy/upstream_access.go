package policy

import (
	"slices"
	"strings"

	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
	"github.com/cedar-policy/cedar-go/x/exp/eval"
)

// MayUse reports whether the policies could permit anything on r.Upstream to the agent and, if there is one, the user. If not, the caller
// must not reach the upstream at all.
func (e *Engine) MayUse(r Request) bool {
	c := e.load(&r)
	if c.broken != nil {
		return false
	}
	for _, who := range principals(r) {
		if !slices.ContainsFunc(actions(), func(action string) bool { return c.reaches(r, who, action) }) {
			return false
		}
	}
	return true
}

// reaches reports whether a principal could perform action on some item of the upstream: a permit may apply, and no forbid is certain to
// apply to, or fail for, every item.
func (c *compiled) reaches(r Request, who principal, action string) bool {
	item := anyItem{c, r.Upstream, resourceUID(Request{Action: action}).Type}
	env := c.env(r, who.uid, action, eval.Variable(resourceVariable))
	permitted := who.needsNoPermit
	for _, holder := range unique(append(entities{r, c}.parents(who.uid), who.uid, types.EntityUID{Type: who.uid.Type}, types.EntityUID{})) {
		for _, p := range c.byPrincipal[holder] {
			if p.shadow {
				continue
			}
			can := item.within(p.resource)
			if can.canBeTrue {
				can = can.and(outcomeWith(env, p.tree, item.resolve))
			}
			if p.alwaysDenies(action, can) {
				return false
			}
			permitted = permitted || !p.forbid && can.canBeTrue
		}
	}
	return permitted
}

const resourceVariable = "resource"

// anyItem stands for an unspecified tool, prompt or resource of an upstream in policy evaluation. Only its type is known.
type anyItem struct {
	c        *compiled
	upstream string
	kind     types.EntityType
}

// within returns whether the Cedar test `resource in scope` can be true or false for this unspecified item. scope is an item, an upstream,
// a label, a type or unconstrained.
func (i anyItem) within(scope types.EntityUID) outcome {
	always, never := outcome{canBeTrue: true}, outcome{canBeFalse: true}
	is := func(so bool) outcome {
		if so {
			return always
		}
		return never
	}
	switch {
	case scope == types.EntityUID{}:
		return always
	case scope.ID == "":
		return is(scope.Type == i.kind)
	case scope.Type == typeUpstream:
		return is(string(scope.ID) == i.upstream)
	case scope.Type == typeLabel:
		return is(slices.Contains(i.c.labels[i.upstream], string(scope.ID)))
	}
	return i.named(scope)
}

// named returns whether the Cedar test `resource == e` can be true or false for this unspecified item.
func (i anyItem) named(e types.EntityUID) outcome {
	return outcome{canBeTrue: e.Type == i.kind && strings.HasPrefix(string(e.ID), i.upstream+"/"), canBeFalse: true}
}

// resolve returns the possible results of a Cedar expression that compares the resource with entities or types. ok is false for other
// expressions.
func (i anyItem) resolve(n ast.IsNode) (o outcome, ok bool) {
	switch v := n.(type) {
	case ast.NodeTypeEquals:
		if isResource(v.Right) {
			v.Left, v.Right = v.Right, v.Left
		}
		return i.compared(v.Left, v.Right, i.named)
	case ast.NodeTypeIn:
		return i.compared(v.Left, v.Right, i.within)
	case ast.NodeTypeLike:
		matches := v.Value.Match(types.String(i.upstream))
		return outcome{canBeTrue: matches, canBeFalse: !matches}, isResourceAttribute(v.Arg, attrUpstream)
	case ast.NodeTypeIs:
		return i.within(types.EntityUID{Type: v.EntityType}), isResource(v.Left)
	case ast.NodeTypeIsIn:
		o, ok = i.compared(v.Left, v.Entity, i.within)
		return i.within(types.EntityUID{Type: v.EntityType}).and(o), ok
	}
	return o, false
}

// compared returns the possible results of a Cedar comparison of the resource (left) with an entity or a set of entities (right). It calls
// the function with for each entity, and combines the results with a logical OR.
func (i anyItem) compared(left, right ast.IsNode, with func(types.EntityUID) outcome) (o outcome, ok bool) {
	value, is := right.(ast.NodeValue)
	if !is || !isResource(left) {
		return o, false
	}
	switch v := value.Value.(type) {
	case types.EntityUID:
		return with(v), true
	case types.Set:
		none := outcome{canBeTrue: true}
		for item := range v.All() {
			e, is := item.(types.EntityUID)
			if !is {
				return o, false
			}
			none = none.and(with(e).not())
		}
		return none.not(), true
	}
	return o, false
}

func isResource(n ast.IsNode) bool {
	v, is := n.(ast.NodeTypeVariable)
	return is && string(v.Name) == resourceVariable
}

func isResourceAttribute(n ast.IsNode, name types.String) bool {
	v, is := n.(ast.NodeTypeAccess)
	return is && v.Value == name && isResource(v.Arg)
}
