package catalog

import (
	"crypto/sha256"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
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
	earlier lru.Cache[pagingKey, *pageChain]
}

// pageChain is a page with those before it. The chains of one list share their links, so that memory grows only linearly with its pages.
type pageChain struct {
	digest   content.Digest
	previous *pageChain
	length   int
}

// pagingKey identifies the request that continues a list.
type pagingKey struct {
	source toolSource
	cursor [sha256.Size]byte // a digest, because the upstream chooses the length
}

func newPaging(store *content.Store) *Paging {
	return &Paging{store, lru.New[pagingKey, *pageChain](lru.Limits{Entries: maxPagedLists, TTL: pagingTime})}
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
	chain := &pageChain{digest: page.Digest, length: 1}
	if !at.IsFirst {
		earlier, ok := p.earlier.Get(pagingKey{source, sha256.Sum256([]byte(at.Cursor))})
		if !ok || earlier.length >= mcp.MaxListPages {
			return nil
		}
		chain.previous = earlier
		chain.length += earlier.length
	}
	if !at.IsLast {
		p.earlier.Put(pagingKey{source, sha256.Sum256([]byte(at.Next))}, chain)
		return nil
	}
	pages := []*content.Page{page}
	for link := chain.previous; link != nil; link = link.previous {
		stored, ok := p.store.Page(link.digest)
		if !ok {
			return nil
		}
		pages = append(pages, stored)
	}
	slices.Reverse(pages)
	return &content.List{Pages: pages}
}
