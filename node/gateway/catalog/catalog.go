// Package catalog records who has been sent which of the lists in package content. Everything that a caller can observe is kept apart by
// credential. The comment of package aggregate has a table of the stores.
package catalog

import (
	"time"

	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// MaxListTTL bounds how long a list is cached, whatever its ttlMs says.
	MaxListTTL = time.Hour
	// ShareTime is how long a list without a longer ttlMs serves other clients of /mcp.
	ShareTime = time.Minute

	// entryOverhead estimates the bytes that a cache entry needs apart from its strings.
	entryOverhead = 256
)

// Catalog holds a node's stores.
type Catalog struct {
	Content *content.Store
	Changes *Changes
	Entries *Entries
	Clients *Clients
	Replies *Replies
	Tools   *Tools
	Paging  *Paging
	LeftOut *LeftOut
}

// New returns an empty Catalog.
func New() *Catalog {
	store, changes := content.NewStore(), NewChanges()
	return &Catalog{
		Content: store, Changes: changes, Entries: newEntries(store, changes), Clients: newClients(), Replies: newReplies(store, changes),
		Tools: newTools(), Paging: newPaging(store), LeftOut: newLeftOut(),
	}
}

// Sweep frees what has expired, what belongs to deleted upstreams, and the content that no other store names.
func (c *Catalog) Sweep(view raftfsm.View) {
	names := map[string]bool{}
	for u := range view.Upstreams() {
		names[u.Name] = true
	}
	exists := func(upstream string) bool { return names[upstream] }
	isUsed := map[content.Digest]bool{}
	c.Clients.sweep(exists, isUsed)
	c.Replies.sweep(exists, isUsed)
	c.Entries.sweep(exists, isUsed)
	c.Content.Sweep(isUsed)
	c.Changes.sweep(exists)
	c.Tools.sweep(view)
}
