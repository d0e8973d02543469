package catalog

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func listRequest(user string) *pipeline.Request {
	return &pipeline.Request{
		Caller:   identity.Caller{Agent: &raftfsm.Agent{Name: "A"}, User: &raftfsm.User{ID: user}},
		Upstream: &raftfsm.Upstream{Name: "u", Grant: raftfsm.GrantAuthorizationCode},
		Message:  &mcp.Message{Kind: mcp.Request, Method: "tools/list"},
	}
}

func parse(t *testing.T, c *Catalog, tools ...string) *content.Page {
	t.Helper()
	page, err := c.Content.Parse("tools", []byte("["+strings.Join(tools, ",")+"]"), true)
	if err != nil {
		t.Fatal(err)
	}
	return page
}

func TestListCacheUsesAFixedSizePerEmptyPageEvenWithLongCursors(t *testing.T) {
	const bound = 64 << 10
	c, req := New(), listRequest("corp#1")
	c.Replies.cache = lru.New[listKey, cachedList](lru.Limits{Bytes: bound})
	req.Message.Cursor = "sealed"
	for i := range 1000 {
		cursor := fmt.Sprint(i, strings.Repeat("x", 3000))
		c.Replies.Put(req, cursor, mcp.Object{{Name: "ttlMs", Value: []byte("60000")}}, parse(t, c), access.CredentialUse{})
	}
	most := bound / (entryOverhead + req.Identity(req.Upstream).Without(sharedOmits).Size())
	if got := c.Replies.cache.Len(); got > most || got < most/2 {
		t.Errorf("the cache holds %d empty lists, want about %d", got, most)
	}
}

func TestCatalogDropsAllEntriesOfADeletedUpstream(t *testing.T) {
	state, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	c, req := New(), listRequest("corp#1")
	page := parse(t, c, `{"name":"t"}`)
	list, _ := c.Content.NewList([]*content.Page{page}, nil)
	c.Tools.Learn(req, page, 1)
	c.Replies.Put(req, "", mcp.Object{{Name: "ttlMs", Value: []byte("3600000")}}, page, access.CredentialUse{})
	c.Clients.NoteServed(ClientKey{}, Cell{Items: Items{Slot: Slot{Upstream: "u"}, List: list.Digest}})
	fetch, _ := c.Entries.Fetch(t.Context(), Query{Key: Key{Upstream: "u"}}, Fetcher{
		Get:     func(context.Context) (*content.List, time.Duration, error) { return list, time.Hour, nil },
		KeepFor: func(*Fetch) time.Duration { return time.Hour },
	})
	<-fetch.Done

	for _, want := range []bool{true, false} {
		cell, _ := c.Clients.Served(ClientKey{}, Slot{Upstream: "u"})
		_, hasPage := c.Content.Page(page.Digest)
		_, hasList := c.Content.List(list.Digest)
		for name, got := range map[string]bool{
			"cell": cell.List == list.Digest, "page": hasPage, "list": hasList, "entry": c.Entries.byKey.Len() > 0,
			"reply": c.Replies.cache.Len() > 0, "tool": c.Tools.pages.Len()+c.Tools.sources.Len()+c.Tools.latest.Len() > 0,
		} {
			if got != want {
				t.Errorf("the catalog has the %s: %t, want %t", name, got, want)
			}
		}
		c.Sweep(state.Read())
	}
}
