package content

import (
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/compression"
	"github.com/sallyport-gateway/sallyport/internal/lru"
)

func FuzzParse(f *testing.F) {
	f.Add(`[{"name":"t","description":"d","inputSchema":{"properties":{"a":{"type":"string","x-mcp-header":"A"}}}},{"name":1}]`)
	f.Add(`[1]`)
	f.Fuzz(func(t *testing.T, text string) {
		store, buffer := NewStore(), []byte(text)
		page, err := store.Parse("tools", buffer, true)
		if err != nil {
			return
		}
		// Overwrite the input to check that the store has copied it, because real callers reuse their buffers.
		clear(buffer)
		for _, item := range page.Items {
			if !strings.Contains(text, string(item.Text)) || item.Tool == nil {
				t.Errorf("got the item %+v, want a tool with a part of the text", item)
			}
		}
		if again, _ := store.Parse("tools", []byte(text), true); again != page {
			t.Error("equal bytes were parsed twice")
		}
	})
}

func TestFilteredListIsBuiltOnceForCallersWithTheSameAccess(t *testing.T) {
	store, builds := NewStore(), 0
	get := func(class byte) *Listing {
		return store.Listing(ListingKey{Digest{1}, Digest{class}}, func() *Listing {
			builds++
			return NewListing([]ShownItem{{Definition: []byte("{}")}, {Definition: []byte(`{"a":1}`)}}, nil)
		})
	}
	first := get(1)
	store.Sweep(map[Digest]bool{{1}: true})
	if get(1) != first || get(2) != first || builds != 2 || string(first.Joined) != `{},{"a":1}` {
		t.Errorf("got %d builds of %s, want one for each class, and a single listing", builds, first.Joined)
	}
	store.Sweep(map[Digest]bool{})
	if got := store.listings.Len(); got != 0 {
		t.Errorf("%d listings outlast their list, want none", got)
	}
}

func TestCompressedCopyOfAListCountsTowardsTheCacheSize(t *testing.T) {
	const size = 100_000
	store := NewStore()
	store.listings = lru.New[Digest, *Listing](lru.Limits{BytesFunc: func() int { return size * 5 / 2 }})
	get := func(class byte) *Listing {
		return store.Listing(ListingKey{Class: Digest{class}}, func() *Listing {
			incompressible := make([]byte, size)
			_, _ = rand.NewChaCha8([32]byte{class}).Read(incompressible)
			return NewListing([]ShownItem{{Definition: incompressible}}, nil)
		})
	}
	get(1)
	listing := get(2)
	before := store.listings.Len()
	for _, chunk := range listing.Chunks {
		_ = compression.NewWriter(io.Discard, compression.Fast).WriteShared(chunk)
	}
	if after := store.listings.Len(); before != 2 || after != 1 || get(2) != listing {
		t.Errorf("the store had %d listings and has %d, want 2 and then only the compressed one", before, after)
	}
}
