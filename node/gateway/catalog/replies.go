package catalog

import (
	"context"
	"crypto/sha256"
	"strconv"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/memlimit"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	maxRestBytes = 1 << 20 // the largest result that is cached, not counting its items

	// sharedOmits lists the parts of a request's identity that the cache key ignores. Callers share a cached list if they present the same
	// credential, headers and capabilities to the upstream. Each caller's policies are applied when the list is read, and Get
	// detects a replaced credential.
	sharedOmits = pipeline.PartCaller | pipeline.PartToken | pipeline.PartClientSession | pipeline.PartGeneration
)

// Replies caches single results of list methods and server/discover, before filtering, for as long as their ttlMs allows
// (MCP 2026-07-28, server/utilities/caching). It serves requests for one page at a time, which come from clients of
// /mcp/UPSTREAM and from the nodes of other regions.
type Replies struct {
	cache   lru.Cache[listKey, cachedList]
	store   *content.Store
	changes *Changes

	mu       sync.Mutex // protects fetching
	fetching map[listKey]*flight
}

// flight is a request for a list that other requests may wait for.
type flight struct {
	began time.Time
	done  chan struct{}
}

type listKey struct {
	identity pipeline.Identity
	method   string
	cursor   [sha256.Size]byte
}

type cachedList struct {
	rest           []byte // the result without its items
	page           content.Digest
	began, expires time.Time
	isBackground   bool                 // see Query.RenewedAfter
	credential     access.CredentialUse // the list is served only while that credential is valid
}

func newReplies(store *content.Store, changes *Changes) *Replies {
	cache := lru.New[listKey, cachedList](lru.Limits{BytesFunc: memlimit.Replies.Bytes})
	return &Replies{cache: cache, store: store, changes: changes, fetching: map[listKey]*flight{}}
}

// TTLOf returns how long a result may be cached.
func TTLOf(result mcp.Object) time.Duration {
	millis, _ := strconv.ParseInt(string(result.Get("ttlMs")), 10, 64) // zero if absent
	return time.Duration(min(max(millis, 0), MaxListTTL.Milliseconds())) * time.Millisecond
}

// IsCacheable reports whether the result of a request can be cached.
func IsCacheable(req *pipeline.Request) bool {
	if !req.WantsResponse() {
		return false
	}
	_, isList := mcp.IsList(req.Message.Method)
	return isList || req.Is("server/discover")
}

// keyOf returns the cache key for a list request. cursor is the upstream's cursor, after decryption. A request with an empty cursor gets
// another key than a request without one.
func keyOf(req *pipeline.Request, cursor string) listKey {
	key := listKey{identity: req.Identity(req.Upstream).Without(sharedOmits), method: req.Message.Method}
	if req.Message.Cursor != "" {
		key.cursor = sha256.Sum256([]byte(cursor))
	}
	return key
}

// Put caches a result, whose items have been moved to page. cursor is the request's cursor as the upstream issued it.
func (r *Replies) Put(req *pipeline.Request, cursor string, rest mcp.Object, page *content.Page, credential access.CredentialUse) {
	ttl := TTLOf(rest)
	keepFor := ttl
	if req.IsShared {
		keepFor = max(ttl, ShareTime)
	}
	if keepFor == 0 || !UsesReplies(req) || pipeline.SizeOf(rest) > maxRestBytes {
		return
	}
	key := keyOf(req, cursor)
	list := cachedList{rest: rest.JSON(), page: page.Digest, began: req.Began, expires: time.Now().Add(ttl), credential: credential}
	list.isBackground = req.IsBackgroundList()
	r.cache.PutSized(key, list, cap(list.rest)+key.identity.Size()+entryOverhead, keepFor)
}

// UsesReplies reports whether Replies may serve a request. It may not serve a fetch for Entries, which must reach the upstream, nor a list
// that /mcp reads in a client's own session, which may depend on that client's calls.
func UsesReplies(req *pipeline.Request) bool {
	return IsCacheable(req) && req.TakePage == nil && (req.IsShared || !req.IsForAggregate())
}

// Get returns a cached result, with ttlMs set to the time that remains until it expires.
func (r *Replies) Get(view raftfsm.View, req *pipeline.Request, cursor string) (rest mcp.Object, _ *content.Page, ok bool) {
	list, ok := r.cache.Get(keyOf(req, cursor))
	if !ok || list.credential.IsRevoked(view) || list.credential.IsReplaced(view, req.Upstream) {
		return nil, nil, false
	}
	ttl := time.Until(list.expires)
	announced := r.changes.Time(r.changes.Announced(req.Upstream.Name, req.Message.Method))
	if !list.began.After(announced) || !list.began.After(req.ChangedAt) {
		ttl = 0
	}
	page, ok := r.store.Page(list.page)
	isShared := req.AcceptsListFrom(list.began) && (!list.isBackground || req.IsBackgroundList())
	if !ok || (ttl <= 0 && !isShared) {
		return nil, nil, false
	}
	return mcp.ObjectOrEmpty(list.rest).Set("ttlMs", strconv.AppendInt(nil, max(ttl.Milliseconds(), 0), 10)), page, true
}

// Forget removes the cached result of a request that the upstream has refused.
func (r *Replies) Forget(req *pipeline.Request, cursor string) { r.cache.Delete(keyOf(req, cursor)) }

// Join waits for a running request whose list the given one would accept, and then returns nil, so that a thousand clients that start
// together cause one request. If there is none, others may wait for the given request until the caller calls finish.
func (r *Replies) Join(ctx context.Context, req *pipeline.Request, cursor string) (finish func()) {
	key := keyOf(req, cursor)
	var running, own *flight
	task.Locked(&r.mu, func() {
		running = r.fetching[key]
		if running == nil || !req.AcceptsListFrom(running.began) {
			own = &flight{req.Began, make(chan struct{})}
			r.fetching[key] = own
		}
	})
	if own == nil {
		select {
		case <-running.done:
		case <-ctx.Done():
		}
		return nil
	}
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.fetching[key] == own {
			delete(r.fetching, key)
		}
		close(own.done)
	}
}

func (r *Replies) sweep(exists func(upstream string) bool, isUsed map[content.Digest]bool) {
	r.cache.DeleteFunc(func(key listKey, list cachedList) bool {
		isKept := exists(key.identity.Upstream.Name)
		isUsed[list.page] = isUsed[list.page] || isKept
		return !isKept
	})
}
