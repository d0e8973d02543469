// Package content holds upstreams' lists in parsed form. All its values are immutable, and are stored once under their hash. Callers can
// share them safely, because only a caller who has been sent those bytes has that hash.
package content

import (
	"crypto/sha256"
	"hash/maphash"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/compression"
	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/memlimit"
)

const (
	maxListingKeys = 100_000
	maxTextKeys    = 10_000

	// overhead estimates the bytes that a cache entry needs apart from its content.
	overhead = 256
	// unusedLifetime is how long a value is kept that can be made again without the upstream.
	unusedLifetime = 10 * time.Minute
)

// Digest is the hash of a value.
type Digest [sha256.Size]byte

// ListingKey names a list or a page, and the hash of everything else on which a listing of it depends.
type ListingKey struct{ List, Class Digest }

// Store holds pages, lists and listings. It may evict any of them.
type Store struct {
	pages    lru.Cache[Digest, *Page]
	tools    lru.Cache[Digest, parsedTool]
	lists    lru.Cache[Digest, *List]
	listings lru.Cache[Digest, *Listing] // kept apart, so that they never evict the lists from which they can be made again
	byKey    lru.Cache[ListingKey, Digest]
	byText   lru.Cache[textKey, Digest]
	seed     maphash.Seed
}

// NewStore returns an empty Store.
func NewStore() *Store {
	return &Store{
		pages:    lru.New[Digest, *Page](lru.Limits{BytesFunc: memlimit.Pages.Bytes}),
		tools:    lru.New[Digest, parsedTool](lru.Limits{BytesFunc: memlimit.ParsedTools.Bytes}),
		lists:    lru.New[Digest, *List](lru.Limits{BytesFunc: memlimit.Lists.Bytes}),
		listings: lru.New[Digest, *Listing](lru.Limits{BytesFunc: memlimit.Listings.Bytes}),
		byKey:    lru.New[ListingKey, Digest](lru.Limits{Entries: maxListingKeys, TTL: unusedLifetime}),
		byText:   lru.New[textKey, Digest](lru.Limits{Entries: maxTextKeys}),
		seed:     maphash.MakeSeed(),
	}
}

// Page returns the page with a digest.
func (s *Store) Page(digest Digest) (*Page, bool) { return s.pages.Get(digest) }

// List returns the list with a digest.
func (s *Store) List(digest Digest) (*List, bool) { return s.lists.Get(digest) }

// Listing returns the listing with a key, and calls build if there is none. Classes that see the same items get the same Listing.
func (s *Store) Listing(key ListingKey, build func() *Listing) *Listing {
	digest, isKnown := s.byKey.Get(key)
	listing, isStored := s.listings.Get(digest)
	if !isKnown || !isStored {
		listing = s.intern(build())
		s.byKey.Put(key, listing.Digest)
	}
	return listing
}

func (s *Store) intern(listing *Listing) *Listing {
	if known, ok := s.listings.Get(listing.Digest); ok {
		return known // its search index may have been built already
	}
	if listing.size() <= memlimit.Listings.Bytes()/3 { // a larger one would evict the listings of all other upstreams
		s.putListing(listing)
	}
	return listing
}

// putListing stores a new listing. Its chunks are compressed on first use, which may never come, so each adds to the
// entry's size only then.
func (s *Store) putListing(listing *Listing) {
	var mu sync.Mutex // protects size
	var size int
	grow := func(bytes int) {
		mu.Lock()
		defer mu.Unlock()
		size += bytes
		s.listings.PutSized(listing.Digest, listing, size, 0)
	}
	if len(listing.Joined) >= compression.MinSize { // small listings compress better together
		listing.Chunks = compression.Share(listing.Joined, ChunkSize, grow)
	}
	grow(listing.size())
}

// Sweep frees the lists and pages that isUsed does not name, and the listings whose keys have expired. It adds to isUsed.
func (s *Store) Sweep(isUsed map[Digest]bool) {
	s.lists.DeleteFunc(func(digest Digest, list *List) bool {
		for _, page := range list.Pages {
			isUsed[page.Digest] = isUsed[page.Digest] || isUsed[digest]
		}
		return !isUsed[digest]
	})
	s.byKey.DeleteFunc(func(key ListingKey, listing Digest) bool {
		isUsed[listing] = isUsed[listing] || isUsed[key.List]
		return !isUsed[key.List]
	})
	s.byText.DeleteFunc(func(_ textKey, page Digest) bool { return !isUsed[page] })
	s.pages.DeleteFunc(func(digest Digest, _ *Page) bool { return !isUsed[digest] })
	s.listings.DeleteFunc(func(digest Digest, _ *Listing) bool { return !isUsed[digest] })
	s.tools.DeleteFunc(func(Digest, parsedTool) bool { return false })
}
