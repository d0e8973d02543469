package upstream

import (
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

const (
	maxHabits = 4 * maxUpstreams
	// probeInterval is how long the result of a probe is trusted, since the server behind an upstream may be replaced.
	probeInterval = time.Hour
)

// habits records what an upstream sends by itself in the first settleTime of a session, such as a request for the client's roots. Later
// sessions wait for the same messages before their first request: see settling.
type habits struct {
	asksForRoots, announcesChange bool
	sendsRequests                 bool // of any kind, on the GET stream
	probedAt                      time.Time
}

// isQuiet reports whether a recent probe has ended without a request or an announcement.
func (h habits) isQuiet() bool {
	age := time.Since(h.probedAt)
	return age >= settleTime && age < probeInterval && !h.sendsRequests && !h.announcesChange
}

// habitsKey names who shares habits: all callers with the same capabilities. Only the upstream's behaviour changes them.
type habitsKey struct {
	upstream     pipeline.UpstreamID
	capabilities string
}

// habitMemory remembers the habits that list sessions have revealed.
type habitMemory struct {
	mu    sync.Mutex // makes update atomic
	known lru.Cache[habitsKey, habits]
}

func newHabitMemory() *habitMemory {
	return &habitMemory{known: lru.New[habitsKey, habits](lru.Limits{Entries: maxHabits})}
}

func (m *habitMemory) get(key pipeline.Identity) habits {
	h, _ := m.known.Get(habitsKey{key.Upstream, key.Capabilities})
	return h
}

func (m *habitMemory) update(key pipeline.Identity, change func(*habits)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	h := m.get(key)
	change(&h)
	m.known.Put(habitsKey{key.Upstream, key.Capabilities}, h)
}
