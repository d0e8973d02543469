package aggregate

import (
	"cmp"
	"iter"

	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/prefix"
	"github.com/sallyport-gateway/sallyport/node/gateway/search"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/node/policy/toolset"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// SimilarTools returns the names, as the caller sees them at this address, of the tools that a failed call may have meant. It returns
// none if the caller sees the called tool.
//
// It sends no request, and the answer depends only on what the caller may see. A hidden tool or server therefore gets the same answer as
// one that does not exist.
func (a *Aggregate) SimilarTools(req *pipeline.Request, guard *access.Guard) []string {
	typed := req.Message.Name
	isViaSearch := req.ViaSearch
	switch {
	case req.IsConnectTool():
		return nil
	case !req.IsAggregate() && req.Prefixed:
		typed = prefix.Name(req.Upstream.Name, typed)
	case req.IsAggregate() && isSearchTool(req, findToolsName):
		return nil
	case req.IsAggregate() && isSearchTool(req, callToolName):
		name, _, err := unwrapCall(req.Message.ParamMembers())
		if err != nil || !a.namesUsableUpstream(req, name) { // explainUnknownName has named the candidates
			return nil
		}
		typed = name
		isViaSearch = true
	}
	return a.similarTools(req, guard, typed, isViaSearch)
}

func (a *Aggregate) similarTools(req *pipeline.Request, guard *access.Guard, typed string, isViaSearch bool) []string {
	tool := typed
	if _, name, isPrefixed := prefix.SplitName(typed); isPrefixed {
		tool = name
	}
	r, matcher := a.newReader(req, guard), search.NewMatcher(typed, tool)
	var upstreams []*raftfsm.Upstream
	if !req.IsAggregate() && a.filters.Policies.MayUse(r.req, req.Upstream) {
		upstreams = append(upstreams, req.Upstream)
	} else if req.Prefixed {
		upstreams = a.Usable(r.req)
	}
	for _, u := range upstreams {
		if !r.mayUseEntry(target{Upstream: u}, "tools/list") {
			continue
		}
		for c := range r.candidates(u, isViaSearch) {
			if matcher.IsExhausted() {
				return matcher.Closest()
			}
			isCalled := c.shown == typed || (u.Name == req.Upstream.Name && c.own == req.Message.Name)
			if isCalled && (c.isVisible == nil || c.isVisible()) {
				return nil
			}
			matcher.Add(c.shown, c.own, c.isVisible)
		}
	}
	return matcher.Closest()
}

// candidate is a tool with the name that the caller would see, and its name at the upstream.
type candidate struct {
	shown, own string
	isVisible  func() bool // nil if the tool comes from the caller's own listing
}

// candidates yields an upstream's tools from the best source that this node has without a request.
func (r reader) candidates(u *raftfsm.Upstream, isViaSearch bool) iter.Seq[candidate] {
	return func(yield func(candidate) bool) {
		if listing, ok := r.storedListing(u); ok {
			for _, item := range listing.Items {
				if !item.Hidden && !yield(candidate{shown: r.shownName(u, item.Name), own: item.Name}) {
					return
				}
			}
			return
		}
		if isViaSearch { // only a listing says which tools are reserved for views
			return
		}
		for name, tool := range r.knownTools(u) {
			isVisible := func() bool {
				_, isIncluded := scopeOf(r.view, r.req).find(toolset.Tool, u, name)
				return isIncluded && r.filters.ShowsTool(r.listQuery(u, "tools/list"), name, tool)
			}
			if !yield(candidate{r.shownName(u, name), name, isVisible}) {
				return
			}
		}
	}
}

// storedListing returns what a client of /mcp sees of an upstream's tools, if a recent list is stored.
func (r reader) storedListing(u *raftfsm.Upstream) (*content.Listing, bool) {
	if !r.req.Prefixed {
		return nil, false
	}
	got, ok := r.stored(r.toolsForCall(u, catalog.MaxListTTL))
	if !ok || got.list == nil {
		return nil, false
	}
	listing, err := r.listingOf(got, "tools/list")
	return listing, err == nil
}

// knownTools yields the tools that were listed here with the caller's credential. If the client has listed them through another node, the
// replicated state stands in, unless the upstream may have other tools for each caller.
func (r reader) knownTools(u *raftfsm.Upstream) iter.Seq2[string, *content.Tool] {
	return func(yield func(string, *content.Tool) bool) {
		wasListed := false
		for name, tool := range r.catalog.Tools.Listed(r.req, u) {
			wasListed = true
			if !yield(name, tool) {
				return
			}
		}
		if wasListed || pipeline.DistinguishesCallers(u) {
			return
		}
		for stored := range r.view.Tools(u.Name) {
			tool := &content.Tool{ReadOnly: stored.ReadOnly, Destructive: stored.Destructive}
			copy(tool.Digest[:], stored.Digest)
			if !yield(stored.Name, tool) {
				return
			}
		}
	}
}

// shownName returns the name of an upstream's tool at the request's address.
func (r reader) shownName(u *raftfsm.Upstream, name string) string {
	if !r.req.Prefixed {
		return name
	}
	entry, _ := scopeOf(r.view, r.req).find(toolset.Tool, u, name)
	return cmp.Or(entry.Name, prefix.Name(u.Name, name))
}
