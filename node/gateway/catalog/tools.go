package catalog

import (
	"iter"
	"slices"
	"sync"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/internal/memlimit"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// maxSourcePages limits the pages that are remembered for one credential: those of the longest list, and some that it has replaced.
const maxSourcePages = mcp.MaxListPages + 32

// Tool is a tool that this node knows.
type Tool struct {
	content.Tool
	// IsListed is false for a tool that Recall has built from its input schema alone.
	IsListed bool
}

// Sighting is a definition that an upstream has sent.
type Sighting struct {
	*content.Tool
	// ListedAt is how far this node had then applied the Raft log. It is zero if the definition came from a cache.
	ListedAt uint64
}

// toolSource is an upstream as it appears to one credential.
type toolSource struct {
	upstream pipeline.UpstreamID
	caller   pipeline.VisibleCaller
}

type toolKey struct {
	upstream pipeline.UpstreamID
	name     string
}

// Tools remembers the tools that upstreams have listed through this node. Each page of tools is stored once, and each credential has only
// the digests of the pages that were listed with it. The tools survive an edit of the upstream that keeps its URL, so that an edit cannot
// make the node forget a changed definition.
type Tools struct {
	learning sync.Mutex                              // keeps one call of Learn from undoing another
	sources  lru.Cache[toolSource, []content.Digest] // the newest page comes first
	pages    lru.Cache[content.Digest, *content.Tools]

	latest    lru.Cache[toolKey, Sighting] // the last definition that any caller got
	fullNames lru.Cache[toolKey, string]   // maps a name that /mcp has shortened to the upstream's own name
	recalled  lru.Cache[toolKey, Tool]

	withMaskedNames lru.Cache[pipeline.UpstreamVersion, struct{}]
}

func newTools() *Tools {
	return &Tools{
		sources:   lru.New[toolSource, []content.Digest](lru.Limits{BytesFunc: memlimit.ToolSources.Bytes}),
		pages:     lru.New[content.Digest, *content.Tools](lru.Limits{BytesFunc: memlimit.ToolPages.Bytes}),
		latest:    lru.New[toolKey, Sighting](lru.Limits{BytesFunc: memlimit.LatestTools.Bytes}),
		fullNames: lru.New[toolKey, string](lru.Limits{BytesFunc: memlimit.FullToolNames.Bytes}),
		recalled:  lru.New[toolKey, Tool](lru.Limits{BytesFunc: memlimit.RecalledTools.Bytes}),

		withMaskedNames: lru.New[pipeline.UpstreamVersion, struct{}](lru.Limits{Entries: maxEntries, TTL: maskedNameLifetime}),
	}
}

// Learn records a page that was listed with a request's credential. listedAt becomes Sighting.ListedAt.
func (t *Tools) Learn(req *pipeline.Request, page *content.Page, listedAt uint64) {
	if page.Tools == nil {
		return
	}
	t.learning.Lock()
	defer t.learning.Unlock()
	source := toolSource{pipeline.UpstreamOf(req.Upstream), req.VisibleCaller(req.Upstream)}
	t.pages.PutSized(page.Digest, page.Tools, page.Tools.Size, 0)
	var pages []content.Digest
	for digest, earlier := range t.pagesOf(req, req.Upstream) {
		if listedAt == 0 || !supersedes(page.Tools, earlier) {
			pages = append(pages, digest)
		}
	}
	switch {
	case listedAt > 0:
		pages = slices.Insert(pages, 0, page.Digest)
	case !slices.Contains(pages, page.Digest): // a cached page may be older than all others
		pages = append(pages, page.Digest)
	}
	pages = pages[:min(len(pages), maxSourcePages)]
	t.sources.PutSized(source, pages, len(source.caller.Account)+cap(pages)*len(page.Digest)+2*entryOverhead, 0)
	for name, tool := range page.Tools.ByName {
		t.noteSighting(req.Upstream, name, Sighting{tool, listedAt})
	}
}

// supersedes reports whether a page defines every tool of an earlier one.
func supersedes(later, earlier *content.Tools) bool {
	for name := range earlier.ByName {
		if later.ByName[name] == nil {
			return false
		}
	}
	return true
}

func (t *Tools) noteSighting(u *raftfsm.Upstream, name string, seen Sighting) {
	t.noteMaskedName(u, name)
	key := toolKey{pipeline.UpstreamOf(u), name}
	latest, isKnown := t.latest.Get(key)
	if latest != seen && latest.ListedAt <= seen.ListedAt {
		t.latest.PutSized(key, seen, seen.Size(name)+entryOverhead, 0)
	}
	if isKnown {
		return
	}
	for _, spelling := range slices.Compact(toolname.Spellings(u.Name, name)) {
		if toolname.MayBeShortened(spelling) {
			t.fullNames.PutSized(toolKey{key.upstream, spelling}, name, len(spelling)+len(name)+entryOverhead, 0)
		}
	}
}

// pagesOf yields the pages of a request's credential, the newest first. It stops at an evicted page, because that page may have replaced
// definitions in the older ones.
func (t *Tools) pagesOf(req *pipeline.Request, u *raftfsm.Upstream) iter.Seq2[content.Digest, *content.Tools] {
	return func(yield func(content.Digest, *content.Tools) bool) {
		pages, _ := t.sources.Get(toolSource{pipeline.UpstreamOf(u), req.VisibleCaller(u)})
		for _, digest := range pages {
			if tools, ok := t.pages.Get(digest); !ok || !yield(digest, tools) {
				return
			}
		}
	}
}

// Get returns a tool that has been listed through this node with the request's credential, or that Recall has built.
func (t *Tools) Get(req *pipeline.Request, u *raftfsm.Upstream, name string) (Tool, bool) {
	for _, tools := range t.pagesOf(req, u) {
		if tool := tools.ByName[name]; tool != nil {
			return Tool{*tool, true}, true
		}
	}
	if pipeline.DistinguishesCallers(u) {
		return Tool{}, false
	}
	return t.recalled.Get(toolKey{pipeline.UpstreamOf(u), name})
}

// Listed yields the tools that have been listed through this node with the request's credential, each name once.
func (t *Tools) Listed(req *pipeline.Request, u *raftfsm.Upstream) iter.Seq2[string, *content.Tool] {
	return func(yield func(string, *content.Tool) bool) {
		isYielded := map[string]bool{}
		for _, page := range t.pagesOf(req, u) {
			for name, tool := range page.ByName {
				if !isYielded[name] && !yield(name, tool) {
					return
				}
				isYielded[name] = true
			}
		}
	}
}

// Latest returns the last definition of a tool that was listed for any caller. It serves to detect changes, and is never shown.
func (t *Tools) Latest(u *raftfsm.Upstream, name string) (Sighting, bool) {
	return t.latest.Get(toolKey{pipeline.UpstreamOf(u), name})
}

// Recall returns the tool that a request calls. If this node has not seen it listed, and all callers see the same tools, Recall builds it
// from the input schema in the replicated state.
func (t *Tools) Recall(view raftfsm.View, req *pipeline.Request) (Tool, bool) {
	u, name := req.Upstream, req.Message.Name
	tool, ok := t.Get(req, u, name)
	if ok || pipeline.DistinguishesCallers(u) {
		return tool, ok
	}
	stored, ok := view.Tool(u.Name, name)
	if !ok || len(stored.InputSchema) == 0 {
		return Tool{}, false
	}
	tool.Params, _ = mcp.ToolParams(stored.InputSchema)
	t.recalled.PutSized(toolKey{pipeline.UpstreamOf(u), name}, tool, tool.Size(name)+entryOverhead, 0)
	return tool, true
}

// FullName returns the upstream's name for one of the caller's tools whose name is shortened at /mcp.
func (t *Tools) FullName(req *pipeline.Request, u *raftfsm.Upstream, shortened string) (string, bool) {
	name, isKnown := t.fullNames.Get(toolKey{pipeline.UpstreamOf(u), shortened})
	if _, hasTool := t.Get(req, u, name); !isKnown || !hasTool {
		return "", false
	}
	return name, true
}

// IsCallableByView reports whether an upstream has the tool, and also has embedded web pages (views, in MCP Apps) that could call it.
func (t *Tools) IsCallableByView(req *pipeline.Request, u *raftfsm.Upstream, name string) bool {
	var hasTool, hasViews bool
	for _, tools := range t.pagesOf(req, u) {
		hasTool = hasTool || tools.ByName[name] != nil
		hasViews = hasViews || tools.HasViews
	}
	return hasTool && hasViews
}

// sweep forgets the tools of upstreams that have been deleted or have moved.
func (t *Tools) sweep(view raftfsm.View) {
	current := map[pipeline.UpstreamID]bool{}
	for u := range view.Upstreams() {
		current[pipeline.UpstreamOf(u)] = true
	}
	t.learning.Lock()
	defer t.learning.Unlock()
	isUsed := map[content.Digest]bool{}
	t.sources.DeleteFunc(func(source toolSource, pages []content.Digest) bool {
		for _, digest := range pages {
			isUsed[digest] = isUsed[digest] || current[source.upstream]
		}
		return !current[source.upstream]
	})
	t.pages.DeleteFunc(func(digest content.Digest, _ *content.Tools) bool { return !isUsed[digest] })
	t.latest.DeleteFunc(func(key toolKey, _ Sighting) bool { return !current[key.upstream] })
	t.fullNames.DeleteFunc(func(key toolKey, _ string) bool { return !current[key.upstream] })
	t.recalled.DeleteFunc(func(key toolKey, _ Tool) bool { return !current[key.upstream] })
}
