package aggregate

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/filter"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/prefix"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// listingOf returns the listing of a loaded list, which may stand in. If there is none, it returns an empty listing and the reason.
func (r reader) listingOf(got loaded, method string) (listing *content.Listing, err error) {
	defer task.Recover(&err)
	listing = r.noItems
	if got.list == nil {
		return listing, got.err
	}
	return r.listing(got.Upstream, method, got.list), nil
}

// listing returns what the client sees of a list. It is built once for all callers whose policies show the same items.
func (r reader) listing(u *raftfsm.Upstream, method string, list *content.List) *content.Listing {
	var setIndex uint64
	if set := scopeOf(r.view, r.req).set; set != nil {
		setIndex = set.ModifyIndex
	}
	common := fmt.Sprintf("%q %d %q %d %s %s %t %x", u.Name, u.ModifyIndex, r.req.Scope.Toolset, setIndex, method, r.req.Client.Era,
		mayBeginTasks(r.req), r.hashRules(u, method))
	key := func(policies string) content.ListingKey {
		return content.ListingKey{List: list.Digest, Class: sha256.Sum256([]byte(common + policies))}
	}
	byDecisions := func() *content.Listing {
		return r.catalog.Content.Listing(key(r.decisions(u, method, list)), func() *content.Listing { return r.build(u, method, list) })
	}
	if class, ok := r.filters.Policies.ListClass(r.req, u); ok && !asksToConnect(u, list) {
		return r.catalog.Content.Listing(key("class "+class), byDecisions)
	}
	return byDecisions()
}

// decisions returns a character for each item of a list, which says whether the policies show it.
func (r reader) decisions(u *raftfsm.Upstream, method string, list *content.List) string {
	var decisions strings.Builder
	for item := range list.Items() {
		if r.mayList(u, method, item) {
			decisions.WriteByte('+')
		} else {
			decisions.WriteByte('-')
		}
	}
	return decisions.String()
}

func (r reader) mayList(u *raftfsm.Upstream, method string, item content.Item) bool {
	member, _ := mcp.IsList(method)
	return r.filters.Policies.MayListItem(r.req, u, member, item)
}

// hashRules returns the hash of the redactions and pins that shape a list.
func (r reader) hashRules(u *raftfsm.Upstream, method string) content.Digest {
	if method != "tools/list" {
		return content.Digest{}
	}
	sum, query := sha256.New(), r.req.RedactionQuery()
	query.Upstream, query.AnyTool = u.Name, true
	for rule := range r.view.Redactions() {
		if !rule.Arguments && query.IsSelectedBy(rule.Agents, rule.Groups, rule.Upstreams, rule.Tools) {
			fmt.Fprintf(sum, "%q %d\n", rule.Name, rule.ModifyIndex)
		}
	}
	var pins []byte
	if u.Pin {
		pins = fmt.Appendln(pins, r.view.IsPinClosed(u.Name))
		for tool := range r.view.Tools(u.Name) {
			pins = binary.AppendUvarint(pins, tool.ModifyIndex) // every change of a tool gives it a higher one
		}
	}
	sum.Write(pins)
	return content.Digest(sum.Sum(nil))
}

// sortItems applies pins, policies and redactions to a list. It drops duplicates, which appear if the upstream's pages overlap.
func (r reader) sortItems(u *raftfsm.Upstream, method string, list *content.List) (all filter.SortedItems) {
	if list.Filtered != nil {
		all = r.sortFiltered(u, method, list)
	} else {
		sub := *r.req
		sub.Upstream, sub.Message = u, &mcp.Message{Kind: mcp.Request, Method: method}
		sub.HTTPMethod, sub.Modern, sub.Subrequest = http.MethodPost, true, true
		f := r.filters.For(&sub, nil, nil)
		for _, page := range list.Pages {
			sorted := f.SortItems(r.view, page)
			all.Shown = append(all.Shown, sorted.Shown...)
			all.LeftOut = append(all.LeftOut, sorted.LeftOut...)
		}
	}
	seen := map[string]int{}
	all.Shown = slices.DeleteFunc(all.Shown, func(item content.Item) bool {
		seen[item.Name]++
		return seen[item.Name] > 1
	})
	all.LeftOut = slices.DeleteFunc(all.LeftOut, func(tool mcp.Member) bool {
		seen[tool.Name]++
		return seen[tool.Name] > 1
	})
	return all
}

// build returns the items that the request's tool set selects, with the names and descriptions that the client sees.
func (r reader) build(u *raftfsm.Upstream, method string, list *content.List) *content.Listing {
	member, _ := mcp.IsList(method)
	sorted, selected := r.sortItems(u, method, list), scope{set: scopeOf(r.view, r.req).set}
	var shown []content.ShownItem
	for _, item := range sorted.Shown {
		entry, isIncluded := selected.find(kindOf(method), u, item.Name)
		if !isIncluded {
			continue
		}
		definition := mcp.ObjectOrEmpty(item.Text)
		if mcp.RequiresTask(definition) && !mayBeginTasks(r.req) {
			sorted.LeftOut = append(sorted.LeftOut, mcp.Member{Name: item.Name, Value: mcp.Quote(filter.ErrTaskOnly.Error())})
			continue
		}
		definition = prefix.Item(u.Name, member, definition)
		if entry.Name != "" {
			definition = definition.Set("name", mcp.Quote(entry.Name))
		}
		if entry.Description != "" {
			definition = definition.Set("description", mcp.Quote(entry.Description))
		}
		shown = append(shown, content.ShownItem{
			Upstream: u.Name, Name: item.Name, Definition: definition.JSON(), Hidden: !isForModel(definition),
		})
	}
	return content.NewListing(shown, sorted.LeftOut)
}

// mayBeginTasks reports whether the client can have a call run as a task. In stateless MCP that is the upstream's decision. Otherwise the
// client must ask for it, which is impossible through call_tool and before MCP 2025-11-25.
func mayBeginTasks(req *pipeline.Request) bool {
	return req.Client.Era == "modern" || req.Client.Version >= mcp.Version20251125 && !usesSearch(req)
}

// itemsOf describes a listing for a client's row.
func itemsOf(t target, method string, list *content.List, listing *content.Listing) catalog.Items {
	items := catalog.Items{Slot: t.slot(method), Certainty: catalog.Certain}
	switch {
	case list == nil:
	case asksToConnect(t.Upstream, list): // one digest stands for all of these, because they hold the same tool
		items.Listing = content.Digest{1}
	default:
		items.List, items.Listing = list.Digest, listing.Digest
	}
	return items
}
