package aggregate

import (
	"hash/maphash"
	"slices"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

const (
	maxLastResourcesBytes = 8 << 20
	// lastResourcesOverhead estimates the bytes of an entry apart from its hashes.
	lastResourcesOverhead = 384
)

// lastResources remembers the addresses in each upstream's last list of resources, so that no other upstream can take them over during an
// outage. The catalog cannot do that: it drops a list after minutes, or when the upstream or the account changes. Only hashes are kept,
// and nothing is served from them.
type lastResources struct {
	seed   maphash.Seed
	hashes lru.Cache[lastResourcesKey, []uint64]
}

// lastResourcesKey names who shares a remembered list: the callers who send the same headers, or only one of them.
type lastResourcesKey struct {
	created  uint64 // tells the upstream from an earlier one of the same name
	upstream string
	headers  content.Digest
	caller   string // empty if the list is shared byAll
}

func newLastResources() *lastResources {
	return &lastResources{seed: maphash.MakeSeed(), hashes: lru.New[lastResourcesKey, []uint64](lru.Limits{Bytes: maxLastResourcesBytes})}
}

func lastResourcesKeys(req *pipeline.Request, t target) (own, shared lastResourcesKey) {
	shared = lastResourcesKey{created: t.CreateIndex, upstream: t.Name, headers: t.visible.Headers}
	own = shared
	own.caller = req.Caller.Principal()
	return own, shared
}

func (l *lastResources) record(req *pipeline.Request, t target, list *content.List) {
	key, shared := lastResourcesKeys(req, t)
	if t.sharing == byAll {
		l.hashes.Delete(key)
		key = shared
	}
	var hashes []uint64
	for item := range list.Items() {
		hashes = append(hashes, maphash.String(l.seed, item.Name))
	}
	switch {
	case len(hashes) > 0:
		l.hashes.PutSized(key, hashes, lastResourcesOverhead+8*cap(hashes), 0)
	case !mayOmitItems(list):
		l.hashes.Delete(key)
	}
}

func (l *lastResources) has(req *pipeline.Request, t target, uri string) bool {
	own, shared := lastResourcesKeys(req, t)
	ownHashes, _ := l.hashes.Get(own)
	sharedHashes, _ := l.hashes.Get(shared)
	hash := maphash.String(l.seed, uri)
	return slices.Contains(ownHashes, hash) || slices.Contains(sharedHashes, hash)
}

func (l *lastResources) sweep(isDeleted func(upstream string) bool) {
	l.hashes.DeleteFunc(func(key lastResourcesKey, _ []uint64) bool { return isDeleted(key.upstream) })
}
