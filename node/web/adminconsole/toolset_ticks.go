package adminconsole

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
)

// A tick is a part of a tool set that a checkbox can stand for: UPSTREAM for a whole server, or UPSTREAM/TOOL for one tool. Patterns,
// labels, prompts and resources are no ticks, and the functions in this file leave them as they are.

// removeTicks returns a copy of spec without the ticks for which remove returns true. It calls remove for every tick.
func removeTicks(spec manifest.ToolsetSpec, remove func(tick string) bool) (rest manifest.ToolsetSpec) {
	isRemoved := func(id string) bool { return id != "" && !toolname.IsPattern(id) && remove(id) }
	for _, c := range spec.Include {
		switch {
		case len(c.Labels) > 0:
		case selectsEverything(c):
			if isRemoved(c.Upstream) {
				continue
			}
		default:
			c.Tools = slices.DeleteFunc(slices.Clone(c.Tools), func(name string) bool { return isRemoved(includedTool(c.Upstream, name)) })
			if selectsEverything(c) { // without its last tool, the entry would select the whole server
				continue
			}
		}
		rest.Include = append(rest.Include, c)
	}
	rest.Items = slices.DeleteFunc(slices.Clone(spec.Items), func(item manifest.ToolsetItem) bool { return isRemoved(item.Tool) })
	return rest
}

func selectsEverything(c manifest.ToolsetChoice) bool {
	return len(c.Tools)+len(c.Prompts)+len(c.Resources) == 0
}

// includedTool returns a name from spec.include as UPSTREAM/TOOL, or "" if the name can be read in more than one way.
func includedTool(upstream, name string) string {
	_, _, hasUpstream := toolname.Split(name)
	switch {
	case upstream != "" && !hasUpstream:
		return upstream + "/" + name
	case upstream == "" && hasUpstream && !toolname.MayBeShortened(name):
		return toolname.Canonical(name)
	}
	return ""
}

// splitTicks separates a tool set into its ticks and everything else.
func splitTicks(spec manifest.ToolsetSpec) (ticks map[string]bool, rest manifest.ToolsetSpec) {
	ticks = map[string]bool{}
	rest = removeTicks(spec, func(tick string) bool {
		ticks[tick] = true
		return true
	})
	return ticks, rest
}

// tickChange holds the boxes that the user has changed. The form writes only those, so it keeps the ticks that it did not show, and
// those that a colleague has changed since it was opened.
type tickChange struct{ added, removed []string }

func compareTicks(before, after []string) tickChange {
	return tickChange{added: subtract(after, before), removed: subtract(before, after)}
}

// subtract returns the names that are not among others, sorted and once each.
func subtract(names, others []string) []string {
	others = slices.Sorted(slices.Values(others))
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(names))), func(name string) bool {
		_, isFound := slices.BinarySearch(others, name)
		return isFound
	})
}

func (c tickChange) applyTo(spec manifest.ToolsetSpec) manifest.ToolsetSpec {
	spec = removeTicks(spec, func(tick string) bool { return slices.Contains(c.removed, tick) })
	present, _ := splitTicks(spec)
	for _, tick := range c.added {
		switch {
		case present[tick]:
		case strings.Contains(tick, "/"):
			spec.Items = append(spec.Items, manifest.ToolsetItem{Tool: tick})
		default:
			spec.Include = append(spec.Include, manifest.ToolsetChoice{Upstream: tick})
		}
	}
	return spec
}

// describe says what the change does to a tool set.
func (c tickChange) describe(spec manifest.ToolsetSpec) string {
	var sentences []string
	if len(c.added) > 0 {
		sentences = append(sentences, "This adds "+allOf(c.added, tickPhrase).text()+".")
	}
	if len(c.removed) > 0 {
		sentences = append(sentences, "This removes "+allOf(c.removed, tickPhrase).text()+".")
	}
	for _, item := range spec.Items {
		if item != (manifest.ToolsetItem{Tool: item.Tool}) && slices.Contains(c.removed, item.Tool) {
			sentences = append(sentences, "The name, description or other setting that the set gives "+item.Tool+" is removed too.")
		}
	}
	return strings.Join(sentences, " ")
}

func tickPhrase(tick string) phrase {
	if strings.Contains(tick, "/") {
		return named(tick)
	}
	return say("all").then(" of ", upstreamPhrase(tick))
}
