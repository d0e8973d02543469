package filter

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/check"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// ListQuery says who reads which list, and under which configuration.
type ListQuery struct {
	// Request must be bound to a version of the policies and redactions. Pins come from View.
	Request  *pipeline.Request
	View     raftfsm.View
	Upstream *raftfsm.Upstream
	Method   string
}

// Listing returns what a caller sees of a list. It calls build once for all callers who have the same redactions, and whose policies show
// the same items. form must name everything else that build reads of the request, apart from its era.
func (c *Config) Listing(q ListQuery, list *content.List, form string, build func() *content.Listing) *content.Listing {
	common := fmt.Sprintf("%q %d %s %s %q %x", q.Upstream.Name, q.Upstream.ModifyIndex, q.Method, q.Request.Client.Era, form, c.HashRules(q))
	common += c.waitingItems(q, list)
	key := func(policies string) content.ListingKey {
		return content.ListingKey{List: list.Digest, Class: sha256.Sum256([]byte(common + policies))}
	}
	byDecisions := func() *content.Listing { return c.Catalog.Content.Listing(key(c.decisions(q, list)), build) }
	// Caching by class saves a policy decision for each item. That is not worth a cache entry for a list of one item, such as each user's
	// own tool for connecting an account.
	_, isSingle := list.OnlyItem()
	if class, ok := c.Policies.ListClass(q.Request, q.Upstream); ok && !isSingle {
		return c.Catalog.Content.Listing(key("class "+class), byDecisions)
	}
	return byDecisions()
}

// decisions returns a character for each item of a list, which says whether the policies show it.
func (c *Config) decisions(q ListQuery, list *content.List) string {
	member, _ := mcp.IsList(q.Method)
	var decisions strings.Builder
	for item := range list.Items() {
		if c.Policies.MayListItem(q.Request, q.Upstream, member, item) {
			decisions.WriteByte('+')
		} else {
			decisions.WriteByte('-')
		}
	}
	return decisions.String()
}

// waitingItems names the tools that wait for review because of what the list lacks. The state may not have them yet.
func (c *Config) waitingItems(q ListQuery, list *content.List) string {
	if q.Method != "tools/list" {
		return ""
	}
	review := c.Policies.Review(q.Request, q.View, q.Upstream)
	missing := review.Missing(list.HasTool)
	if len(missing) == 0 {
		return ""
	}
	var names []string
	for item := range list.Items() {
		if len(review.HoldsIn(missing, item.Name)) > 0 {
			names = append(names, item.Name)
		}
	}
	return fmt.Sprintf(" %q", names)
}

// HashRules returns the hash of the redactions, checks, pins and reviews that shape the list.
func (c *Config) HashRules(q ListQuery) content.Digest {
	if q.Method != "tools/list" {
		return content.Digest{}
	}
	sum := sha256.New()
	call := q.Request.RedactionQuery()
	call.Upstream = q.Upstream.Name
	call.AnyTool = true
	for rule := range q.Request.Redactions.Selected(call) {
		fmt.Fprintf(sum, "%q %d\n", rule.Name, rule.ModifyIndex)
	}
	for _, masking := range check.FindMasking(q.View, call) {
		fmt.Fprintf(sum, "check %q %d\n", masking.Name, masking.ModifyIndex)
	}
	var pins []byte
	if q.Upstream.Pin {
		pins = fmt.Appendln(pins, q.View.IsPinClosed(q.Upstream.Name))
		for tool := range q.View.ToolRecords(q.Upstream.Name) {
			pins = binary.AppendUvarint(pins, tool.ModifyIndex) // every change of a tool gives it a higher one
		}
	}
	sum.Write(pins)
	if review := c.Policies.Review(q.Request, q.View, q.Upstream); review.IsActive() {
		for tool := range q.View.ToolRecords(q.Upstream.Name) {
			if len(review.HoldsOf(tool)) > 0 {
				fmt.Fprintf(sum, "waits %q\n", tool.Name)
			}
		}
	}
	return content.Digest(sum.Sum(nil))
}

// pageListing returns what a client of /mcp/UPSTREAM sees of a page.
func (f *Filter) pageListing(page *content.Page, whole *content.List) *content.Listing {
	q := ListQuery{Request: f.req, View: f.State.Read(), Upstream: f.req.Upstream, Method: f.req.Message.Method}
	build := func() *content.Listing { return f.SortItems(q.View, page, whole).listing() }
	// Two listings cannot be cached. The domain of an MCP Apps view depends on the client's URL and User-Agent. And if the request is not
	// bound to one version of the redactions, they could change during the build.
	if isBound := f.req.RedactionQuery().Version != (redaction.Version{}); page.HasViewDomain || !isBound {
		return build()
	}
	list := &content.List{Digest: page.Digest, Pages: []*content.Page{page}}
	return f.Listing(q, list, fmt.Sprintf("page %t %t %t", f.req.Modern, f.req.Admin, whole != nil), build)
}

func (s SortedItems) listing() *content.Listing {
	shown := make([]content.ShownItem, len(s.Shown))
	for i, item := range s.Shown {
		shown[i] = content.ShownItem{Name: item.Name, Definition: item.Text}
	}
	return content.NewListing(shown, s.LeftOut)
}
