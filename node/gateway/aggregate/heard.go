package aggregate

import (
	"sync"

	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
)

// news holds the last times at which a stream showed that one of an upstream's lists has changed, or may have.
type news struct {
	// announced is the last announcement of a change. gap is the end of the last time in which one could have been missed.
	announced, gap catalog.Moment
}

func (n news) latest() catalog.Moment { return max(n.announced, n.gap) }

func (n news) merge(other news) news {
	return news{max(n.announced, other.announced), max(n.gap, other.gap)}
}

// heard holds the news of a watcher, or of a client's own stream.
type heard struct {
	mu        sync.Mutex // protects the following
	announced map[string]catalog.Moment
	gap       catalog.Moment
}

// last returns the news about the tools, prompts or resources. h may be nil.
func (h *heard) last(list string) news {
	if h == nil {
		return news{}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return news{h.announced[list], h.gap}
}

func (h *heard) noteAnnouncement(list string, at catalog.Moment) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.announced == nil {
		h.announced = map[string]catalog.Moment{}
	}
	h.announced[list] = at
}

func (h *heard) noteGap(end catalog.Moment) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.gap = max(h.gap, end)
}
