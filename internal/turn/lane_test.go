package turn

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/seedtest"
)

// laneModel is a simple reference implementation of a lane, the fair queue for one class of requests. The real lane must serve waiting
// requests in the same order.
type laneModel struct {
	waiters []*waiter // waiters holds the queued requests in the order of their arrival.
	parties []string  // parties holds the callers that have queued requests, in the order in which they will be served.
	turns   int
}

func (m *laneModel) add(w *waiter) {
	m.waiters = append(m.waiters, w)
	if !slices.Contains(m.parties, w.Party) {
		m.parties = append(m.parties, w.Party)
	}
}

func (m *laneModel) remove(w *waiter) {
	m.waiters = slices.DeleteFunc(m.waiters, func(other *waiter) bool { return other == w })
	if !slices.ContainsFunc(m.waiters, func(other *waiter) bool { return other.Party == w.Party }) {
		m.parties = slices.DeleteFunc(m.parties, func(party string) bool { return party == w.Party })
	}
}

func (m *laneModel) take(of Lane) *waiter {
	candidates := slices.SortedStableFunc(slices.Values(m.waiters), func(a, b *waiter) int { return a.Since.Compare(b.Since) })
	if m.turns%2 == 0 {
		next := m.parties[0]
		m.parties = append(m.parties[1:], next)
		candidates = slices.DeleteFunc(candidates, func(w *waiter) bool { return w.Party != next })
	} else if of == Handshakes || of == Anonymous {
		slices.Reverse(candidates)
	}
	m.turns++
	m.remove(candidates[0])
	return candidates[0]
}

func TestFairQueueMatchesAReferenceModelAndDoesNotStarveAnyCaller(t *testing.T) {
	const parties, steps = 5, 2000
	for seed := range seedtest.Seeds(t, 30) {
		random, r, now := rand.New(rand.NewPCG(seed, 0)), newRotation(), time.Now()
		var models [LaneCount]laneModel
		// passedOver detects starvation. For each caller in each queue, it counts how often others were served since that caller last was.
		passedOver := map[Ticket]int{}
		for step := range steps {
			in := Lane(random.IntN(int(LaneCount)))
			l, m := r.of(in), &models[in]
			switch action := random.IntN(10); {
			case action < 5 || len(m.waiters) == 0:
				// The last caller (Party) sends most of the requests, to test that it cannot starve the others.
				w := &waiter{Ticket: Ticket{Lane: in, Party: fmt.Sprint(min(random.IntN(3*parties), parties-1))}}
				if age := random.IntN(20); age > 0 {
					w.Since = now.Add(-time.Duration(age) * time.Second)
				}
				l.add(w)
				m.add(w)
			case action == 5:
				w := m.waiters[random.IntN(len(m.waiters))]
				m.remove(w)
				delete(passedOver, Ticket{Lane: in, Party: w.Party})
				if first, second := l.remove(w), l.remove(w); !first || second {
					t.Fatalf("seed %d, step %d: removing a waiter twice gave %t and %t, want true and false", seed, step, first, second)
				}
			default:
				got, want := l.take(), m.take(in)
				if got != want {
					t.Fatalf("seed %d, step %d: the turn went to %+v, want %+v", seed, step, got, want)
				}
				for _, party := range m.parties {
					key := Ticket{Lane: in, Party: party}
					passedOver[key]++
					if passedOver[key] > 2*parties {
						t.Fatalf("seed %d, step %d: party %s has waited for more than %d turns", seed, step, party, 2*parties)
					}
				}
				delete(passedOver, Ticket{Lane: in, Party: got.Party})
			}
			if len(l.waiters) != len(m.waiters) || len(l.parties) != len(m.parties) || l.order.Len() != len(m.parties) {
				t.Fatalf("seed %d, step %d: the lane keeps %d waiters of %d parties, want %d of %d",
					seed, step, len(l.waiters), len(l.parties), len(m.waiters), len(m.parties))
			}
		}
	}
}

func TestEachClassOfRequestsGetsItsShareOfTimeSlices(t *testing.T) {
	const rounds = 2 * (maxListSkips + 1)
	// The loop tries every combination of empty and non-empty queues. Bit i of occupied is set if request class i has a waiting request.
	for occupied := range 1 << LaneCount {
		r := newRotation()
		var got, want [LaneCount]int
		for l := range LaneCount {
			if occupied>>l&1 == 1 {
				r.of(l).add(&waiter{Ticket: Ticket{Lane: l}})
				want[l] = rounds
			}
		}
		if want[Steps] > 0 {
			want[Lists] /= maxListSkips + 1
		}
		if want[Handshakes] > 0 {
			want[Handshakes] = maxHandshakeRun * max(want[Anonymous]+want[Calls]+want[Starts]+want[Steps]+want[Lists]+want[Reads], rounds)
		}
		for _, count := range want {
			for range count {
				got[r.next().waiters[0].Lane]++
			}
		}
		if got != want {
			t.Errorf("the lanes got %v slices, want %v", got, want)
		}
	}
}
