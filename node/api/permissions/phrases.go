package permissions

import (
	"fmt"
	"slices"
	"strings"
)

// someOf joins the first names of a list that has total entries.
func someOf(names []string, total int) string {
	const most = 12
	if total > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), total-most)
	}
	if last := len(names) - 1; last > 0 {
		return strings.Join(names[:last], ", ") + " and " + names[last]
	}
	return strings.Join(names, "")
}

func describePolicies(names []string) string {
	names = sortedSet(names)
	if len(names) == 1 {
		return "policy " + names[0]
	}
	return "the policies " + someOf(names, len(names))
}

// Selection is a part of the items of a rule, such as "all tools", or "the prompt" with its name. The names are kept apart from the
// words, so that a page can mark them.
type Selection struct {
	Words string
	Names []string
}

// SelectionsOf puts the items of a rule at one upstream into words. The names lack their upstream.
func SelectionsOf(tools, prompts, resources []string) (parts []Selection) {
	if slices.Contains(tools, "*") && slices.Contains(prompts, "*") && slices.Contains(resources, "*") {
		return []Selection{{Words: "all tools, prompts and resources"}}
	}
	add := func(kind string, names []string) {
		switch {
		case len(names) == 0:
		case slices.Contains(names, "*"):
			parts = append(parts, Selection{Words: "all " + kind + "s"})
		case len(names) == 1 && !strings.Contains(names[0], "*"):
			parts = append(parts, Selection{"the " + kind, names})
		default:
			parts = append(parts, Selection{"the " + kind + "s", names})
		}
	}
	add("tool", tools)
	add("prompt", prompts)
	add("resource", resources)
	return parts
}

// DescribeItems returns SelectionsOf as plain text, such as "all tools; the prompt summary".
func DescribeItems(tools, prompts, resources []string) string {
	var parts []string
	for _, s := range SelectionsOf(tools, prompts, resources) {
		if len(s.Names) > 0 {
			s.Words += " " + someOf(s.Names, len(s.Names))
		}
		parts = append(parts, s.Words)
	}
	return strings.Join(parts, "; ")
}

// describe puts an outcome into sentences. total is the number of items, of which two are not tools. denied has the tools that were denied
// before too, without which "any other tool" would say too much.
func (o *AccessOutcome) describe(total int, denied []string) string {
	if len(o.Allowed)+len(o.Conditional)+len(o.AfterApproval) == 0 {
		if o.IsChanged {
			return "Loses all access to this server."
		}
		return "Still has no access to this server."
	}
	var sentences, ofOtherTools []string // "all other tools" must follow the named ones
	add := func(format string, labels []string) {
		tools := slices.Index(labels, anyOtherTool) + 1
		switch {
		case len(labels) == 0:
			return
		case len(labels) == total:
			labels = []string{"everything"}
		case tools == total-2:
			labels = append([]string{"all tools"}, labels[tools:]...)
		case tools > 0:
			labels = append([]string{"all other tools"}, labels[tools:]...)
			ofOtherTools = []string{fmt.Sprintf(format, someOf(labels, len(labels)))}
			return
		}
		sentences = append(sentences, fmt.Sprintf(format, someOf(labels, len(labels))))
	}
	if !slices.Contains(denied, anyOtherTool) {
		add("May still not use %s.", denied)
	}
	add("Loses %s.", o.Lost)
	add("Needs approval for %s.", o.AfterApproval)
	add("May use %s under conditions.", o.Conditional)
	add("May use %s.", o.Allowed)
	sentences = append(sentences, ofOtherTools...)
	if !o.IsChanged {
		sentences = append(sentences, "That is as before.")
	}
	return strings.Join(sentences, " ")
}
