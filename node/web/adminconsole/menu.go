package adminconsole

import (
	"slices"
	"strings"
)

// menuEntry is a group of pages, which it shows as tabs. It opens the first of them.
type menuEntry struct {
	Label string
	Icon  string // an SVG path in a square of 18
	Tabs  []tab
}

type tab struct{ Label, Path string }

func menuEntries() []menuEntry {
	return []menuEntry{
		{"Overview", "M2.5 2.5h5v5h-5zM10.5 2.5h5v5h-5zM2.5 10.5h5v5h-5zM10.5 10.5h5v5h-5z", []tab{{"Overview", ""}}},
		{"Servers", "M2 2.5h14v5H2zM2 10.5h14v5H2zM5 5h.5M5 13h.5", []tab{
			{"Servers", "upstreams"},
			{"Tools", "tools"},
			{"Tool sets", "resources/toolsets"},
			{"Credentials", "credentials"},
			{"Try", "try"},
		}},
		{"People", "M6 5.5a3 3 0 1 0 6 0a3 3 0 1 0-6 0M3 16c0-6 12-6 12 0", []tab{
			{"Users", "users"},
			{"Groups", "groups"},
			{"Teams", "resources/teams"},
			{"Sign-in", "providers"},
		}},
		{"Agents", "M3 6h12v9H3zM9 6V2.5M7 10v1M11 10v1", []tab{{"Agents", "agents"}}},
		{"Rules", "M9 2l6 2v5c0 3-2 6-6 7-4-1-6-4-6-7V4zM6.5 9l2 2 3-4", []tab{
			{"Access", "access"},
			{"Policies", "policies"},
			{"Roles", "resources/roles"},
			{"Redactions", "resources/redactions"},
			{"Checks", "resources/checks"},
		}},
		{"Activity", "M2 9h3l2-6 4 12 2-6h3", []tab{
			{"Audit", "audit"},
			{"Approvals", "approvals"},
			{"Usage", "usage"},
			{"History", "history"},
		}},
		{"Settings", "M2 5h14M2 13h14M12 2.5v5M6 10.5v5", []tab{{"General", "settings"}, {"Nodes", "nodes"}, {"Keys", "keys"}}},
	}
}

// Menu returns the entries with the tabs that the reader may open.
func (q *request) Menu() (entries []menuEntry) {
	for _, entry := range menuEntries() {
		entry.Tabs = slices.DeleteFunc(entry.Tabs, func(t tab) bool { return q.Why("GET "+t.Path) != "" })
		if len(entry.Tabs) > 0 {
			entries = append(entries, entry)
		}
	}
	return entries
}

// CurrentEntry returns the entry to which this page belongs. It is empty for a page such as the search results.
func (q *request) CurrentEntry() menuEntry {
	for _, entry := range q.Menu() {
		if slices.ContainsFunc(entry.Tabs, q.IsCurrentTab) {
			return entry
		}
	}
	return menuEntry{}
}

// IsCurrentTab reports whether this page belongs to a tab.
func (q *request) IsCurrentTab(t tab) bool {
	topic := topicOf(strings.TrimPrefix(q.r.URL.Path, Path))
	switch {
	case q.r.URL.Path == link("access/withdraw"): // like giving access, it ends on the server's page
		topic = "upstreams"
	case topic == "configure":
		topic = topicOf(q.Value("section"))
	}
	return topic == topicOf(t.Path)
}

// topicOf returns a word that the paths of all pages of one tab share. It also accepts the name of a section of the settings form.
func topicOf(path string) string {
	first, _, _ := strings.Cut(strings.TrimPrefix(path, "resources/"), "/")
	switch first {
	case "limits", "listing", "pin":
		return "upstreams"
	case "people":
		return "users"
	case "identityproviders", "admins":
		return "providers"
	case "review":
		return "access"
	case "redaction":
		return "redactions"
	case "clusters":
		return "settings"
	}
	return first
}
