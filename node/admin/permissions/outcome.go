package permissions

import (
	"cmp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func addToCrowd(c *wire.Crowd, who wire.NamedGrantee) {
	const most = 200
	c.Count++
	if len(c.Callers) < most {
		c.Callers = append(c.Callers, who)
	}
}

// item is one thing at an upstream whose access is compared.
type item struct {
	// A pattern as a name stands for the tools that it matches and that no narrower item names. An empty name stands for all items.
	action, name string
	isTarget     bool
}

func (i item) label() string {
	if i.name == "*" {
		return anyOtherTool
	}
	kind, _, _ := strings.Cut(i.action, "/")
	return cmp.Or(i.name, kind)
}

const anyOtherTool = "any other tool"

func (t target) items() (items []item) {
	for _, name := range t.tools {
		items = append(items, item{action: callTool, name: name})
	}
	if t.others != nil {
		items = append(items, item{action: "prompts/get"}, item{action: "resources/read"})
	}
	return items
}

// itemsAt returns the items of the target's upstream. Besides the listed tools, they have those that the target and the policies name,
// because a new upstream has not listed any.
func (in Inspector) itemsAt(t target) []item {
	names := slices.Clone(t.tools)
	for tool := range in.View.Tools(t.upstream) {
		names = append(names, tool.Name)
	}
	for p := range in.View.Policies() {
		for _, rule := range p.Rules {
			for _, id := range rule.Tools {
				if upstream, name, _ := strings.Cut(id, "/"); toolname.Match(upstream, t.upstream) {
					names = append(names, name)
				}
			}
		}
	}
	names = slices.DeleteFunc(sortedSet(names), func(name string) bool { return name == "*" })
	items := target{tools: append(names, "*"), others: []string{"*"}}.items()
	for i, it := range items {
		items[i].isTarget = t.covers(raftfsm.ToolID(t.upstream, it.name), it.action == callTool)
	}
	return items
}

// audience is equal for subjects whose outlooks at an upstream are equal.
func (s *subject) audience(upstream string) string {
	if shared, ok := s.survey.Audience(upstream); ok {
		return "shared " + shared
	}
	return s.String()
}

// outlooksOf returns how a caller's calls of each item are decided at present.
func (in Inspector) outlooksOf(s *subject, upstream string, items []item) []policy.Outlook {
	outlooks := slices.Repeat([]policy.Outlook{{Verdict: policytext.Denied}}, len(items))
	if !s.survey.MayConcern(upstream) {
		return outlooks
	}
	survey := s.survey.ForNow()
	all := survey.Outlook(callTool, upstream, "")
	isUniform := all.Verdict == policytext.Allowed && len(all.Clauses) == 1
	outlookOf := in.toolOutlooks(survey, upstream)
	for i, it := range items {
		switch {
		case it.action != callTool:
			outlooks[i] = survey.Outlook(it.action, upstream, it.name)
		case isUniform:
			outlooks[i] = all
		default:
			outlooks[i] = outlookOf(it.name)
		}
	}
	return outlooks
}

// permitsOf names the policies with a permit for the caller and a part of the target, even if a forbid overrides it.
func (in Inspector) permitsOf(s *subject, t target) (names []string) {
	items := slices.DeleteFunc(in.itemsAt(t), func(it item) bool { return !it.isTarget })
	if slices.Contains(t.tools, "*") {
		items = append(items, item{action: callTool}) // Cedar can name tools that are not listed
	}
	for _, o := range in.outlooksOf(s, t.upstream, items) {
		names = append(names, policiesWith(o, policytext.EffectPermit)...)
	}
	return names
}

func policiesWith(o policy.Outlook, effect string) (names []string) {
	for _, c := range o.Clauses {
		if c.Effect == effect {
			names = append(names, c.Policy)
		}
	}
	return names
}

func newOutcome(items []item, before, after []policy.Outlook) *wire.AccessOutcome {
	o := &wire.AccessOutcome{}
	lists := map[string]*[]string{
		policytext.Allowed: &o.Allowed, policytext.Conditional: &o.Conditional, policytext.AfterApproval: &o.AfterApproval,
		policytext.Denied: &o.Lost,
	}
	var denied []string
	for i, it := range items {
		verdict := after[i].Verdict
		isChanged := before[i].Verdict != verdict
		if isChanged || verdict != policytext.Denied {
			*lists[verdict] = append(*lists[verdict], it.label())
		} else if it.action == callTool {
			denied = append(denied, it.label())
		}
		o.IsChanged = o.IsChanged || isChanged
	}
	o.Description = describeOutcome(o, len(items), denied)
	return o
}
