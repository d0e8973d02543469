package catalog

import (
	"crypto/sha256"
	"slices"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
)

// maxQuietClients limits how many clients are remembered although they do not listen. A client that is forgotten loses nothing, but its
// next stream has to fetch its lists again.
const maxQuietClients = 20_000

// ClientKey names a client of /mcp. The clients without a session of one caller share a key if they ask in the same way.
type ClientKey struct {
	Caller, Session string
	CallerIndex     uint64
	// Variant is a hash of what else the client's lists depend on, such as its capabilities and its URL.
	Variant [sha256.Size]byte
}

// Clients remembers what each client of /mcp has got in its lists, so that its stream can tell it of changes. The memory outlasts a stream,
// because a client opens a new one with each access token.
type Clients struct {
	mu        sync.Mutex // protects the following, and the fields of all clients and followers
	listening map[ClientKey]*client
	quiet     *lru.Cache[ClientKey, *client]
}

type client struct {
	served    Row
	selection [sha256.Size]byte
	listed    map[string]time.Time // when the last response ended, by method
	followers map[*Follower]struct{}
}

// NewClients returns Clients that know of none.
func NewClients() *Clients {
	return &Clients{
		listening: map[ClientKey]*client{}, quiet: lru.New[ClientKey, *client](lru.Limits{Entries: maxQuietClients, TTL: entryLifetime}),
	}
}

func (k *Clients) find(key ClientKey) *client {
	if c := k.listening[key]; c != nil {
		return c
	}
	return k.quiet.GetOrPut(key, func() *client { return &client{listed: map[string]time.Time{}} })
}

// LastListed returns when the client last got a response to a method, or the zero time.
func (k *Clients) LastListed(key ClientKey, method string) time.Time {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.find(key).listed[method]
}

// NoteListed records that the client gets a response to a method now.
func (k *Clients) NoteListed(key ClientKey, method string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	c := k.find(key)
	c.listed[method] = time.Now()
	if len(c.followers) == 0 {
		k.quiet.Put(key, c) // restarts its lifetime
	}
}

// Served returns what the client last got in a slot.
func (k *Clients) Served(key ClientKey, slot Slot) (Served, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.find(key).served.Get(slot)
}

// NoteServed records what a client's list has contained, and tells its followers if that is news. selection is as for NewKey.
func (k *Clients) NoteServed(key ClientKey, selection [sha256.Size]byte, s Served) {
	k.mu.Lock()
	defer k.mu.Unlock()
	c := k.find(key)
	c.selection = selection
	if isNews := c.served.Put(s); !isNews && !s.IsMissed {
		return
	}
	for f := range c.followers {
		f.addNews(s)
		f.wake()
	}
}

// Follower receives what one client is served while it has a stream open.
type Follower struct {
	// Selection is that of the client's last list before the stream.
	Selection [sha256.Size]byte

	clients *Clients
	key     ClientKey
	wake    func()
	news    Row
}

// Follow returns a follower whose first news are all that the client has been served so far. wake is called when there are more, and must
// not block. The caller must close the follower.
func (k *Clients) Follow(key ClientKey, wake func()) *Follower {
	k.mu.Lock()
	defer k.mu.Unlock()
	c := k.find(key)
	if len(c.followers) == 0 {
		c.followers = map[*Follower]struct{}{}
		k.quiet.Delete(key)
		k.listening[key] = c
	}
	f := &Follower{Selection: c.selection, clients: k, key: key, wake: wake, news: slices.Clone(c.served)}
	c.followers[f] = struct{}{}
	return f
}

// addNews replaces the news in a slot. Without a session, the later list may be another client's, so the earlier one still counts.
func (f *Follower) addNews(s Served) {
	if earlier, ok := f.news.Get(s.Slot); ok && f.key.Session == "" && !s.IsMissed {
		if earlier.IsMissed {
			return
		}
		s.IsGuess = earlier.IsGuess
		if earlier.Digest != s.Digest { // only the earlier basis shows that the configuration or the account has changed
			s = earlier
			s.IsGuess = true
		}
	}
	f.news.Put(s)
}

// HasNews reports whether TakeNews would return anything.
func (f *Follower) HasNews() bool {
	f.clients.mu.Lock()
	defer f.clients.mu.Unlock()
	return len(f.news) > 0
}

// TakeNews returns what the client has been served since the last call.
func (f *Follower) TakeNews() Row {
	f.clients.mu.Lock()
	defer f.clients.mu.Unlock()
	news := f.news
	f.news = nil
	return news
}

// Close ends the follower.
func (f *Follower) Close() {
	k := f.clients
	k.mu.Lock()
	defer k.mu.Unlock()
	c := k.listening[f.key]
	delete(c.followers, f)
	if len(c.followers) == 0 {
		delete(k.listening, f.key)
		k.quiet.Put(f.key, c)
	}
}

// Sweep forgets old clients and deleted upstreams. It returns the digests of the listings that clients have.
func (k *Clients) Sweep(exists func(upstream string) bool) map[Digest]bool {
	var all []*client
	k.mu.Lock()
	for _, c := range k.listening {
		all = append(all, c)
	}
	k.quiet.DeleteFunc(func(_ ClientKey, c *client) bool {
		all = append(all, c)
		return false
	})
	k.mu.Unlock()
	isServed := map[Digest]bool{}
	for _, c := range all {
		k.mu.Lock() // for each client, so that no list waits for the whole sweep
		c.served.Keep(exists)
		for _, s := range c.served {
			isServed[s.Value().Digest] = true
		}
		k.mu.Unlock()
	}
	return isServed
}
