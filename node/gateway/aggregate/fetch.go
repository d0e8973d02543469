package aggregate

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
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
	// defaultFetchTimeout is the default of an upstream's spec.timeout.
	defaultFetchTimeout = 2 * time.Minute
	// recentAge is how long a listing serves the later pages of a list, and a list that is repeated because the listing came late.
	recentAge = time.Minute
	// Search and policies use a listing for its ttlMs, clamped to this range, or until the upstream announces a change.
	minReuse, maxReuse = time.Minute, 5 * time.Minute
	// minRefetch is how long they wait before asking again after a failure, or for a tool that was not listed.
	minRefetch = 10 * time.Second
)

// fetchListing returns those of an upstream's items that the request's URL or tool set selects, with the names and descriptions that the
// client sees. The listing for server/discover has one item, the result. It also returns the hash of the verdicts.
func (a *Aggregate) fetchListing(ctx context.Context, req *pipeline.Request, u *raftfsm.Upstream, method string) (
	_ *catalog.Listing, ttl time.Duration, verdicts catalog.Digest, _ error,
) {
	member, isList := mcp.IsList(method)
	if !isList {
		result, err := a.ask(ctx, req, u, method, nil)
		if err != nil {
			return nil, 0, verdicts, err
		}
		ttl = ttlOf(result)
		items := []catalog.Item{{Upstream: u.Name, Definition: result.Set("ttlMs", nil).JSON()}}
		return catalog.NewListing(items, nil), ttl, a.storeVerdicts(u, nil), nil
	}
	all, err := a.Fetch(ctx, req, u, method)
	if err != nil {
		return nil, 0, verdicts, err
	}
	selected := scopeOf(a.state.Read(), req)
	if !all.lacksVerdicts {
		verdicts = a.storeVerdicts(u, slices.DeleteFunc(all.verdicts, func(v filter.Verdict) bool {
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
	return catalog.NewListing(shown, all.leftOut), all.ttl, verdicts, nil
}

// mayBeginTasks reports whether the client can have a call run as a task. In stateless MCP that is the upstream's decision. Otherwise the
// client must ask for it, which is impossible through call_tool and before MCP 2025-11-25.
func mayBeginTasks(req *pipeline.Request) bool {
	return req.Client.Era == "modern" || req.Client.Version >= mcp.Version20251125 && !usesSearch(req)
}

// loader reads one request's listings from the catalog, and fetches those that are missing or too old.
type loader struct {
	*Aggregate
	req    *pipeline.Request
	guard  *access.Guard
	method string
	client catalog.ClientKey // zero unless the client gets the listings in a response

	selection        [sha256.Size]byte
	selectionVersion string

	// mayShare lets the request have lists that were fetched for other clients, after lastListed.
	mayShare   bool
	lastListed time.Time
	// suspectedAt is when the list may have changed without an announcement, or the zero time.
	suspectedAt time.Time
}

func (a *Aggregate) loader(req *pipeline.Request, guard *access.Guard, method string) loader {
	caller, version := &req.Caller, selectionVersion(a.state.Read(), req)
	selection := sha256.Sum256(fmt.Appendf(
		caller.AppendCacheKey(nil), "%d %q %t %q %t %q %q %q", caller.Agent.ModifyIndex, caller.Scopes,
		caller.Paused, req.Client.Era, mayBeginTasks(req), hostOf(req), req.Scope.Toolset, version,
	))
	return loader{Aggregate: a, req: req, guard: guard, method: method, selection: selection, selectionVersion: version}
}

// listLoader returns the loader for a client's own request. A client that asks again wants to know of changes, so it gets no list from
// before its last one. The caller must call done before it responds.
func (a *Aggregate) listLoader(req *pipeline.Request, guard *access.Guard, method string) (l loader, done func()) {
	l = a.loader(req, guard, method)
	l.client = clientKeyOf(req)
	if req.Message.Cursor != "" {
		return l.sharing(time.Time{}), func() {}
	}
	return l.sharing(a.clients.LastListed(l.client, method)), func() { a.clients.NoteListed(l.client, method) }
}

func (l loader) sharing(lastListed time.Time) loader {
	l.mayShare, l.lastListed = true, lastListed
	return l
}

// listedAfter returns the request's pipeline.Request.ListedAfter for an upstream. Callers share such lists only while they share a watcher.
func (l loader) listedAfter(u *raftfsm.Upstream, state catalog.State) time.Time {
	if !l.mayShare || !isPersonal(u) && !l.watchers.has(audienceOf(l.req, u)) {
		return time.Time{}
	}
	_, changed := l.listings.LastChange(u.Name, l.method)
	return slices.MaxFunc([]time.Time{time.Now().Add(-catalog.ShareTime), l.lastListed, changed, state.Outdated}, time.Time.Compare)
}

func (l loader) key(u *raftfsm.Upstream) catalog.Key {
	return catalog.NewKey(l.req.Identity(u), l.selection, l.method)
}

// start fetches an upstream's listing in the background. The fetch consists of subrequests, so it has permits and audit records, and ends
// when the caller's access does. isForList is false for search and policies, which read the listing again and again.
func (l loader) start(ctx context.Context, u *raftfsm.Upstream, listedAfter time.Time, isForList bool) *catalog.Fetch {
	view := l.state.Read()
	a := l.Aggregate
	req := l.req.WithoutMessage()
	req.ListedAfter = listedAfter
	_, req.ChangedAt = l.listings.LastChange(u.Name, l.method)
	if l.suspectedAt.After(req.ChangedAt) {
		req.ChangedAt = l.suspectedAt
	}
	if l.client != (catalog.ClientKey{}) {
		req.SessionAfter = time.Now().Add(-5 * time.Minute)
		if !l.lastListed.IsZero() {
			req.SessionAfter = time.Now().Add(-30 * time.Second)
		}
	}
	method := l.method
	return l.listings.Fetch(ctx, l.key(u), catalog.Fetcher{
		Get: func(ctx context.Context) (*catalog.Listing, time.Duration, catalog.Digest, error) {
			listing, ttl, verdicts, err := a.fetchListing(ctx, req, u, method)
			if err != nil && errors.Is(context.Cause(ctx), pipeline.ErrTimeout) {
				err = pipeline.ErrTimeout // to the subrequest, this looks as if its client had left
			}
			a.retries.Record(req, u, method, err)
			return listing, ttl, verdicts, err
		},
		Timeout: cmp.Or(time.Duration(u.TimeoutMillis)*time.Millisecond, defaultFetchTimeout),
		IsVoid:  view.WatchCredential(l.req.AccountCredentialID(u)).Fired,
		Basis:   l.newBasis(view, u),
		// The upstream's own list stays in the cache, for all who share it. Only another region's would cost a trip.
		IsTransient: func(ttl time.Duration) bool {
			return isForList && !listedAfter.IsZero() && (len(u.Regions) == 0 || ttl == 0)
		},
	})
}

// loaded is an upstream's listing as one request gets it.
type loaded struct {
	*catalog.Listing
	basis catalog.Basis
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
	isForList := l.client != catalog.ClientKey{}
	fetch := l.start(ctx, u, l.listedAfter(u, state), isForList)
	select {
	case <-fetch.Done:
		if err = fetch.Err; err == nil {
			return loaded{Listing: fetch.Listing, basis: fetch.Basis, ttl: max(time.Until(fetch.Expires), 0)}, nil
		}
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	state = l.stored(u)
	if state.Listing == nil && isForList {
		state.Listing = l.lastServed(u)
	}
	if state.Listing == nil || !l.mayUseStored(u) {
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
	definition := mcp.ObjectOrEmpty(item.Definition)
	member, _ := mcp.IsList(l.method)
	return item.Name == pipeline.ConnectTool(u) && u.PerUser() || l.filters.Policies.MayListItem(l.req, u, member, item.Name, definition)
}

// LearnTools implements proxy.Catalog.
func (a *Aggregate) LearnTools(ctx context.Context, req *pipeline.Request, guard *access.Guard, isKnown bool) error {
	all := *req
	all.Scope = pipeline.Scope{}
	all.CallerCharged = true
	all.UpstreamCharged = true
	l := a.loader(&all, guard, "tools/list")
	load := func(ctx context.Context, u *raftfsm.Upstream) (loaded, error) {
		return l.load(ctx, u, func(s catalog.State) bool { return isRecent(s) && (isKnown || time.Since(s.Finished) < minRefetch) })
	}
	if isKnown { // the known annotations remain in use if the upstream is slow or fails
		l = l.sharing(time.Time{})
		fanOut(ctx, l, []*raftfsm.Upstream{req.Upstream}, load)
		return nil
	}
	_, err := load(ctx, req.Upstream)
	return err
}
