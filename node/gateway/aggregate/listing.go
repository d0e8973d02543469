package aggregate

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/filter"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/prefix"
	"github.com/sallyport-gateway/sallyport/node/gateway/repair"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// listingOf returns what the client sees of a loaded list, which after a failure may be the last good one. If there is no list, it returns
// an empty listing and the reason.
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
	form := fmt.Sprintf("merged %q %d %t", r.req.Scope.Toolset, setIndex, mayBeginTasks(r.req))
	return r.filters.Listing(r.listQuery(u, method), list, form, func() *content.Listing { return r.build(u, method, list) })
}

func (r reader) listQuery(u *raftfsm.Upstream, method string) filter.ListQuery {
	return filter.ListQuery{Request: r.req, View: r.view, Upstream: u, Method: method}
}

func (r reader) mayList(u *raftfsm.Upstream, method string, item content.Item) bool {
	member, _ := mcp.IsList(method)
	return r.filters.Policies.MayListItem(r.req, u, member, item)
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
			sorted := f.SortItems(r.view, page, list)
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
			sorted.LeaveOut(item, filter.ErrTaskOnly)
			continue
		}
		definition = prefix.Item(u.Name, member, definition)
		if member == "tools" {
			definition = repair.MergedTool(definition)
		}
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
	return req.Client.Era == "modern" || (req.Client.Version >= mcp.Version20251125 && !usesSearch(req))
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
