package adminconsole

import (
	"slices"
	"strings"
)

type menuGroup struct {
	Heading string
	Items   []menuItem
}

type menuItem struct{ Label, Path string }

// Menu returns the menu entries. Only teams do not see those that they may not open.
func (q *request) Menu() []menuGroup {
	groups := []menuGroup{
		{"", []menuItem{{"Overview", ""}, {"Approvals", "approvals"}}},
		{"Activity", []menuItem{{"Usage", "usage"}, {"Audit", "audit"}, {"History", "history"}}},
		{"Who may use what", []menuItem{
			{"Access", "access"},
			{"Agents", "agents"},
			{"Users", "users"},
			{"Groups", "groups"},
			{"Policies", "policies"},
			{"Redactions", "resources/redactions"},
			{"Checks", "resources/checks"},
		}},
		{"MCP", []menuItem{
			{"Upstreams", "upstreams"},
			{"Credentials", "credentials"},
			{"Tools", "tools"},
			{"Tool sets", "resources/toolsets"},
			{"Try a call", "try"},
		}},
		{"Cluster", []menuItem{{"Sign-in", "providers"}, {"Nodes", "nodes"}, {"Keys and backup", "keys"}, {"Settings", "settings"}}},
	}
	for i, g := range groups {
		groups[i].Items = slices.DeleteFunc(g.Items, func(item menuItem) bool { return q.team != nil && q.Why("GET "+item.Path) != "" })
	}
	return groups
}

// IsInSection reports whether the current page belongs to the menu entry with this path.
func (q *request) IsInSection(path string) bool {
	section := func(path string) string {
		first, _, _ := strings.Cut(strings.TrimPrefix(path, "resources/"), "/")
		return first
	}
	return section(path) == section(strings.TrimPrefix(q.r.URL.Path, Path))
}
