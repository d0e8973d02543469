package filter

import (
	"bytes"
	"slices"
	"sync"

	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// An upstream could change a tool's description after an operator has reviewed it, and so manipulate agents. If the upstream has spec.pin
// set, only approved definitions are shown. Tools that wait under policy.Review are withheld in the same way.

// approvedItems returns the items of a page without the tools that a pin or a review withholds. whole is the page's list, or nil if that
// is not known.
func (f *Filter) approvedItems(view raftfsm.View, page *content.Page, whole *content.List) []content.Item {
	if page.Tools == nil {
		return page.Items
	}
	u := f.req.Upstream
	review := f.Policies.Review(f.req, view, u)
	if !u.Pin && !review.IsActive() {
		return page.Items
	}
	var missing []*raftfsm.Tool
	if whole != nil {
		missing = review.Missing(whole.HasTool)
	}
	admitsUnrecorded := sync.OnceValue(func() bool { return permit.AdmitsUnrecordedTools(view, u) })
	return slices.DeleteFunc(slices.Clone(page.Items), func(item content.Item) bool {
		return (u.Pin && !isApproved(view, u, item, admitsUnrecorded)) || len(review.HoldsIn(missing, item.Name)) > 0
	})
}

func isApproved(view raftfsm.View, u *raftfsm.Upstream, item content.Item, admitsUnrecorded func() bool) bool {
	if !isStorable(item.Name) {
		return false
	}
	if stored, known := view.ToolRecord(u.Name, item.Name); known && stored.HasDefinition() {
		return bytes.Equal(stored.Approved, item.Tool.Digest[:])
	}
	return admitsUnrecorded()
}

// ShowsTool reports whether the pin, the review and the policies let a list show a tool.
func (c *Config) ShowsTool(q ListQuery, name string, tool *content.Tool) bool {
	item := content.Item{Name: name, IsNamed: true, Tool: tool}
	admitsUnrecorded := func() bool { return permit.AdmitsUnrecordedTools(q.View, q.Upstream) }
	if q.Upstream.Pin && !isApproved(q.View, q.Upstream, item, admitsUnrecorded) {
		return false
	}
	if len(c.Policies.Review(q.Request, q.View, q.Upstream).Foresee(name)) > 0 {
		return false
	}
	return c.Policies.MayListItem(q.Request, q.Upstream, "tools", item)
}
