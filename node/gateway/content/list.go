package content

import (
	"crypto/sha256"
	"fmt"
	"iter"
	"slices"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/memlimit"
)

// List is all pages of an upstream's list. The list for server/discover has one item, the result.
type List struct {
	Digest Digest
	Pages  []*Page
	// Filtered is nil if the pages are the upstream's own, and so serve every caller with the same credential.
	Filtered *Filtered
}

// Filtered describes a list that arrives filtered for one caller: it comes from another region, or asks the user to connect an account.
type Filtered struct {
	// Hidden has the items that the policies have hidden, without their text. It shows whether other policies would add an item.
	Hidden []Item
	// IsHiddenUnknown is set if the other node has not disclosed those items.
	IsHiddenUnknown bool
	// LeftOut maps the names of unusable items to the reasons.
	LeftOut mcp.Object
	// Rules is the hash of the configuration that has shaped the list, and that this node cannot apply again. It is zero if there is none.
	Rules Digest
	// Original joins the ShortHash of the upstream's own pages, which the other node discloses only for tools.
	Original string
}

// NewList returns a stored list. It returns false if the list is so large that it would evict those of all other upstreams.
func (s *Store) NewList(pages []*Page, filtered *Filtered) (*List, bool) {
	sum, size := sha256.New(), overhead
	for _, page := range pages {
		sum.Write(page.Digest[:])
		size += page.size
	}
	if filtered != nil {
		n, _ := fmt.Fprintf(sum, "%t %s %x %q", filtered.IsHiddenUnknown, filtered.LeftOut.JSON(), filtered.Rules, filtered.Original)
		size += n
		for _, item := range filtered.Hidden {
			fmt.Fprintf(sum, "%q %t %t", item.Name, item.Tool.ReadOnly, item.Tool.Destructive)
			size += itemOverhead + item.Tool.Size(item.Name)
		}
	}
	const largestUsual = 32 << 20 // a list of 16 MiB with short items
	if size > max(memlimit.Lists.Bytes()/2, largestUsual) {
		return nil, false
	}
	list := &List{Digest: Digest(sum.Sum(nil)), Pages: pages, Filtered: filtered}
	s.lists.PutSized(list.Digest, list, size, 0)
	return list, true
}

// Items yields the items of all pages.
func (l *List) Items() iter.Seq[Item] {
	return func(yield func(Item) bool) {
		for _, page := range l.Pages {
			for _, item := range page.Items {
				if !yield(item) {
					return
				}
			}
		}
	}
}

// Has reports whether the list has an item with a name or URI.
func (l *List) Has(name string) bool {
	for item := range l.Items() {
		if item.IsNamed && item.Name == name {
			return true
		}
	}
	return false
}

// HasTool is a faster Has for a list of tools.
func (l *List) HasTool(name string) bool {
	return slices.ContainsFunc(l.Pages, func(page *Page) bool { return page.Tools != nil && page.Tools.ByName[name] != nil })
}

// OnlyItem returns the item of a list that has exactly one.
func (l *List) OnlyItem() (Item, bool) {
	if len(l.Pages) != 1 || len(l.Pages[0].Items) != 1 {
		return Item{}, false
	}
	return l.Pages[0].Items[0], true
}
