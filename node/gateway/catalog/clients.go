package catalog

import (
	"crypto/sha256"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/memlimit"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
)

// These limit the clients that are remembered although they do not listen. A forgotten client's next stream fetches its lists again.
const maxQuietClients, quietLifetime = 20_000, time.Hour

// ClientKey names a client of /mcp. The clients without a session of one caller share a key if they ask in the same way.
type ClientKey struct {
	Caller, Session string
	CallerIndex     uint64
	// Variant is a hash of what else the client's lists depend on, such as its capabilities and its URL.
	Variant [sha256.Size]byte
}

// Clients has a row for each client of /mcp, which records the lists that the client has been sent. The row outlasts a stream, because a
// client opens a new stream with each access token.
type Clients struct {
	mu        sync.Mutex // protects the following, and the fields of all clients and copies
	listening map[ClientKey]*client
	quiet     lru.Cache[ClientKey, *client]
}

type client struct {
	served row
	listed map[string]Moment // when the last response was made, by method
	copies []*RowCopy
}

func newClients() *Clients {
	return &Clients{
		listening: map[ClientKey]*client{},
		quiet:     lru.New[ClientKey, *client](lru.Limits{Entries: maxQuietClients, BytesFunc: memlimit.QuietClients.Bytes, TTL: quietLifetime}),
	}
}

func (k *Clients) findLocked(key ClientKey) *client {
	if c := k.listening[key]; c != nil {
		return c
	}
	return k.quiet.GetOrPut(key, func() *client { return &client{listed: map[string]Moment{}} })
}

// keepIfQuietLocked restarts the lifetime of a client without a stream, and records its present size.
func (k *Clients) keepIfQuietLocked(key ClientKey, c *client) {
	if len(c.copies) == 0 {
		delete(k.listening, key)
		k.quiet.PutSized(key, c, len(c.served)*cellBytes, quietLifetime)
	}
}

// Served returns what the client last got in a slot, and when it last got the first page of that list.
func (k *Clients) Served(key ClientKey, slot Slot) (_ Cell, listed Moment) {
	k.mu.Lock()
	defer k.mu.Unlock()
	c := k.findLocked(key)
	cell, _ := c.served.get(slot)
	return cell, c.listed[slot.Method]
}

// NoteListed records that the client gets the first page of a list.
func (k *Clients) NoteListed(key ClientKey, method string, now Moment) {
	k.mu.Lock()
	defer k.mu.Unlock()
	c := k.findLocked(key)
	c.listed[method] = now
	k.keepIfQuietLocked(key, c)
}

// NoteServed records a part of a client's list, and wakes the client's streams, since that part may be outdated already.
func (k *Clients) NoteServed(key ClientKey, served Cell) {
	k.mu.Lock()
	defer k.mu.Unlock()
	c := k.findLocked(key)
	for _, r := range c.copies {
		// A caller's sessionless clients share one row, so this list may go to another client than the one that holds the stream. The
		// stream's copy must then allow for both the old and the new list.
		if either := r.getLocked(served.Slot).orElse(served); key.Session == "" && either != served {
			r.differences.put(either)
		} else {
			r.differences.remove(served.Slot)
		}
		signal(r.wake)
	}
	c.served.put(served)
	k.keepIfQuietLocked(key, c)
}

// RowCopy is one stream's copy of its client's row. When the stream notifies the client of a change, only the copy is updated. The
// notification may be lost with the stream, and the next stream must then find the same difference in the row and notify again.
type RowCopy struct {
	clients     *Clients
	key         ClientKey
	client      *client
	differences row
	wake        chan<- struct{}
}

// Copy returns a copy of a client's row, which the caller must close. The client's lists update the copy, and send to wake.
func (k *Clients) Copy(key ClientKey, wake chan<- struct{}) *RowCopy {
	k.mu.Lock()
	defer k.mu.Unlock()
	c := k.findLocked(key)
	k.quiet.Delete(key)
	k.listening[key] = c
	r := &RowCopy{clients: k, key: key, client: c, wake: wake}
	c.copies = append(c.copies, r)
	return r
}

func (r *RowCopy) getLocked(slot Slot) Cell {
	cell, ok := r.differences.get(slot)
	if !ok {
		cell, _ = r.client.served.get(slot)
	}
	return cell
}

// Get returns the cell in a slot.
func (r *RowCopy) Get(slot Slot) Cell {
	r.clients.mu.Lock()
	defer r.clients.mu.Unlock()
	return r.getLocked(slot)
}

// Served returns the cell that the client has last been sent in a slot, whatever the stream has told it since.
func (r *RowCopy) Served(slot Slot) Cell {
	r.clients.mu.Lock()
	defer r.clients.mu.Unlock()
	cell, _ := r.client.served.get(slot)
	return cell
}

// Listed returns when the client last got the first page of a list from this node, or zero if it never has.
func (r *RowCopy) Listed(method string) Moment {
	r.clients.mu.Lock()
	defer r.clients.mu.Unlock()
	return r.client.listed[method]
}

// Replace replaces a cell that Get has returned. It returns false if the client has listed meanwhile.
func (r *RowCopy) Replace(earlier, cell Cell) bool {
	r.clients.mu.Lock()
	defer r.clients.mu.Unlock()
	if r.getLocked(cell.Slot) != earlier {
		return false
	}
	if served, ok := r.client.served.get(cell.Slot); ok && cell.Certainty == Certain && cell.Listing == served.Listing {
		r.client.served.put(cell) // the next stream need not compare again
		r.differences.remove(cell.Slot)
	} else {
		r.differences.put(cell)
	}
	return true
}

// IsEmpty reports whether the row has no cell.
func (r *RowCopy) IsEmpty() bool {
	r.clients.mu.Lock()
	defer r.clients.mu.Unlock()
	return len(r.differences)+len(r.client.served) == 0
}

// Close discards the copy.
func (r *RowCopy) Close() {
	k, c := r.clients, r.client
	k.mu.Lock()
	defer k.mu.Unlock()
	c.copies = slices.DeleteFunc(c.copies, func(other *RowCopy) bool { return other == r })
	k.keepIfQuietLocked(r.key, c)
}

func (k *Clients) sweep(exists func(upstream string) bool, isUsed map[content.Digest]bool) {
	var all []*client
	task.Locked(&k.mu, func() {
		all = slices.Collect(maps.Values(k.listening))
		k.quiet.DeleteFunc(func(_ ClientKey, c *client) bool {
			all = append(all, c)
			return false
		})
	})
	for _, c := range all {
		task.Locked(&k.mu, func() { // for each client, so that no list waits for the whole sweep
			c.served.sweep(exists, isUsed)
			for _, r := range c.copies {
				r.differences.sweep(exists, isUsed)
			}
		})
	}
}
