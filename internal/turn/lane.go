package turn

import (
	"cmp"
	"container/list"
	"slices"
	"time"
)

// lane decides which waiter of one Lane gets the next turn.
//
// Every second turn goes to the next party, so a party waits for at most two turns per party, however much work the others have queued.
// The other turns go to the oldest work, so that requests end one by one and not all late.
type lane struct {
	// favorsNewest gives those other turns to the newest work. It is for lanes whose parties are addresses: a health check or a revocation
	// that follows a burst cannot be told from it, and would otherwise wait for all of it.
	favorsNewest bool
	limit        int // of waiters; 0 means none

	waiters  byAge
	parties  map[string]*party // only those with waiters
	order    list.List         // of *party, the next one first
	epoch    time.Time         // when the first waiter arrived
	arrivals uint64
	turns    uint64
}

type party struct {
	waiters byAge
	place   *list.Element // in lane.order
}

type waiter struct {
	Ticket
	// rank is Since, relative to the lane's epoch. Times with and without a monotonic reading have no consistent order once the clock is set.
	rank    time.Duration
	arrival uint64
	// The dispatcher sends on handover when the turn has come, and the waiter closes it once it runs.
	handover chan struct{}
}

func (l *lane) isEmpty() bool { return len(l.waiters) == 0 }

// isFullFor reports whether a party holds half of the room that the other parties leave.
func (l *lane) isFullFor(name string) bool {
	own := 0
	if p := l.parties[name]; p != nil {
		own = len(p.waiters)
	}
	return l.limit > 0 && own >= l.limit-len(l.waiters)
}

func (l *lane) add(w *waiter) {
	if l.epoch.IsZero() {
		l.epoch = time.Now()
	}
	l.arrivals++
	w.rank, w.arrival = w.Since.Sub(l.epoch), l.arrivals
	p := l.parties[w.Party]
	if p == nil {
		p = new(party)
		p.place = l.order.PushBack(p)
		l.parties[w.Party] = p
	}
	p.waiters.insert(w)
	l.waiters.insert(w)
}

func (l *lane) remove(w *waiter) (wasWaiting bool) {
	if !l.waiters.remove(w) {
		return false
	}
	p := l.parties[w.Party]
	p.waiters.remove(w)
	if len(p.waiters) == 0 {
		l.order.Remove(p.place)
		delete(l.parties, w.Party)
	}
	return true
}

// take removes the waiter whose turn has come. It returns nil if the lane is empty.
func (l *lane) take() (w *waiter) {
	switch {
	case l.isEmpty():
		return nil
	case l.turns%2 == 0:
		next := l.order.Front()
		l.order.MoveToBack(next)
		w = next.Value.(*party).waiters[0]
	case l.favorsNewest:
		w = l.waiters[len(l.waiters)-1]
	default:
		w = l.waiters[0]
	}
	l.turns++
	l.remove(w)
	return w
}

// byAge is a sorted set of waiters, the oldest first.
type byAge []*waiter

func compareAge(a, b *waiter) int {
	return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.arrival, b.arrival))
}

func (s *byAge) insert(w *waiter) {
	i, _ := slices.BinarySearchFunc(*s, w, compareAge)
	*s = slices.Insert(*s, i, w)
}

func (s *byAge) remove(w *waiter) (found bool) {
	i, found := slices.BinarySearchFunc(*s, w, compareAge)
	if found {
		*s = slices.Delete(*s, i, i+1)
	}
	return found
}
