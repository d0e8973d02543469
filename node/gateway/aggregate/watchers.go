package aggregate

import (
	"slices"
	"sync"

	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// maxVariants limits the watchers of one upstream that differ only in their capabilities, which callers choose. Further clients share
// the watcher without capabilities.
const maxVariants = 8

// watcherKey names the clients that an upstream cannot tell apart.
type watcherKey struct {
	upstream     string
	visible      pipeline.VisibleCaller
	capabilities string
}

func (r reader) watcherKey(t target) watcherKey { return watcherKey{t.Name, t.visible, r.capabilities} }

func (k watcherKey) plain() watcherKey {
	k.capabilities = "{}"
	return k
}

// watchers holds the node's watchers, and the subscriptions that they serve.
type watchers struct {
	aggregate *Aggregate

	mu       sync.Mutex                // protects the following
	variants map[watcherKey][]*watcher // by their plain key
	// joined has the watchers of each subscription, ordered by upstream. A watcher has no list of its members: signals are rare, and this way
	// a pair of client and upstream costs one pointer.
	joined   map[*subscription][]*watcher
	byClient map[clientName][]*subscription
}

func newWatchers(a *Aggregate) *watchers {
	return &watchers{
		aggregate: a, variants: map[watcherKey][]*watcher{}, joined: map[*subscription][]*watcher{}, byClient: map[clientName][]*subscription{},
	}
}

func (all *watchers) add(s *subscription) {
	all.mu.Lock()
	defer all.mu.Unlock()
	name := clientNameOf(s.req)
	all.joined[s] = nil
	all.byClient[name] = append(all.byClient[name], s)
}

func (all *watchers) remove(s *subscription) {
	all.join(s, nil)
	all.mu.Lock()
	defer all.mu.Unlock()
	name := clientNameOf(s.req)
	delete(all.joined, s)
	all.byClient[name] = slices.DeleteFunc(all.byClient[name], func(other *subscription) bool { return other == s })
	if len(all.byClient[name]) == 0 {
		delete(all.byClient, name)
	}
}

// join makes a subscription a member of the watchers for the keys, which are ordered by upstream, and of no others. It returns them.
func (all *watchers) join(s *subscription, keys []watcherKey) []*watcher {
	all.mu.Lock()
	defer all.mu.Unlock()
	joined := make([]*watcher, len(keys))
	for i, key := range keys {
		w, key := all.findLocked(key)
		if w == nil {
			w = startWatcher(all, key)
			all.variants[key.plain()] = append(all.variants[key.plain()], w)
		}
		w.members++
		joined[i] = w
	}
	for _, w := range all.joined[s] {
		all.leaveLocked(w)
	}
	all.joined[s] = joined
	return joined
}

func (all *watchers) leaveLocked(w *watcher) {
	w.members--
	if w.members > 0 {
		return
	}
	w.cancel()
	plain := w.key.plain()
	all.variants[plain] = slices.DeleteFunc(all.variants[plain], func(other *watcher) bool { return other == w })
	if len(all.variants[plain]) == 0 {
		delete(all.variants, plain)
	}
}

// findLocked returns the watcher that serves a key, or nil, and the key that it has or would get.
func (all *watchers) findLocked(key watcherKey) (*watcher, watcherKey) {
	variants := all.variants[key.plain()]
	if i := slices.IndexFunc(variants, func(w *watcher) bool { return w.key == key }); i >= 0 {
		return variants[i], key
	}
	if len(variants) < maxVariants || key == key.plain() {
		return nil, key
	}
	return all.findLocked(key.plain())
}

// find returns the news of the watcher that serves a key, or nil if there is none.
func (all *watchers) find(key watcherKey) *heard {
	all.mu.Lock()
	defer all.mu.Unlock()
	if w, _ := all.findLocked(key); w != nil {
		return &w.heard
	}
	return nil
}

// wakeClient wakes the subscriptions of one client.
func (all *watchers) wakeClient(name clientName) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, s := range all.byClient[name] {
		s.wakeDetector()
	}
}

func (all *watchers) wakeAll() {
	all.mu.Lock()
	defer all.mu.Unlock()
	for s := range all.joined {
		s.wakeDetector()
	}
}
