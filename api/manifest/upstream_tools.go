package manifest

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/openapi"
)

// ToolChanges names the tools of a REST API that an edit adds, changes and removes.
type ToolChanges struct{ Added, Changed, Removed []string }

// CompareTools compares two lists of tools. The names keep the order of their lists.
func CompareTools(before, after []openapi.Tool) (changes ToolChanges) {
	former := map[string][]byte{}
	for _, tool := range before {
		former[tool.Name] = tool.Definition
	}
	for _, tool := range after {
		definition, existed := former[tool.Name]
		delete(former, tool.Name)
		if !existed {
			changes.Added = append(changes.Added, tool.Name)
		} else if !bytes.Equal(definition, tool.Definition) {
			changes.Changed = append(changes.Changed, tool.Name)
		}
	}
	for _, tool := range before {
		if _, isGone := former[tool.Name]; isGone {
			changes.Removed = append(changes.Removed, tool.Name)
		}
	}
	return changes
}

// Texts returns a clause for each kind of change, such as "adds 2 tools: getInvoice, listInvoices".
func (c ToolChanges) Texts() (texts []string) {
	add := func(verb string, names []string) {
		if len(names) == 1 {
			texts = append(texts, verb+" the tool "+names[0])
		} else if len(names) > 1 {
			texts = append(texts, fmt.Sprintf("%s %d tools: %s", verb, len(names), strings.Join(names, ", ")))
		}
	}
	add("adds", c.Added)
	add("changes", c.Changed)
	add("removes", c.Removed)
	return texts
}
