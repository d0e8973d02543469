// Package aggregate serves /mcp and the tool sets, where all upstreams appear as one server.
//
// Route sends a message that names a tool, prompt or resource to the upstream that has it. Handle answers all other messages, such as
// tools/list, by asking every upstream and merging the results (a fan-out). Each of those subrequests is authorized, audited and filtered
// like a request to /mcp/UPSTREAM. Lists are fetched in the background and kept in the catalog, from which search reads them too.
//
// An idle client costs the same however many upstreams it may use. Its subscription (listen.go) shares one watcher for each upstream with
// the other clients (watcher.go), and its follower (follower.go) compares what the client was served (served.go) with the present lists.
package aggregate

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/downstream"
	"github.com/sallyport-gateway/sallyport/node/gateway/filter"
	"github.com/sallyport-gateway/sallyport/node/gateway/pacing"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/prefix"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// fanOutTimeout is how long a merged response waits for an upstream before it goes on without the result.
	fanOutTimeout = 5 * time.Second
	// A listing that has exceeded fanOutTimeout gets only slowTimeout for the following slowTTL, so that it does not delay every response.
	slowTTL, slowTimeout = time.Minute, 500 * time.Millisecond
	// maxParallel is how many upstreams one request asks at the same time. An upstream that has not responded after slotTimeout no longer
	// counts towards that limit.
	maxParallel = 64
	slotTimeout = 250 * time.Millisecond

	maxSlowListings = 100_000
	maxReasonBytes  = 512
	maxInstructions = 4 << 10

	// metaUnavailable is the key in a merged result's _meta that lists the upstreams missing from the result, each with the reason.
	metaUnavailable = "sallyport/unavailable"
)

var errSlow = errors.New("the upstream did not respond in time")

// Upstreams serves subrequests, on this node or in another region.
type Upstreams interface {
	// Subrequest serves req at its upstream and writes the response to the sink. A failure is returned, in the form in which a client would
	// see it.
	Subrequest(ctx context.Context, req *pipeline.Request, to pipeline.Sink) error
}

// Aggregate is the pipeline.Handler of /mcp.
type Aggregate struct {
	state     pipeline.State
	authority *permit.Authority
	filters   *filter.Config
	sessions  *downstream.Sessions
	upstreams Upstreams
	listings  *catalog.Listings
	clients   *catalog.Clients
	retries   *pacing.Retries
	watchers  *watchers
	admission *admission
	// checking limits how many followers work at once, so that a change which concerns every client leaves processors for the calls.
	checking chan struct{}

	recent raftfsm.LookupCache[raftfsm.Upstream]
	slow   *lru.Cache[slowKey, struct{}]
	uses   *lru.Cache[use, struct{}]
	// verdicts is shared by all callers. It is keyed by the hash of the content, which only a caller who has fetched that content holds.
	verdicts *lru.Cache[verdictsKey, []filter.Verdict]

	oversized *lru.Cache[pipeline.UpstreamVersion, oversizedList]
}

// slowKey names who shares the memory that a listing was slow: the callers that the upstream cannot tell apart.
type slowKey struct {
	upstream pipeline.UpstreamVersion
	visible  pipeline.VisibleCaller
}

// New returns an Aggregate. isBusy reports whether work is waiting for a processor, and may be nil.
func New(authority *permit.Authority, filters *filter.Config, sessions *downstream.Sessions, listings *catalog.Listings,
	retries *pacing.Retries, upstreams Upstreams, isBusy func() bool,
) *Aggregate {
	a := &Aggregate{
		state: filters.State, authority: authority, filters: filters, sessions: sessions, upstreams: upstreams, listings: listings,
		retries: retries, clients: catalog.NewClients(), checking: make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1)),
		uses:     lru.New[use, struct{}](lru.Limits{Entries: maxUses}),
		slow:     lru.New[slowKey, struct{}](lru.Limits{Entries: maxSlowListings, TTL: slowTTL}),
		verdicts: lru.New[verdictsKey, []filter.Verdict](lru.Limits{Bytes: maxVerdictsBytes}),
	}
	a.oversized = lru.New[pipeline.UpstreamVersion, oversizedList](lru.Limits{Entries: maxOversized, TTL: oversizedLifetime})
	a.watchers = newWatchers(a)
	a.admission = newAdmission(isBusy)
	return a
}

