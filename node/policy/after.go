package policy

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/cedar-policy/cedar-go"
	"github.com/cedar-policy/cedar-go/types"

	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/internal/timetext"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A deny rule with `after` applies only if the caller has recently used one of its items. Cedar has no access to earlier calls, so such a
// rule becomes an ordinary forbid whose annotations hold the trigger. This file translates and matches triggers, and guard.go decides the
// calls that they guard.

// The annotations of a trigger. Each list of items is separated by spaces.
const (
	afterToolsAnnotation     = "afterTools"
	afterPromptsAnnotation   = "afterPrompts"
	afterResourcesAnnotation = "afterResources"
	withinAnnotation         = "within"
)

// afterComment precedes such a forbid. It begins like the mark that `sallyport get` appends to a translation. A client of 0.7.0, which
// drops `after` from the rule, therefore does not recognize its own mark and sends the text back, which the node then refuses.
const afterComment = "// Generated from spec.deny with after, which needs Sallyport 0.8.0 or later.\n"

// trigger is the `after` of a rule.
type trigger struct {
	raftfsm.PolicyAfter
	annotations string // equal for equal triggers
}

// writeAfter translates the `after` of a rule, which may be nil.
func writeAfter(after *raftfsm.PolicyAfter) string {
	if after == nil {
		return ""
	}
	escaper := strings.NewReplacer("%", "%25", " ", "%20")
	text := afterComment
	add := func(annotation string, ids []string) {
		escaped := make([]string, len(ids))
		for i, id := range ids {
			escaped[i] = escaper.Replace(id)
		}
		if len(ids) > 0 {
			text += fmt.Sprintf("@%s(%s) ", annotation, types.String(strings.Join(escaped, " ")).MarshalCedar())
		}
	}
	add(afterToolsAnnotation, after.Tools)
	add(afterPromptsAnnotation, after.Prompts)
	add(afterResourcesAnnotation, after.Resources)
	return fmt.Sprintf("%s@%s(%q)\n", text, withinAnnotation, timetext.FormatDuration(after.Within()))
}

// triggerOf undoes writeAfter. It returns nil for a statement without a trigger, which then always applies.
func triggerOf(p *cedar.Policy) *trigger {
	annotations := p.Annotations()
	within, err := timetext.Duration(string(annotations[withinAnnotation]))
	if err != nil || p.Effect() != cedar.Forbid {
		return nil
	}
	unescaper := strings.NewReplacer("%25", "%", "%20", " ")
	read := func(annotation types.AnnotationKey) (ids []string) {
		for id := range strings.FieldsFuncSeq(string(annotations[annotation]), func(c rune) bool { return c == ' ' }) {
			ids = append(ids, unescaper.Replace(id))
		}
		return ids
	}
	after := raftfsm.PolicyAfter{
		Tools: read(afterToolsAnnotation), Prompts: read(afterPromptsAnnotation), Resources: read(afterResourcesAnnotation),
		WithinMillis: within.Milliseconds(),
	}
	return &trigger{after, writeAfter(&after)}
}

// HasAfterAnnotation reports whether Cedar text has a statement that was translated from a rule with `after`.
func HasAfterAnnotation(text string) bool {
	if !strings.Contains(text, "@after") {
		return false
	}
	list, _ := parse("", text)
	return slices.ContainsFunc(list, func(p *cedar.Policy) bool {
		t := triggerOf(p)
		return t != nil && len(t.Items()) > 0
	})
}

// key is equal for equal triggers. t may be nil.
func (t *trigger) key() string {
	if t == nil {
		return ""
	}
	return t.annotations
}

// matches reports whether the use of an item sets off the trigger. The method of an extension does so only if the trigger names all tools,
// prompts and resources of its upstream, just as only such a rule denies it.
func (t *trigger) matches(item raftfsm.MarkedItem) bool {
	lists := func(ids []string, name string) bool {
		return slices.ContainsFunc(ids, func(id string) bool {
			upstream, pattern, _ := strings.Cut(id, "/")
			return toolname.Match(upstream, item.Upstream) && (item.Action == "" || toolname.Match(pattern, name))
		})
	}
	switch item.Action {
	case "":
		return lists(t.Tools, "") || lists(t.Prompts, "") || lists(t.Resources, "")
	case actionCallTool:
		return lists(t.Tools, item.Name)
	case "prompts/get":
		return lists(t.Prompts, item.Name)
	case "resources/read":
		return lists(t.Resources, item.Name)
	}
	return lists(t.Tools, "") && lists(t.Prompts, "") && lists(t.Resources, "")
}

// Windows holds the shortest times for which enforced policies, and policies in shadow mode, remember the use of an item. Zero means that
// none does.
type Windows struct{ Enforced, Shadow time.Duration }

// WindowsOf says for how long the rules remember the use of an item. That does not depend on the caller, who may join a rule's group
// between two calls.
func (v Version) WindowsOf(item raftfsm.MarkedItem, now time.Time) (w Windows) {
	for _, s := range v.compiled.triggersAt[item.Upstream] {
		if s.hasEnded(now) || !s.after.matches(item) {
			continue
		}
		shortest := &w.Enforced
		if s.shadow {
			shortest = &w.Shadow
		}
		if *shortest == 0 || s.after.Within() < *shortest {
			*shortest = s.after.Within()
		}
	}
	return w
}

// RemembersCallsTo reports whether some rule's `after` names an item of an upstream.
func (v Version) RemembersCallsTo(upstream string) bool {
	return v.compiled.triggersAt[upstream] != nil
}

// indexTriggers lists one statement of each rule with `after` under each upstream that it names.
func (c *compiled) indexTriggers(v raftfsm.View, statements sources) {
	if len(statements) == 0 {
		return
	}
	statements = slices.CompactFunc(statements, func(a, b *source) bool {
		return a.after.key() == b.after.key() && a.shadow == b.shadow && a.end.Equal(b.end)
	})
	c.triggersAt = map[string]sources{}
	for u := range v.Upstreams() {
		for _, s := range statements {
			if s.after.matches(raftfsm.MarkedItem{Upstream: u.Name}) {
				c.triggersAt[u.Name] = append(c.triggersAt[u.Name], s)
			}
		}
	}
}
