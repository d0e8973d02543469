package filter

import (
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
)

// A list for another region's /mcp carries these members in its _meta. No client gets them.
const (
	// metaVerdicts has a verdict for each item: whether the policies show it, and the facts about it that policies can read. The receiving
	// node can then tell whether a change of policy affects the list, without fetching it again. A verdict is a letter for the decision, a
	// letter for a tool's annotations, and the name.
	metaVerdicts = "sallyport/verdicts"
	// metaPageHash is the hash of the upstream's page of tools, before any filter.
	metaPageHash = "sallyport/pageHash"
)

// The letters of a verdict.
const (
	verdictShown, verdictHidden                 = 's', 'h'
	hintReadOnly, hintHarmless, hintDestructive = 'r', 'n', 'd'
)

func appendVerdicts(verdicts []string, decision byte, items []content.Item) []string {
	for _, item := range items {
		letters := []byte{decision, hintDestructive}
		switch {
		case !item.IsNamed:
			continue
		case item.Tool == nil:
		case item.Tool.ReadOnly:
			letters[1] = hintReadOnly
		case !item.Tool.Destructive:
			letters[1] = hintHarmless
		}
		verdicts = append(verdicts, string(letters)+item.Name)
	}
	return verdicts
}

// withVerdicts adds the verdicts to a result. The other node, which may be an edge, never learns of a hidden prompt or resource. The names
// of tools are in its state anyway.
func withVerdicts(result mcp.Object, member string, page *content.Page, sorted SortedItems) mcp.Object {
	meta := mcp.ObjectOrEmpty(result.Get("_meta")).Set(metaVerdicts, nil)
	if member == "tools" {
		meta = meta.Set(metaPageHash, mcp.Quote(page.ShortHash))
	}
	if member == "tools" || len(sorted.Hidden) == 0 {
		verdicts := appendVerdicts(nil, verdictShown, sorted.Shown)
		meta = meta.Set(metaVerdicts, mcp.Texts(appendVerdicts(verdicts, verdictHidden, sorted.Hidden)))
	}
	return result.SetObject("_meta", meta)
}

// ReadFiltered adds to a list's description what a filtered result says about the items that it lacks.
func ReadFiltered(result mcp.Object, into *content.Filtered) {
	meta := mcp.ObjectOrEmpty(result.Get("_meta"))
	hash, _ := meta.Text(metaPageHash)
	into.Original += hash
	into.LeftOut = append(into.LeftOut, mcp.ObjectOrEmpty(meta.Get(MetaLeftOut).Clone())...)
	into.IsHiddenUnknown = into.IsHiddenUnknown || meta.Get(metaVerdicts).Kind() != '['
	for _, verdict := range mcp.TextsOf(meta.Get(metaVerdicts)) {
		if len(verdict) >= 2 && verdict[0] == verdictHidden {
			hints := &content.Tool{ReadOnly: verdict[1] == hintReadOnly, Destructive: verdict[1] == hintDestructive}
			into.Hidden = append(into.Hidden, content.Item{Name: verdict[2:], IsNamed: true, Tool: hints})
		}
	}
}
