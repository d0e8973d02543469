package policy

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/cedar-policy/cedar-go/x/exp/ast"
	"github.com/cedar-policy/cedar-go/x/exp/eval"

	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// This file finds the restrictions that name tools exactly. Such a restriction stops applying when its tool is renamed, which review.go
// guards against.

// toolRestriction is a forbid, an exception in a permit, either side of a rule with `after`, a redaction, a check or an upstream's
// toolLimits.
type toolRestriction struct {
	source   string    // such as "policy no-deletes"
	tools    []string  // names as for toolname.SelectsWithin, none of which has a pattern for the tool
	end      time.Time // zero if the restriction has no end date
	isSwitch bool
}

func (r toolRestriction) isInForce(now time.Time) bool { return r.end.IsZero() || now.Before(r.end) }

func (r toolRestriction) names(upstream, tool string) bool {
	return slices.ContainsFunc(r.tools, func(name string) bool { return toolname.SelectsWithin(name, upstream, tool) })
}

// namedTools holds the restrictions by upstream. It is immutable. Redactions and checks change without the policies, so it has its own
// watches.
type namedTools struct {
	index      uint64
	watches    []raftfsm.Watch
	byUpstream map[string][]toolRestriction
}

// namedToolsAt returns the restrictions of a view that has the policies of c.
func (c *compiled) namedToolsAt(v raftfsm.View) *namedTools {
	n := c.namedTools.Load()
	if n == nil || n.index > v.Index() || slices.ContainsFunc(n.watches, raftfsm.Watch.Fired) {
		n = c.findNamedTools(v)
		c.namedTools.Store(n)
	}
	return n
}

func (c *compiled) findNamedTools(v raftfsm.View) *namedTools {
	n := &namedTools{
		index: v.Index(), watches: []raftfsm.Watch{v.WatchRedactions(), v.WatchChecks()}, byUpstream: map[string][]toolRestriction{},
	}
	var all []string
	for u := range v.Upstreams() {
		all = append(all, u.Name)
		n.add(toolRestriction{source: "toolLimits of server " + u.Name, tools: slices.Sorted(maps.Keys(u.ToolLimits))}, []string{u.Name})
	}
	orAll := func(upstreams []string) []string {
		if len(upstreams) == 0 {
			return all
		}
		return upstreams
	}
	for _, s := range c.restricting {
		name, _, _ := strings.Cut(s.id, "#")
		n.add(toolRestriction{"policy " + name, s.restrictedTools, s.end, IsNameOfSwitch(name)}, c.upstreamsOf(s, all))
		if s.after != nil {
			n.add(toolRestriction{"policy " + name, s.after.Tools, s.end, false}, all)
		}
	}
	for r := range v.Redactions() {
		n.add(toolRestriction{source: "redaction " + r.Name, tools: r.Tools}, orAll(r.Upstreams))
	}
	for check := range v.Checks() {
		if !check.Shadow {
			n.add(toolRestriction{source: "check " + check.Name, tools: check.Tools}, orAll(check.Upstreams))
		}
	}
	return n
}

// add lists a restriction under those of the upstreams at which it names a tool exactly.
func (n *namedTools) add(r toolRestriction, upstreams []string) {
	for _, upstream := range upstreams {
		here := toolRestriction{source: r.source, end: r.end, isSwitch: r.isSwitch}
		for _, name := range r.tools {
			if isExactAt(name, upstream) {
				here.tools = append(here.tools, name)
			}
		}
		if len(here.tools) > 0 {
			n.byUpstream[upstream] = append(n.byUpstream[upstream], here)
		}
	}
}

func isExactAt(name, upstream string) bool {
	if pattern, tool, isQualified := toolname.Split(name); isQualified && toolname.Match(pattern, upstream) {
		return !toolname.IsPattern(tool)
	}
	// A tool's own name may look like UPSTREAM__TOOL. One with a slash is far more likely to name the tool of another upstream.
	return !toolname.IsPattern(name) && !strings.Contains(name, "/")
}

// upstreamsOf returns those of all upstreams at which a statement can apply.
func (c *compiled) upstreamsOf(s *source, all []string) (upstreams []string) {
	for _, p := range s.places {
		if p.upstream == "" {
			return slices.DeleteFunc(slices.Clone(all), func(upstream string) bool {
				return !slices.ContainsFunc(c.placesOf(upstream), func(p place) bool { return slices.Contains(s.places, p) })
			})
		}
		upstreams = append(upstreams, p.upstream)
	}
	return upstreams
}

// restrictedToolsOf returns the names and patterns of the tools that a forbid selects, or that a permit makes an exception of, as
// UPSTREAM/TOOL. It leaves out the tools that a forbid spares or a permit selects, because a new name takes no restriction from them.
func restrictedToolsOf(p *ast.Policy) []string {
	if action := scopeOf(p.Action); action.ID != "" && action.ID != actionCallTool {
		return nil
	}
	return unique(selectedTools(eval.PolicyToNode(p).AsIsNode(), p.Effect == ast.EffectForbid))
}

// selectedTools returns the tools for whose names a condition tends to have the wanted value.
func selectedTools(n ast.IsNode, wanted bool) (tools []string) {
	switch v := n.(type) {
	case ast.NodeTypeAnd:
		return append(selectedTools(v.Left, wanted), selectedTools(v.Right, wanted)...)
	case ast.NodeTypeOr:
		return append(selectedTools(v.Left, wanted), selectedTools(v.Right, wanted)...)
	case ast.NodeTypeNot:
		return selectedTools(v.Arg, !wanted)
	case ast.NodeTypeNotEquals:
		return selectedTools(ast.NodeTypeEquals(v), !wanted)
	case ast.NodeTypeIfThenElse:
		return slices.Concat(selectedTools(v.If, true), selectedTools(v.If, false), selectedTools(v.Then, wanted), selectedTools(v.Else, wanted))
	}
	if !wanted {
		return nil
	}
	leaf := &ast.Policy{
		Principal: ast.ScopeTypeAll{}, Action: ast.ScopeTypeAll{}, Resource: ast.ScopeTypeAll{},
		Conditions: []ast.ConditionType{{Condition: ast.ConditionWhen, Body: n}},
	}
	for _, uid := range entitiesIn(leaf) {
		if uid.Type == typeTool {
			tools = append(tools, string(uid.ID))
		}
	}
	for _, name := range comparedNames(leaf) {
		tools = append(tools, "*/"+name)
	}
	return tools
}