// Sweep frees what has expired, and what belongs to upstreams that no longer exist.
func (a *Aggregate) Sweep(now time.Time, exists func(upstream string) bool) {
	a.listings.Sweep(now, exists, a.clients.Sweep(exists))
	a.verdicts.DeleteFunc(func(key verdictsKey, _ []filter.Verdict) bool { return !exists(key.upstream) })
	a.uses.DeleteFunc(func(key use, _ struct{}) bool { return !exists(key.upstream) })
	a.oversized.DeleteFunc(func(key pipeline.UpstreamVersion, _ oversizedList) bool { return !exists(key.Name) })
	a.slow.DeleteFunc(func(key slowKey, _ struct{}) bool { return !exists(key.upstream.Name) })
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
func (a handler) Handle(ctx context.Context, req *pipeline.Request, out *pipeline.Response) (err error) {
	var result mcp.Object
	switch _, isList := mcp.IsList(req.Message.Method); {
	case req.Is("subscriptions/listen"):
		return a.listen(ctx, req, out)
	case req.Is("tools/list") && usesSearch(req):
		result, err = a.listSearchTools(ctx, req, out)
	case isList:
		return a.list(ctx, req, out)
	case req.Is("server/discover"):
		result = a.discover(ctx, req, out)
	case req.Is("tools/call"): // this can only be find_tools, because Route sends other tool calls to their upstreams
		result, err = a.findTools(ctx, req, out)
	default:
		err = pipeline.Invalid(mcp.CodeInvalidParams, "this method is for one upstream: use /mcp/{upstream}")
	}
	if err == nil {
		err = context.Cause(ctx) // report a cancellation, which would otherwise look as if every upstream were unavailable
	}
	if err != nil {
		return err
	}
	return out.Result(req, result)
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

// ask sends one request to an upstream on the caller's behalf, and returns its result.
func (a *Aggregate) ask(ctx context.Context, req *pipeline.Request, u *raftfsm.Upstream, method string, params mcp.Object) (mcp.Object,
	error,
) {
	sub, err := req.NewSubrequest(u, jsontext.Value("1"), method, params)
	if err != nil {
		return nil, err
	}
	var receiver pipeline.Receiver
	if err := a.upstreams.Subrequest(ctx, sub, &receiver); err != nil {
		return nil, err
	}
	return receiver.Result()
}

// part is one upstream's contribution to a merged result.
type part[T any] struct {
	upstream string
	value    T
	err      error
}

func unavailable(upstream string, reason error) mcp.Member {
	return mcp.Member{Name: upstream, Value: mcp.Quote(pipeline.Truncate(reason.Error(), maxReasonBytes))}
}

// fanOut calls fetch concurrently for the upstreams, and returns the results in the same order. An upstream that fails or times out gets an
// error in its own result, and does not affect the others.
func fanOut[T any](
	ctx context.Context, l loader, upstreams []*raftfsm.Upstream, fetch func(context.Context, *raftfsm.Upstream) (T, error),
) []part[T] {
	parts, slots := make([]part[T], len(upstreams)), make(chan struct{}, maxParallel)
	var fetching sync.WaitGroup
	admitted := 0
	if len(upstreams) > 1 { // a call that needs one upstream's tools must not wait behind lists
		admitted = min(len(upstreams), maxParts/2)
		if l.admission.admit(ctx, l.req.Caller.Principal(), admitted) != nil {
			for i, u := range upstreams {
				parts[i] = part[T]{upstream: u.Name, err: context.Cause(ctx)}
			}
			return parts
		}
	}
	for i, u := range upstreams {
		fetching.Go(func() {
			if i < admitted {
				defer l.admission.begin()()
			}
			slots <- struct{}{}
			release := sync.OnceFunc(func() { <-slots })
			defer release()
			defer time.AfterFunc(slotTimeout, release).Stop()

			key := slowKey{pipeline.VersionOf(u), l.req.VisibleCaller(u)}
			_, wasSlow := l.slow.Get(key)
			ctx, cancel := l.withListingTimeout(ctx, wasSlow)
			defer cancel()
			p := &parts[i]
			p.value, p.err = fetch(ctx, u)
			p.upstream = u.Name
			if errors.Is(p.err, errSlow) && !wasSlow {
				l.slow.Put(key, struct{}{})
			}
		})
	}
	fetching.Wait()
	return parts
}

func (a *Aggregate) withListingTimeout(ctx context.Context, wasSlow bool) (context.Context, context.CancelFunc) {
	if wasSlow {
		return context.WithTimeoutCause(ctx, slowTimeout, errSlow)
	}
	return a.admission.withFanOutTimeout(ctx)
}

// discover answers server/discover by merging the capabilities and instructions of all usable upstreams.
func (a *Aggregate) discover(ctx context.Context, req *pipeline.Request, out *pipeline.Response) mcp.Object {
	l, done := a.listLoader(req, out.Guard, "server/discover")
	defer done()
	parts := fanOut(ctx, l, a.Usable(req), func(ctx context.Context, u *raftfsm.Upstream) (mcp.Object, error) {
		got, err := l.load(ctx, u, func(s catalog.State) bool { return isUnexpired(u, s) })
		if err != nil && !got.isStandIn {
			return nil, err
		}
		result := mcp.ObjectOrEmpty(got.Items()[0].Definition)
		return result, err
	})
	// Always announce tools, because an upstream with tools may be added at any time.
	capabilities := mergeCapabilities(nil, jsontext.Value(`{"tools":{}}`))
	var instructions []string
	var missing mcp.Object
	for _, p := range parts {
		if p.value == nil {
			missing = append(missing, unavailable(p.upstream, p.err))
			// A session's capabilities never change, so announce the lists that this upstream may turn out to have.
			capabilities = mergeCapabilities(capabilities, jsontext.Value(`{"prompts":{},"resources":{}}`))
			continue
		}
		capabilities = mergeCapabilities(capabilities, p.value.Get("capabilities"))
		// In search mode, omit instructions: they would fill the model's context, which search is meant to save.
		if text, _ := p.value.Text("instructions"); text != "" && !usesSearch(req) {
			instructions = append(instructions, p.upstream+": "+pipeline.Truncate(text, maxInstructions))
		}
	}
	if reason := a.filters.Policies.UnknownFacts(req, req.Upstream); reason != "" {
		// Put the warning in the instructions too, because most clients show those to the model but ignore _meta.
		instructions = append(instructions, "Some tools may be missing, because "+reason)
	}
	missing = a.filters.Policies.WithUnknownFacts(req, missing)
	result := mcp.Object{
		{Name: "supportedVersions", Value: mcp.Texts(mcp.Versions())},
		{Name: "capabilities", Value: capabilities.JSON()},
		{Name: "ttlMs", Value: jsontext.Value("0")},
		{Name: "cacheScope", Value: mcp.Quote("private")},
		{Name: "_meta", Value: mcp.Object{{Name: mcp.MetaServerInfo, Value: req.Node.Info()}}.SetObject(metaUnavailable, missing).JSON()},
	}
	if len(instructions) > 0 {
		result = result.Set("instructions", mcp.Quote(strings.Join(instructions, "\n\n")))
	}
	return result
}

// mergeCapabilities adds one upstream's capabilities. It copies only the features that /mcp serves, so the result has a bounded size.
func mergeCapabilities(merged mcp.Object, raw jsontext.Value) mcp.Object {
	announced := mcp.ObjectOrEmpty(raw)
	for _, list := range mcp.ChangingLists() {
		if announced.Get(list) == nil {
			continue
		}
		features := mcp.ObjectOrEmpty(merged.Get(list))
		// Always true, because adding or removing an upstream changes the merged lists.
		features = features.Set("listChanged", jsontext.Value("true"))
		if theirs := mcp.ObjectOrEmpty(announced.Get(list)); list == "resources" && string(theirs.Get("subscribe")) == "true" {
			features = features.Set("subscribe", jsontext.Value("true"))
		}
		merged = merged.SetObject(list, features)
	}
	for _, name := range []string{"completions", "logging"} {
		if announced.Get(name) != nil {
			merged = merged.Set(name, jsontext.Value("{}"))
		}
	}
	extensions := mcp.ObjectOrEmpty(merged.Get("extensions"))
	theirs := mcp.ObjectOrEmpty(mcp.Extensions(announced.Get("extensions")))
	for _, extension := range theirs {
		extensions = extensions.Set(extension.Name, jsontext.Value("{}"))
	}
	return merged.SetObject("extensions", extensions)
}
