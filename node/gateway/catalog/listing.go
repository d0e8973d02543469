package catalog

import (
	"crypto/sha256"
	"fmt"
	"sync"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/search"
)

// Item is a tool, prompt or resource. Name is its name or URI at the upstream, and Definition is what the client sees.
type Item = search.Tool

// Digest is the hash of a Listing. It is zero for a listing without items, which looks to a client like a missing upstream.
type Digest [sha256.Size]byte

// Listing is everything that one upstream lists for one caller, after filtering. It is immutable. A nil Listing is empty.
type Listing struct {
	items   []Item
	leftOut mcp.Object
	digest  Digest
	size    int
	index   func() *search.Index
}

// NewListing returns a Listing. leftOut maps the names of omitted tools to the reasons.
func NewListing(items []Item, leftOut mcp.Object) *Listing {
	l := &Listing{items: items, leftOut: leftOut, index: sync.OnceValue(func() *search.Index { return search.NewIndex(items) })}
	if len(items)+len(leftOut) == 0 {
		return l
	}
	sum := sha256.New()
	for _, item := range items {
		n, _ := fmt.Fprintf(sum, "%q %q %s\n", item.Upstream, item.Name, item.Definition)
		l.size += n
	}
	n, _ := sum.Write(leftOut.JSON())
	l.digest, l.size = Digest(sum.Sum(nil)), l.size+n
	return l
}

// Items returns the items, which the caller must not modify.
func (l *Listing) Items() []Item {
	if l == nil {
		return nil
	}
	return l.items
}

// LeftOut returns the names of omitted tools, with the reasons.
func (l *Listing) LeftOut() mcp.Object {
	if l == nil {
		return nil
	}
	return l.leftOut
}

// Digest returns the hash of the listing.
func (l *Listing) Digest() Digest {
	if l == nil {
		return Digest{}
	}
	return l.digest
}

// Index returns the search index of a listing of tools, and builds it on first use. It is nil if l is.
func (l *Listing) Index() *search.Index {
	if l == nil {
		return nil
	}
	return l.index()
}
