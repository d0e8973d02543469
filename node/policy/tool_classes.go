package policy

import (
	"slices"

	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
)

// ToolClasses sorts the tools of each upstream into classes that no statement can tell apart. Every caller has the same Outlook for all
// tools of a class, so a report on many callers needs to ask for only one of them. Rules usually single out a few tools of a server, and
// treat the other hundred alike.
//
// It is not safe for concurrent use.
type ToolClasses struct {
	c         *compiled
	selective byPlace // the statements that mention a tool, or the resource in a condition
	upstreams map[string]*toolSorter
}

// ToolClasses returns the classes under this version. They are worked out as they are needed.
func (v Version) ToolClasses() *ToolClasses {
	t := &ToolClasses{c: v.compiled, selective: byPlace{}, upstreams: map[string]*toolSorter{}}
	isTool := func(uid types.EntityUID) bool { return uid.Type == typeTool }
	for _, held := range t.c.byPrincipal {
		for at, list := range held {
			for _, s := range list {
				if s.testsItem || slices.ContainsFunc(s.allEntities, isTool) {
					t.selective[at] = append(t.selective[at], s)
				}
			}
		}
	}
	return t
}

// Of returns the number of a tool's class. The classes of each upstream are numbered from 0, in the order in which they are asked for.
func (t *ToolClasses) Of(upstream, tool string) int {
	sorter := t.upstreams[upstream]
	if sorter == nil {
		sorter = newToolSorter(t.selective.appendAt(nil, t.c.placesOf(upstream)))
		t.upstreams[upstream] = sorter
	}
	class, ok := sorter.byTool[tool]
	if ok {
		return class
	}
	traits := sorter.traitsOf(t.c, Request{Action: actionCallTool, Upstream: upstream, Item: tool})
	if class, ok = sorter.byTraits[traits]; !ok {
		class = len(sorter.byTraits)
		sorter.byTraits[traits] = class
	}
	sorter.byTool[tool] = class
	return class
}

// toolSorter has the classes of one upstream, and the tests by which its statements select tools.
type toolSorter struct {
	named    map[types.EntityUID]bool
	patterns []types.Pattern // of resource.name
	// hasOtherTests is set if a statement uses the resource in a way that is not understood here. Each tool then has its own class.
	hasOtherTests bool
	byTraits      map[toolTraits]int
	byTool        map[string]int
}

// toolTraits is all that the statements of an upstream can learn about a tool.
type toolTraits struct {
	own                   types.EntityUID // set if the tool is in a class of its own
	matches               string          // '0' or '1' for each pattern
	readOnly, destructive bool
}

func newToolSorter(statements sources) *toolSorter {
	sorter := &toolSorter{named: map[types.EntityUID]bool{}, byTraits: map[toolTraits]int{}, byTool: map[string]int{}}
	for _, s := range statements.inOrder() {
		for _, uid := range s.allEntities {
			sorter.named[uid] = true
		}
		for _, condition := range s.tree.Conditions {
			ast.Inspect(ast.NewNode(condition.Body), sorter.addTest)
		}
	}
	return sorter
}

// addTest records how an expression selects tools, and reports whether its operands must be examined too.
func (s *toolSorter) addTest(n ast.IsNode) bool {
	if like, ok := n.(ast.NodeTypeLike); ok && isResourceAttribute(like.Arg, attrName) {
		s.patterns = append(s.patterns, like.Value)
		return false
	}
	s.hasOtherTests = s.hasOtherTests || isResource(n)
	return !isResourceAttribute(n, attrUpstream) && !comparesResourceWithLiterals(n)
}

// comparesResourceWithLiterals reports whether an expression compares the resource with a type or with literals.
func comparesResourceWithLiterals(n ast.IsNode) bool {
	switch v := n.(type) {
	case ast.NodeTypeEquals:
		return isResource(v.Left) && literals(v.Right) != nil
	case ast.NodeTypeIn:
		return isResource(v.Left) && literals(v.Right) != nil
	case ast.NodeTypeIs:
		return isResource(v.Left)
	case ast.NodeTypeIsIn:
		return isResource(v.Left) && literals(v.Entity) != nil
	}
	return false
}

func (s *toolSorter) traitsOf(c *compiled, r Request) toolTraits {
	if uid := resourceUID(r); s.hasOtherTests || s.named[uid] || r.Item == "" { // a survey takes an empty name for all tools
		return toolTraits{own: uid}
	}
	matches := slices.Repeat([]byte{'0'}, len(s.patterns))
	for i, pattern := range s.patterns {
		if pattern.Match(types.String(r.Item)) {
			matches[i] = '1'
		}
	}
	readOnly, destructive := c.hints(&r)
	return toolTraits{matches: string(matches), readOnly: readOnly, destructive: destructive}
}
