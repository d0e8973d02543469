package session

import (
	"slices"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// departureDelay is how long a client may have neither a stream nor a call before it counts as gone. Clients reconnect within seconds.
const departureDelay = 20 * time.Second

// firstStreamDelay is how long after initialize a stream counts as the session's first. A later one may follow a stream at another node.
const firstStreamDelay = 10 * time.Second

type presenceState int

const (
	neverListened presenceState = iota // the client has had no stream at this node, so its silence means nothing
	present                            // a stream is open or a call is running
	leaving                            // the last stream or call ended less than departureDelay ago
	departed
)

// Presence notices that a client has left without ending its session, as most clients do.
type Presence struct {
	mu             sync.Mutex // protects the following
	state          presenceState
	streams, calls int
	initialized    time.Time // zero unless the session began at this node
	leavingSince   time.Time
	timer          *time.Timer
	holders        []holder
}

// holder is a node that may have upstream streams open for the client.
type holder struct {
	node    string
	release func()
}

// OnDeparture has release called each time that the client departs. It keeps one function for each node. release must not block.
func (p *Presence) OnDeparture(node string, release func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.ContainsFunc(p.holders, func(h holder) bool { return h.node == node }) {
		p.holders = append(p.holders, holder{node, release})
	}
}

// NoteInitialized records that the session begins now.
func (p *Presence) NoteInitialized() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.initialized = time.Now()
}

// IsNew reports whether the session has just begun at this node, and has not had a stream here.
func (p *Presence) IsNew() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state == neverListened && time.Since(p.initialized) < firstStreamDelay
}

// BeginCall keeps the client present until EndCall.
func (p *Presence) BeginCall() { p.add(&p.calls, 1) }

// EndCall undoes BeginCall.
func (p *Presence) EndCall() { p.add(&p.calls, -1) }

func (p *Presence) beginStream() { p.add(&p.streams, 1) }

func (p *Presence) endStream() { p.add(&p.streams, -1) }

func (p *Presence) hasStream() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.streams > 0
}

func (p *Presence) add(counter *int, delta int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	*counter += delta
	switch {
	case p.state == neverListened && p.streams == 0:
	case p.streams+p.calls > 0:
		p.state = present
	default:
		p.state, p.leavingSince = leaving, time.Now()
		if p.timer == nil {
			p.timer = task.AfterFunc(departureDelay, p.departIfDue)
		} else {
			p.timer.Reset(departureDelay)
		}
	}
}

// departIfDue holds the lock throughout, so that it cannot close the stream of a call that is just beginning.
func (p *Presence) departIfDue() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.state != leaving || time.Since(p.leavingSince) < departureDelay {
		return
	}
	p.state = departed
	for _, h := range p.holders {
		h.release()
	}
}
