package aggregate

import (
	"crypto/sha256"
	"slices"
	"strconv"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/filter"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// This file handles lists that arrive already filtered for one caller, mostly by a node in another region. When the rules change, this
// node can hide more of their items. To show a hidden item or apply other redactions, it must fetch the list again.

// asksToConnect reports whether a list has only the tool that tells the user where to connect an account.
func asksToConnect(u *raftfsm.Upstream, list *content.List) bool {
	item, ok := list.OnlyItem()
	return ok && mayOmitItems(list) && item.Tool != nil && item.Name == pipeline.ConnectTool(u)
}

// mayOmitItems reports whether the upstream may have items of which a list shows no trace: the user has to connect an account, or another
// region has hidden them.
func mayOmitItems(list *content.List) bool {
	return list.Filtered != nil && list.Filtered.IsHiddenUnknown
}

func (r reader) sortFiltered(u *raftfsm.Upstream, method string, list *content.List) (sorted filter.SortedItems) {
	sorted.LeftOut = slices.Clone(list.Filtered.LeftOut)
	for item := range list.Items() {
		if !asksToConnect(u, list) && !r.mayList(u, method, item) {
			continue
		}
		text, err := item.TextFor(r.req.Client.Era) // a node of an earlier version has not repaired the item
		if err != nil {
			sorted.LeaveOut(item, err)
			continue
		}
		item.Text = text
		sorted.Shown = append(sorted.Shown, item)
	}
	return sorted
}

// basis identifies the configuration by which another node filters a list.
type basis struct {
	rules    content.Digest
	policies string
}

func (r reader) basis(u *raftfsm.Upstream, method string) basis {
	class, ok := r.filters.Policies.ListClass(r.req, u)
	if !ok {
		class = strconv.FormatUint(r.stamp(u), 10)
	}
	return basis{r.filters.HashRules(r.listQuery(u, method)), class}
}

// hash returns the value for content.Filtered.Rules.
func (b basis) hash(isHiddenUnknown bool) content.Digest {
	if !isHiddenUnknown {
		b.policies = ""
	}
	return sha256.Sum256(append(b.rules[:], b.policies...))
}

// describeFilter completes the description of a list from another region, whose fetch began under the configuration before.
func (r reader) describeFilter(u *raftfsm.Upstream, method string, before basis, filtered *content.Filtered) {
	if _, isList := mcp.IsList(method); !isList {
		return
	}
	filtered.Rules = before.hash(filtered.IsHiddenUnknown)
	// The other node sees this node's IP address and not the client's, so a policy may make it hide an item that this node would show.
	// Fetching again would not bring such an item. Forget it, or the list would look incomplete forever.
	if r.basis(u, method) == before {
		filtered.Hidden = slices.DeleteFunc(filtered.Hidden, func(item content.Item) bool { return r.mayList(u, method, item) })
	}
}

// hasPresentRules reports whether the present configuration can be applied to a list.
func (r reader) hasPresentRules(u *raftfsm.Upstream, method string, list *content.List) bool {
	f := list.Filtered
	return f == nil || f.Rules == content.Digest{} || f.Rules == r.basis(u, method).hash(f.IsHiddenUnknown)
}

// lackedItems returns the names of the items that the client may see now, but that were hidden when the list was fetched.
func (r reader) lackedItems(u *raftfsm.Upstream, method string, list *content.List) (names []string) {
	if list.Filtered == nil {
		return nil
	}
	selected := scopeOf(r.view, r.req)
	for _, item := range list.Filtered.Hidden {
		if _, isIncluded := selected.find(kindOf(method), u, item.Name); isIncluded && r.mayList(u, method, item) {
			names = append(names, item.Name)
		}
	}
	return names
}

// isWhole reports whether a list has all that the client may see of it under the present configuration.
func (r reader) isWhole(u *raftfsm.Upstream, method string, list *content.List) bool {
	return r.hasPresentRules(u, method, list) && len(r.lackedItems(u, method, list)) == 0
}
