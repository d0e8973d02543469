package catalog

import (
	"crypto/sha256"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

const (
	maxPagedLists = 1024
	// pagingTime is how long a list waits for its next page.
	pagingTime = time.Minute
)

// Paging joins the pages of tools that an upstream sends one by one, so that the gateway can tell what a complete list lacks.
type Paging struct {
	store   *content.Store
	earlier lru.Cache[pagingKey, []content.Digest]
}

// pagingKey identifies the request that continues a list.
type pagingKey struct {
	source toolSource
	cursor [sha256.Size]byte // a digest, because the upstream chooses the length
}

func newPaging(store *content.Store) *Paging {
	return &Paging{store, lru.New[pagingKey, []content.Digest](lru.Limits{Entries: maxPagedLists, TTL: pagingTime})}
}

// Position says where a page is in its list. The cursors are the upstream's own.
type Position struct {
	IsFirst, IsLast bool
	Cursor, Next    string
}

// Add records a page that has just come from the upstream. It returns the whole list if the page completes one whose other pages have all
// come through this node. Otherwise it returns nil.
func (p *Paging) Add(req *pipeline.Request, page *content.Page, at Position) *content.List {
	source := toolSource{pipeline.UpstreamOf(req.Upstream), req.VisibleCaller(req.Upstream)}
	var earlier []content.Digest
	if !at.IsFirst {
		earlier, _ = p.earlier.Get(pagingKey{source, sha256.Sum256([]byte(at.Cursor))})
		if len(earlier) == 0 || len(earlier) >= maxSourcePages {
			return nil
		}
	}
	if !at.IsLast {
		p.earlier.Put(pagingKey{source, sha256.Sum256([]byte(at.Next))}, append(slices.Clip(earlier), page.Digest))
		return nil
	}
	list := &content.List{}
	for _, digest := range earlier {
		stored, ok := p.store.Page(digest)
		if !ok {
			return nil
		}
		list.Pages = append(list.Pages, stored)
	}
	list.Pages = append(list.Pages, page)
	return list
}
