package aggregate

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/access"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/filter"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/prefix"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// maxPages limits how many pages of one upstream's list are read.
	maxPages = 100
	// defaultFetchTimeout is the default of an upstream's spec.timeout.
	defaultFetchTimeout = 2 * time.Minute
	// recentAge is how long a listing serves the later pages of a list, and a list that is repeated because the listing came late.
	recentAge = time.Minute
	// Search and policies use a listing for its ttlMs, clamped to this range, or until the upstream announces a change.
	minReuse, maxReuse = time.Minute, 5 * time.Minute
	// minRefetch is how long they wait before asking again after a failure, or for a tool that was not listed.
	minRefetch = 10 * time.Second
)

// List is everything that one upstream lists for a caller, under the upstream's own names.
type List struct {
	Items   []mcp.Object
	leftOut mcp.Object
	ttl     time.Duration
	// verdicts covers the items that the policies hide too, unless lacksVerdicts is set.
	verdicts      []filter.Verdict
	lacksVerdicts bool
}

// Fetch reads all pages of an upstream's list. An upstream that does not know the method has an empty list.
func (a *Aggregate) Fetch(ctx context.Context, req *pipeline.Request, u *raftfsm.Upstream, method string) (List, error) {
	member, _ := mcp.IsList(method)
	list, seen := List{ttl: catalog.MaxListTTL}, map[string]bool{}
	var params mcp.Object
	for range maxPages {
		result, err := a.ask(ctx, req, u, method, params)
		if pipeline.IsMethodNotFound(err) {
			break
		}
		if err != nil {
			return List{}, err
		}
		items, err := mcp.ParseArray(result.Get(member))
		if err != nil {
			return List{}, err
		}
		for _, text := range items {
			item, err := mcp.ParseObject(text)
			if err != nil {
				return List{}, err
			}
			if name, _ := item.Text(prefix.KeyOf(member)); !seen[name] { // skip duplicates, which appear if the upstream's pages overlap
				seen[name], list.Items = true, append(list.Items, item)
			}
		}
		list.ttl = min(list.ttl, ttlOf(result))
		meta, _ := mcp.ParseObject(result.Get("_meta"))
		verdicts, hasVerdicts := filter.ParseVerdicts(meta)
		list.verdicts, list.lacksVerdicts = append(list.verdicts, verdicts...), list.lacksVerdicts || !hasVerdicts
		leftOut, _ := mcp.ParseObject(meta.Get(filter.MetaLeftOut))
		for _, tool := range leftOut {
			if !seen[tool.Name] {
				seen[tool.Name], list.leftOut = true, append(list.leftOut, mcp.Member{Name: tool.Name, Value: tool.Value.Clone()})
			}
		}
		cursor, _ := result.Text("nextCursor")
		if cursor == "" {
			break
		}
		params = mcp.Object{{Name: "cursor", Value: mcp.Quote(cursor)}}
	}
	return list, nil
}

func ttlOf(result mcp.Object) time.Duration {
	millis, _ := strconv.ParseInt(string(result.Get("ttlMs")), 10, 64) // zero if absent
	return time.Duration(min(max(millis, 0), catalog.MaxListTTL.Milliseconds())) * time.Millisecond
}

// fetchListing returns those of an upstream's items that the request's URL or tool set selects, with the names and descriptions that the
// client sees. The listing for server/discover has one item, the result. It adds the verdicts to basis.
func (a *Aggregate) fetchListing(ctx context.Context, req *pipeline.Request, u *raftfsm.Upstream, method string, basis *catalog.Basis) (
	*catalog.Listing, time.Duration, error,
) {
	member, isList := mcp.IsList(method)
	if !isList {
		result, err := a.ask(ctx, req, u, method, nil)
		if err != nil {
			return nil, 0, err
		}
		ttl := ttlOf(result)
		basis.Verdicts = a.storeVerdicts(nil)
		return catalog.NewListing([]catalog.Item{{Upstream: u.Name, Definition: result.Set("ttlMs", nil).JSON()}}, nil), ttl, nil
	}
	all, err := a.Fetch(ctx, req, u, method)
	if err != nil {
		return nil, 0, err
	}
	selected := scopeOf(a.state.Read(), req)
	if !all.lacksVerdicts {
		basis.Verdicts = a.storeVerdicts(slices.DeleteFunc(all.verdicts, func(v filter.Verdict) bool {
			_, isIncluded := selected.find(kindOf(method), u, v.Name())
			return !isIncluded
		}))
	}
	var shown []catalog.Item
	for _, item := range all.Items {
		name, _ := item.Text(prefix.KeyOf(member))
		entry, isIncluded := selected.find(kindOf(method), u, name)
		if !isIncluded {
			continue
		}
		if mcp.RequiresTask(item) && !mayBeginTasks(req) {
			all.leftOut = append(all.leftOut, mcp.Member{Name: name, Value: mcp.Quote(filter.ErrTaskOnly.Error())})
			continue
		}
		item = prefix.Item(u.Name, member, item)
		if entry.Name != "" {
			item = item.Set("name", mcp.Quote(entry.Name))
		}
		if entry.Description != "" {
			item = item.Set("description", mcp.Quote(entry.Description))
		}
		shown = append(shown, catalog.Item{Upstream: u.Name, Name: name, Definition: item.JSON(), Hidden: !isForModel(item)})
	}
	return catalog.NewListing(shown, all.leftOut), all.ttl, nil
}

// mayBeginTasks reports whether the client can have a call run as a task. In stateless MCP that is the upstream's decision. Otherwise the
// client must ask for it, which is impossible through call_tool and before MCP 2025-11-25.
func mayBeginTasks(req *pipeline.Request) bool {
	return req.Client.Era == "modern" || req.Client.Version >= mcp.Version20251125 && !usesSearch(req)
}

