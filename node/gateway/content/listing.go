package content

import (
	"crypto/sha256"
	"fmt"
	"sync"

	"github.com/sallyport-gateway/sallyport/internal/compression"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/search"
)

// ShownItem is a tool, prompt or resource in a Listing. Name is its name or URI at the upstream, and Definition is what the client sees.
type ShownItem = search.Tool

// ChunkSize is the size of the parts in which a large reply is written. With the 9 bytes of an HTTP/2 frame's header, it fills four TLS
// records, each of which takes a system call.
const ChunkSize = 64<<10 - 9

// Run is some items of a list, in the form in which a response has them.
type Run struct {
	// Joined has the definitions with commas between them, so that a response is written without a copy.
	Joined []byte
	// Chunks has the same text in parts that are compressed once for all responses. Only a large, stored Listing has them.
	Chunks []compression.Shared

	isKnownOneLine bool // saves reading megabytes of a listing again for each response
}

// IsOneLine reports whether the run fits into one line of a server-sent event.
func (r Run) IsOneLine() bool { return r.isKnownOneLine || mcp.IsOneLine(r.Joined) }

// IsShared reports whether the run has Chunks.
func (r Run) IsShared() bool { return r.Chunks != nil }

// Listing is a list as one class of callers sees it: the whole list at /mcp, or one page at /mcp/UPSTREAM.
type Listing struct {
	// Digest is zero for a listing without items, which looks to a client like a missing upstream.
	Digest Digest
	Items  []ShownItem
	Run
	// LeftOut maps the names of unusable items to the reasons.
	LeftOut mcp.Object
	// Index returns the search index of a listing of tools, and builds it on first use.
	Index func() *search.Index
}

// NewListing returns a Listing, which owns the items from then on.
func NewListing(items []ShownItem, leftOut mcp.Object) *Listing {
	l := &Listing{Items: items, LeftOut: leftOut, Index: sync.OnceValue(func() *search.Index { return search.NewIndex(items) })}
	if len(items)+len(leftOut) == 0 {
		return l
	}
	sum, size := sha256.New(), len(items)
	for _, item := range items {
		fmt.Fprintf(sum, "%q %q\n", item.Upstream, item.Name)
		size += len(item.Definition)
	}
	l.Joined = make([]byte, 0, size)
	for i, item := range items {
		if i > 0 {
			l.Joined = append(l.Joined, ',')
		}
		start := len(l.Joined)
		l.Joined = append(l.Joined, item.Definition...)
		items[i].Definition = l.Joined[start:len(l.Joined):len(l.Joined)]
	}
	l.isKnownOneLine = mcp.IsOneLine(l.Joined)
	sum.Write(l.Joined)
	sum.Write(leftOut.JSON())
	l.Digest = Digest(sum.Sum(nil))
	return l
}

func (l *Listing) size() int {
	return overhead*(1+len(l.Joined)/ChunkSize) + len(l.Joined) + 2*itemOverhead*len(l.Items) + 2*len(l.LeftOut.JSON())
}
