package content

import (
	"strings"
	"testing"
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
		clear(buffer) // the caller may reuse it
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

func TestListingIsBuiltOnceForAClassAndStoredOnce(t *testing.T) {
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
