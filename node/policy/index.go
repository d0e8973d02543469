package policy

import (
	"slices"

	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
	"github.com/cedar-policy/cedar-go/x/exp/eval"
)

// place is a set of upstreams: one upstream, those with a label, or those whose name matches a pattern. The zero value stands for all.
type place struct {
	upstream, label string
	pattern         string // in Cedar's syntax
}

// byPlace indexes statements by the places to which they are limited.
type byPlace map[place]sources

// with returns the index with one more statement. The index may be nil.
func (b byPlace) with(s *source) byPlace {
	if b == nil {
		b = byPlace{}
	}
	for _, p := range s.places {
		b[p] = append(b[p], s)
	}
	return b
}

// appendAt appends the statements of the given places.
func (b byPlace) appendAt(found sources, places []place) sources {
	if b != nil {
		for _, p := range places {
			found = append(found, b[p]...)
		}
	}
	return found
}

// inOrder sorts the statements by position, and removes those that were found more than once.
func (s sources) inOrder() sources {
	slices.SortFunc(s, func(a, b *source) int { return a.position - b.position })
	return slices.Compact(s)
}

// placesOf returns the places to which an upstream belongs.
func (c *compiled) placesOf(upstream string) []place {
	if places, ok := c.places[upstream]; ok {
		return places
	}
	places := []place{{}, {upstream: upstream}}
	for _, label := range c.labels[upstream] {
		places = append(places, place{label: label})
	}
	for text, pattern := range c.patterns {
		if pattern.Match(types.String(upstream)) {
			places = append(places, place{pattern: text})
		}
	}
	return places
}

// placeFinder works out the places outside which a statement has no effect. It reads the conditions as well as the scope, because a rule
// with several tools is stored as a condition.
type placeFinder struct {
	isForbid bool
	patterns map[string]types.Pattern // the patterns of the places found, by their text
}

// placesOfPolicy returns the places to which a statement is limited, and the patterns among them.
func placesOfPolicy(p *ast.Policy) ([]place, map[string]types.Pattern) {
	f := placeFinder{isForbid: p.Effect == ast.EffectForbid, patterns: map[string]types.Pattern{}}
	places := f.find(eval.PolicyToNode(p).AsIsNode())
	if len(places) == 0 {
		return []place{{}}, nil
	}
	return unique(places), f.patterns
}

// find returns the places outside which a condition is false, or nil if it cannot tell. A permit's condition may also fail there, but not
// a forbid's, because its failure denies the call.
func (f placeFinder) find(n ast.IsNode) []place {
	switch v := n.(type) {
	case ast.NodeTypeAnd:
		if left := f.find(v.Left); left != nil || (f.isForbid && !neverFails(v.Left)) {
			return left
		}
		return f.find(v.Right)
	case ast.NodeTypeOr:
		if left, right := f.find(v.Left), f.find(v.Right); left != nil && right != nil {
			return append(left, right...)
		}
	case ast.NodeTypeIn:
		if isResource(v.Left) {
			return comparedPlaces(v.Left, v.Right)
		}
	case ast.NodeTypeIsIn:
		if isResource(v.Left) {
			return comparedPlaces(v.Left, v.Entity)
		}
	case ast.NodeTypeEquals:
		return append(comparedPlaces(v.Left, v.Right), comparedPlaces(v.Right, v.Left)...)
	case ast.NodeTypeContains:
		if _, isSet := v.Left.(ast.NodeTypeSet); isSet {
			return comparedPlaces(v.Right, v.Left)
		}
	case ast.NodeTypeLike:
		if isResourceAttribute(v.Arg, attrUpstream) {
			text := string(v.Value.MarshalCedar())
			f.patterns[text] = v.Value
			return []place{{pattern: text}}
		}
	}
	return nil
}

// comparedPlaces returns the places of the entities with which the resource is compared, or of the names with which resource.upstream is.
// It returns nil for any other comparison.
func comparedPlaces(subject, other ast.IsNode) (places []place) {
	for _, value := range literals(other) {
		entity, isEntity := value.(types.EntityUID)
		name, isName := value.(types.String)
		switch {
		case isEntity && isResource(subject) && entity.Type == typeLabel:
			places = append(places, place{label: string(entity.ID)})
		case isEntity && isResource(subject):
			places = append(places, place{upstream: upstreamOf(entity)})
		case isName && isResourceAttribute(subject, attrUpstream):
			places = append(places, place{upstream: string(name)})
		default:
			return nil
		}
	}
	return places
}

// literals returns the value of a literal, or the values of a set of literals. It returns nil for any other expression.
func literals(n ast.IsNode) (values []types.Value) {
	if literal, ok := n.(ast.NodeValue); ok {
		if set, ok := literal.Value.(types.Set); ok {
			return set.Slice()
		}
		return []types.Value{literal.Value}
	}
	set, _ := n.(ast.NodeTypeSet)
	for _, element := range set.Elements {
		literal, ok := element.(ast.NodeValue)
		if !ok {
			return nil
		}
		values = append(values, literal.Value)
	}
	return values
}

// neverFails reports whether a condition is true or false for every request. It knows only the tests of a scope, and `has`.
func neverFails(n ast.IsNode) bool {
	isVariable := func(n ast.IsNode) bool { _, ok := n.(ast.NodeTypeVariable); return ok }
	isEntity := func(n ast.IsNode) bool { return isVariable(n) && !isContext(n) }
	areEntities := func(n ast.IsNode) bool {
		values := literals(n)
		return values != nil && !slices.ContainsFunc(values, func(v types.Value) bool { _, ok := v.(types.EntityUID); return !ok })
	}
	switch v := n.(type) {
	case ast.NodeValue:
		return v.Value == types.True
	case ast.NodeTypeNot:
		return neverFails(v.Arg)
	case ast.NodeTypeAnd:
		return neverFails(v.Left) && neverFails(v.Right)
	case ast.NodeTypeOr:
		return neverFails(v.Left) && neverFails(v.Right)
	case ast.NodeTypeEquals:
		return isVariable(v.Left) && areEntities(v.Right)
	case ast.NodeTypeIn:
		return isEntity(v.Left) && areEntities(v.Right)
	case ast.NodeTypeIs:
		return isEntity(v.Left)
	case ast.NodeTypeIsIn:
		return isEntity(v.Left) && areEntities(v.Entity)
	case ast.NodeTypeHas:
		return isVariable(v.Arg) || isArguments(v.Arg)
	}
	return false
}