// loader reads one request's listings from the catalog, and fetches those that are missing or too old.
type loader struct {
	*Aggregate
	req       *pipeline.Request
	guard     *access.Guard
	method    string
	selection [sha256.Size]byte
}

func (a *Aggregate) loader(req *pipeline.Request, guard *access.Guard, method string) loader {
	caller := &req.Caller
	host, _, _ := net.SplitHostPort(req.Client.RemoteAddr) // policies may read it
	return loader{a, req, guard, method, sha256.Sum256(fmt.Appendf(
		nil, "%d %q %q %q %q %t %q %t %q %q %q", caller.Agent.ModifyIndex, caller.Groups, caller.GroupsUnknown, caller.Claims, caller.Scopes,
		caller.Paused, req.Client.Era, mayBeginTasks(req), host, req.Scope.Toolset, selectionVersion(a.state.Read(), req),
	))}
}

func (l loader) key(u *raftfsm.Upstream) catalog.Key {
	return catalog.NewKey(l.req.Identity(u), l.selection, l.method)
}

// start fetches an upstream's listing in the background. The fetch consists of subrequests, so it has permits and audit records, and ends
// when the caller's access does.
func (l loader) start(ctx context.Context, u *raftfsm.Upstream) *catalog.Fetch {
	view := l.state.Read()
	a, req, method, basis := l.Aggregate, l.req.WithoutMessage(), l.method, l.newBasis(view, u)
	return l.listings.Fetch(ctx, l.key(u), catalog.Fetcher{
		Get: func(ctx context.Context) (*catalog.Listing, time.Duration, error) {
			listing, ttl, err := a.fetchListing(ctx, req, u, method, basis)
			if err != nil && errors.Is(context.Cause(ctx), pipeline.ErrTimeout) {
				err = pipeline.ErrTimeout // to the subrequest, this looks as if its client had left
			}
			a.retries.Record(req, u, method, err)
			return listing, ttl, err
		},
		Timeout: cmp.Or(time.Duration(u.TimeoutMillis)*time.Millisecond, defaultFetchTimeout),
		IsVoid:  view.WatchCredential(l.req.AccountCredentialID(u)).Fired,
		Basis:   basis,
	})
}

// loaded is an upstream's listing as one request gets it.
type loaded struct {
	*catalog.Listing
	basis *catalog.Basis
	ttl   time.Duration
	// isStored is true if the listing was filtered for an earlier request, so that the policies must be checked again.
	isStored bool
	// isStandIn is true if the listing replaces one that did not arrive in time.
	isStandIn bool
}

// load returns an upstream's stored listing if it is current and suffices. Otherwise it waits for a fetch until ctx ends. With an error,
// it may also return an earlier listing.
func (l loader) load(ctx context.Context, u *raftfsm.Upstream, suffices func(catalog.State) bool) (loaded, error) {
	state := l.stored(u)
	if state.IsCurrent && suffices(state) && l.mayUseStored(u) {
		return loaded{Listing: state.Listing, basis: state.Basis, ttl: max(time.Until(state.Expires), 0), isStored: true}, state.Err
	}
	var err error
	fetch := l.start(ctx, u)
	select {
	case <-fetch.Done:
		if err = fetch.Err; err == nil {
			return loaded{Listing: fetch.Listing, basis: fetch.Basis, ttl: max(time.Until(fetch.Expires), 0)}, nil
		}
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if state = l.stored(u); state.Listing == nil || !l.mayUseStored(u) {
		return loaded{}, err
	}
	return loaded{Listing: state.Listing, isStored: true, isStandIn: errors.Is(err, errSlow) && state.Err == nil}, err
}

func (l loader) mayUseStored(u *raftfsm.Upstream) bool {
	return l.authority.CheckStored(l.guard, l.req, u) == nil
}

// isRecent is the test of age for search and policies.
func isRecent(s catalog.State) bool {
	if s.Err != nil {
		return time.Since(s.Finished) < minRefetch
	}
	return time.Since(s.Finished) < min(max(s.Expires.Sub(s.Finished), minReuse), maxReuse)
}

// isUnexpired reports whether a listing from another region is within its ttlMs. For an upstream that this node serves, the subrequest
// finds the list in the cache and applies the present policies.
func isUnexpired(u *raftfsm.Upstream, s catalog.State) bool {
	return len(u.Regions) > 0 && s.Err == nil && time.Now().Before(s.Expires)
}

// mayList checks the policies again for an item of a stored listing, because they may depend on the time.
func (l loader) mayList(u *raftfsm.Upstream, item catalog.Item) bool {
	definition, _ := mcp.ParseObject(item.Definition)
	member, _ := mcp.IsList(l.method)
	return item.Name == pipeline.ConnectTool(u) && u.PerUser() || l.filters.Policies.MayListItem(l.req, u, member, item.Name, definition)
}

// LearnTools implements proxy.Catalog.
func (a *Aggregate) LearnTools(ctx context.Context, req *pipeline.Request, guard *access.Guard, isKnown bool) error {
	all := *req
	all.Scope, all.CallerCharged, all.UpstreamCharged = pipeline.Scope{}, true, true
	l := a.loader(&all, guard, "tools/list")
	load := func(ctx context.Context, u *raftfsm.Upstream) (loaded, error) {
		return l.load(ctx, u, func(s catalog.State) bool { return isRecent(s) && (isKnown || time.Since(s.Finished) < minRefetch) })
	}
	if isKnown { // the known annotations remain in use if the upstream is slow or fails
		fanOut(ctx, l, []*raftfsm.Upstream{req.Upstream}, load)
		return nil
	}
	_, err := load(ctx, req.Upstream)
	return err
}
