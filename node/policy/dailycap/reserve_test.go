package dailycap

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// burst makes n concurrent calls while each request to the leader takes one second. It returns how many calls the daily limits allowed.
func (w *world) burst(node *Blocks, agent string, n int) int32 {
	w.before = func(Request) error {
		time.Sleep(time.Second)
		return nil
	}
	var made atomic.Int32
	var callers sync.WaitGroup
	for range n {
		callers.Go(func() { made.Add(int32(calls(node, agent, 1))) })
	}
	callers.Wait()
	return made.Load()
}

func TestWaitingCallsShareOneReservationRequestForAllTheirDailyCaps(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.agent("A", 150)
		w.upstream(50)
		want(t, "calls", w.burst(w.node("a"), "A", 40), 40)
		want(t, "requests, one for the first call and one for those that arrived meanwhile", w.requests.Load(), 2)
		want(t, "calls that remain for another node", calls(w.node("b"), "A", 20), 10)
	})
}

func TestCallsBeyondAnAgentsDailyCapDoNotUseUpTheUpstreamsDailyCap(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.agent("A", 5)
		w.agent("B", 0)
		w.upstream(100)
		want(t, "calls of the burst", w.burst(w.node("a"), "A", 100), 5)
		want(t, "calls of another agent at another node", calls(w.node("b"), "B", 100), 95)
	})
}

func TestNodeRequestsQuotaForEachDailyCapSeparatelyIfTheLeaderCannotBatchThem(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.agent("A", 10)
		w.upstream(7)
		current := w.node("a")
		node := New(w.Read, func(ctx context.Context, r Request) (Reply, error) {
			r.More, r.Waiting = nil, 0
			return current.ask(ctx, r)
		})
		want(t, "calls", w.burst(node, "A", 20), 7)
	})
}

func TestNoDailyQuotaIsReservedForCancelledCalls(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.agent("A", 50)
		node, key := w.node("a"), raftfsm.CapKey{Kind: raftfsm.CapAgent, Name: "A"}
		w.burst(node, "A", 1)
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		for range 10 {
			_, err := node.Take(cancelled, []raftfsm.CapKey{key}, callOf("A"))
			want(t, "error", err, context.Canceled)
		}
		want(t, "calls", calls(node, "A", 2), 2)
		want(t, "reserved calls", w.Read().DailyCount(key, raftfsm.DayOf(time.Now())).Reserved, 3)
	})
}
