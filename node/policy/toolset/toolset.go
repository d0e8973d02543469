// Package toolset determines which items belong to a tool set, and under which names. Policies still decide who may use them.
package toolset

import (
	"cmp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/mcp/resourceuri"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Kind is the type of an item in a tool set.
type Kind int

// The kinds of items. Templates and skills count as resources.
const (
	Tool Kind = iota
	Prompt
	Resource
)

// SplitItem splits an item into its kind, its upstream, and its name or URI at that upstream.
func SplitItem(i raftfsm.ToolsetItem) (kind Kind, upstream, name string) {
	switch {
	case i.Prompt != "":
		kind = Prompt
	case i.Resource != "":
		kind = Resource
	}
	upstream, name, _ = strings.Cut(cmp.Or(i.Tool, i.Prompt, i.Resource), "/")
	return kind, upstream, name
}

// MatchesUpstream reports whether an entry in a tool set's spec.include matches an upstream, by name and labels. An entry with
// neither matches the upstreams that its tools name.
func MatchesUpstream(c raftfsm.ToolsetChoice, u *raftfsm.Upstream) bool {
	for key, value := range c.Labels {
		if has, ok := u.Labels[key]; !ok || has != value {
			return false
		}
	}
	if c.Upstream == "" && len(c.Labels) == 0 && len(c.Tools) > 0 {
		return slices.ContainsFunc(c.Tools, func(name string) bool { return toolname.SelectsUpstream(name, u.Name) })
	}
	return c.Upstream == "" || toolname.Match(c.Upstream, u.Name)
}

// Covers reports whether the set can contain any item of the upstream.
func Covers(s *raftfsm.Toolset, u *raftfsm.Upstream) bool {
	return slices.ContainsFunc(s.Include, func(c raftfsm.ToolsetChoice) bool { return MatchesUpstream(c, u) }) ||
		slices.ContainsFunc(s.Items, func(i raftfsm.ToolsetItem) bool {
			_, upstream, _ := SplitItem(i)
			return toolname.Match(upstream, u.Name)
		})
}

// Find reports whether a tool, prompt or resource is in the tool set. If spec.items lists it, Find also returns that entry.
func Find(s *raftfsm.Toolset, kind Kind, u *raftfsm.Upstream, name string) (item raftfsm.ToolsetItem, in bool) {
	if item, in = findExact(s, kind, u, name); kind != Resource || !in {
		return item, in
	}
	return item, resourceuri.Parse(name).IsAllowed(func(form string) resourceuri.Verdict {
		if _, in := findExact(s, kind, u, form); in {
			return resourceuri.Allowed
		}
		return resourceuri.Unmatched
	})
}

func findExact(s *raftfsm.Toolset, kind Kind, u *raftfsm.Upstream, name string) (item raftfsm.ToolsetItem, in bool) {
	for _, i := range s.Items {
		if k, upstream, own := SplitItem(i); k == kind && upstream == u.Name && own == name {
			return i, true
		}
	}
	selects := func(pattern string) bool { return toolname.Match(pattern, name) }
	if kind != Resource {
		for _, i := range s.Items { // a second pass, because an entry for this very item wins over a pattern
			if id := [...]string{Tool: i.Tool, Prompt: i.Prompt}[kind]; toolname.Selects(id, u.Name, name) {
				return i, true
			}
		}
		selects = func(pattern string) bool { return toolname.SelectsWithin(pattern, u.Name, name) }
	}
	return item, slices.ContainsFunc(s.Include, func(c raftfsm.ToolsetChoice) bool {
		patterns := [...][]string{Tool: c.Tools, Prompt: c.Prompts, Resource: c.Resources}[kind]
		whole := len(c.Tools)+len(c.Prompts)+len(c.Resources) == 0
		return MatchesUpstream(c, u) && (whole || slices.ContainsFunc(patterns, selects))
	})
}

// ResolveAlias returns the upstream and original name of the item that the tool set presents under the name shown.
func ResolveAlias(s *raftfsm.Toolset, kind Kind, shown string) (upstream, name string, ok bool) {
	for _, i := range s.Items {
		if k, upstream, name := SplitItem(i); k == kind && i.Name != "" && i.Name == shown {
			return upstream, name, true
		}
	}
	return "", "", false
}
