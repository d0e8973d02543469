package policy

import (
	"slices"
	"strconv"
	"strings"

	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
	"github.com/cedar-policy/cedar-go/x/exp/eval"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Reference is a name in Cedar text.
type Reference struct {
	// Type is an entity type, such as Agent or Tool, TypeToolPattern or TypeApprover.
	Type, ID     string
	Line, Column int
	InForbid     bool
}

// TypeToolPattern is the type of a Reference that compares resource.name with a string or pattern. Its ID has the form UPSTREAM/TOOL.
const TypeToolPattern = "ToolPattern"

// TypeApprover is the type of a Reference to the role that an @approval annotation names.
const TypeApprover = "Approver"

// References returns the entities, approvers and tool names that Cedar text refers to.
func References(name, text string) (found []Reference, err error) {
	list, err := parse(name, text)
	for _, one := range list {
		tree := (*ast.Policy)(one.AST())
		add := func(kind, id, word string) {
			line, column := positionOf(word, text, one)
			found = append(found, Reference{kind, id, line, column, tree.Effect == ast.EffectForbid})
		}
		for _, uid := range unique(entitiesIn(tree)) {
			add(string(uid.Type), string(uid.ID), `"`+string(uid.ID)+`"`)
		}
		if role := approverOf(one); role != "" && role != policytext.ApproverUser {
			add(TypeApprover, role, `"`+role+`"`)
		}
		if scopeOf(tree.Action) != types.NewEntityUID(typeAction, "tools/call") && scopeOf(tree.Resource).Type != typeTool {
			continue // the name may be that of a prompt or resource, which the gateway does not record
		}
		upstream := "*"
		if scope := scopeOf(tree.Resource); scope.Type == typeUpstream && scope.ID != "" {
			upstream = string(scope.ID)
		}
		for _, pattern := range comparedNames(tree) {
			add(TypeToolPattern, upstream+"/"+pattern, `"`+pattern+`"`)
		}
	}
	return found, err
}

// NamesProvider reports whether valid Cedar text uses the entity type Provider.
func NamesProvider(text string) (found bool) {
	if !strings.Contains(text, string(typeProvider)) {
		return false
	}
	list, _ := parse("", text)
	for _, one := range list {
		tree := (*ast.Policy)(one.AST())
		found = found || slices.ContainsFunc(entitiesIn(tree), func(uid types.EntityUID) bool { return uid.Type == typeProvider })
		ast.Inspect(eval.PolicyToNode(tree), func(n ast.IsNode) bool {
			switch v := n.(type) {
			case ast.NodeTypeIs:
				found = found || v.EntityType == typeProvider
			case ast.NodeTypeIsIn:
				found = found || v.EntityType == typeProvider
			}
			return !found
		})
	}
	return found
}

// HasBroadPermit reports whether a permit of the policy can apply to agents or upstreams that it does not name.
func HasBroadPermit(p *raftfsm.Policy) bool {
	all, _ := statements(p) // the text was parsed before it was stored
	return slices.ContainsFunc(all, func(s *statement) bool {
		anyAgent := (s.principal.ID == "" && (s.principal.Type == "" || s.principal.Type == typeAgent)) || s.principal.Type == typeLabel
		return !s.forbid && (anyAgent || slices.ContainsFunc(s.places, func(p place) bool { return p.upstream == "" }))
	})
}

// comparedNames returns the strings and patterns that a policy compares with resource.name.
func comparedNames(p *ast.Policy) (names []string) {
	add := func(subject ast.IsNode, quoted []byte) {
		if name, err := strconv.Unquote(string(quoted)); err == nil && name != "" && isResourceAttribute(subject, attrName) {
			names = append(names, name)
		}
	}
	addLiteral := func(subject, n ast.IsNode) {
		if literal, ok := n.(ast.NodeValue); ok {
			add(subject, literal.Value.MarshalCedar())
		}
	}
	ast.Inspect(bodies(p), func(n ast.IsNode) bool {
		switch v := n.(type) {
		case ast.NodeTypeLike:
			add(v.Arg, v.Value.MarshalCedar())
		case ast.NodeTypeEquals:
			addLiteral(v.Left, v.Right)
			addLiteral(v.Right, v.Left)
		case ast.NodeTypeContains:
			set, _ := v.Left.(ast.NodeTypeSet)
			for _, element := range set.Elements {
				addLiteral(v.Right, element)
			}
		}
		return true
	})
	return names
}

// FullToolName returns the upstream's own name for a tool whose name /mcp has shortened. It returns any other name unchanged.
func FullToolName(v raftfsm.View, upstream, tool string) string {
	if _, exists := v.Tool(upstream, tool); exists || upstream == "" || !toolname.MayBeShortened(tool) || strings.Contains(tool, "*") {
		return tool
	}
	for t := range v.Tools(upstream) {
		if toolname.Selects(raftfsm.ToolID(upstream, tool), upstream, t.Name) {
			return t.Name
		}
	}
	return tool
}
