package aggregate

import (
	"context"
	"hash/maphash"
	"sync/atomic"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/turn"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/downstream"
	"github.com/sallyport-gateway/sallyport/node/gateway/filter"
	"github.com/sallyport-gateway/sallyport/node/gateway/pacing"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/prefix"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Upstreams serves subrequests, on this node or in another region.
type Upstreams interface {
	// Subrequest serves req at its upstream and writes the response to the sink. A failure is returned, in the form in which a client would
	// see it.
	Subrequest(ctx context.Context, req *pipeline.Request, to pipeline.Sink) error
	// IsLocal reports whether this node serves an upstream itself.
	IsLocal(*raftfsm.Upstream) bool
	// IsInstalling reports whether this node's requests to an upstream wait for the installation of its server.
	IsInstalling(*raftfsm.Upstream) bool
	// HasOwnSession reports whether the request's client has a session of its own at an upstream.
	HasOwnSession(*pipeline.Request, *raftfsm.Upstream) bool
	// HolderOf returns the node that holds the client's recorded, open session at an upstream, or "" if there is none.
	HolderOf(*pipeline.Request, *raftfsm.Upstream) string
	// WouldDisplace reports whether a subrequest would take that session away from a holder that is serving it.
	WouldDisplace(holder string, req *pipeline.Request, u *raftfsm.Upstream) bool
}

// Aggregate is the pipeline.Handler of /mcp.
type Aggregate struct {
	state     pipeline.State
	authority *permit.Authority
	filters   *filter.Config
	sessions  *downstream.Sessions
	upstreams Upstreams
	catalog   *catalog.Catalog
	retries   *pacing.Retries
	watchers  *watchers
	admission *admission

	// edits counts the changes of the records by which lists are filtered.
	edits   atomic.Uint64
	seed    maphash.Seed
	noItems *content.Listing

	recent     raftfsm.LookupCache[raftfsm.Upstream]
	slow       lru.Cache[callersKey, struct{}]
	remoteGaps lru.Cache[callersKey, catalog.Moment] // when a stream to another region last opened
	uses       lru.Cache[useKey, use]
	oversized  lru.Cache[pipeline.UpstreamVersion, oversizedList]

	lastResources *lastResources
	recentLists   recentLists
}

// New returns an Aggregate.
func New(authority *permit.Authority, filters *filter.Config, sessions *downstream.Sessions, retries *pacing.Retries, upstreams Upstreams,
	turns *turn.Queue,
) *Aggregate {
	a := &Aggregate{
		state: filters.State, authority: authority, filters: filters, sessions: sessions, upstreams: upstreams, catalog: filters.Catalog,
		retries: retries, admission: newAdmission(turns),
		seed: maphash.MakeSeed(), noItems: content.NewListing(nil, nil), lastResources: newLastResources(), recentLists: newRecentLists(),
		remoteGaps: lru.New[callersKey, catalog.Moment](lru.Limits{Entries: maxUses, TTL: catalog.MaxListTTL}),
		uses:       lru.New[useKey, use](lru.Limits{Entries: maxUses}),
		slow:       lru.New[callersKey, struct{}](lru.Limits{Entries: maxSlowUpstreams, TTL: slowTTL}),
		oversized:  lru.New[pipeline.UpstreamVersion, oversizedList](lru.Limits{Entries: maxOversized, TTL: oversizedLifetime}),
	}
	a.watchers = newWatchers(a)
	return a
}

// Sweep frees what has expired, and what belongs to upstreams that no longer exist.
func (a *Aggregate) Sweep() {
	view := a.state.Read()
	isDeleted := func(upstream string) bool {
		_, exists := view.Upstream(upstream)
		return !exists
	}
	a.lastResources.sweep(isDeleted)
	a.recentLists.sweep(isDeleted)
	a.uses.DeleteFunc(func(key useKey, _ use) bool { return isDeleted(key.upstream) })
	a.oversized.DeleteFunc(func(key pipeline.UpstreamVersion, _ oversizedList) bool { return isDeleted(key.Name) })
	a.remoteGaps.DeleteFunc(func(key callersKey, _ catalog.Moment) bool { return isDeleted(key.upstream.Name) })
	a.slow.DeleteFunc(func(key callersKey, _ struct{}) bool { return isDeleted(key.upstream.Name) })
}

// Handle implements pipeline.Handler for a request that names no upstream.
func (a *Aggregate) Handle(ctx context.Context, req *pipeline.Request, out *pipeline.Response) error {
	authorized, err := a.authority.Authorize(req, out)
	if err != nil {
		return err
	}
	defer authorized.Close()
	if req.IsStream() {
		authorized.RecordStream()
	}
	charged := *req
	charged.CallerCharged = true
	switch req = &charged; {
	case req.Is("resources/subscribe") && !a.mayRead(req, req.Message.URI):
		return authorized.Deny(permit.NotAllowed(req, "resources/read", req.Message.URI), "subscribe to a resource that resources/list shows")
	case !req.Modern:
		return a.sessions.Serve(ctx, req, out, handler{a})
	case !req.WantsResponse():
		return out.Accept()
	}
	if err := downstream.RequireCapabilities(req); err != nil {
		return err
	}
	return handler{a}.Handle(ctx, req, out)
}

// handler serves requests to /mcp that have passed the caller's limits and policies, and that need no session handling.
type handler struct{ *Aggregate }

// Handle implements pipeline.Handler.
func (a handler) Handle(ctx context.Context, req *pipeline.Request, out *pipeline.Response) error {
	switch _, isList := mcp.IsList(req.Message.Method); {
	case req.Is("subscriptions/listen"):
		return a.listen(ctx, req, out)
	case req.Is("tools/list") && usesSearch(req):
		return a.listSearchTools(ctx, req, out)
	case isList:
		return a.list(ctx, req, out)
	case req.Is("server/discover"):
		return a.discover(ctx, req, out)
	case req.Is("tools/call"): // this can only be find_tools, because Route sends other tool calls to their upstreams
		return a.findTools(ctx, req, out)
	}
	return invalidParams("this method is for one server: use /mcp/SERVER")
}

// MayRead implements downstream.Server.
func (a handler) MayRead(req *pipeline.Request, uri string) bool { return a.mayRead(req, uri) }

func (a *Aggregate) mayRead(req *pipeline.Request, prefixedURI string) bool {
	name, uri, _ := prefix.SplitURI(prefixedURI)
	u, ok := a.state.Read().Upstream(name)
	return ok && a.filters.Policies.MayRead(req, u, uri)
}

// Usable returns the upstreams that the request's URL selects and at which the caller may use at least one item, sorted by name.
func (a *Aggregate) Usable(req *pipeline.Request) (usable []*raftfsm.Upstream) {
	view := a.state.Read()
	selected := scopeOf(view, req)
	for u := range view.Upstreams() {
		if selected.covers(u) && a.filters.Policies.MayUse(req, u) {
			usable = append(usable, u)
		}
	}
	return usable
}
