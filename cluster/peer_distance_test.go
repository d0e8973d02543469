package cluster

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/rpc"
)

// farAway is the latency between a distant edge and the voters, in each direction.
const farAway = 150 * time.Millisecond

func TestConcurrentCatchUpCallsShareRoundTripsToTheLeader(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(1, 1)
		s.wires.slowDown(voters[0].id, edges[0].id, farAway)
		s.advanceTime(30 * time.Second)
		s.mustPut("new")
		var failures atomic.Int32
		var callers sync.WaitGroup
		began := time.Now()
		for range 2000 {
			callers.Go(func() {
				if edges[0].CatchUpBriefly(t.Context()) != nil || !edges[0].has("new") {
					failures.Add(1)
				}
			})
		}
		callers.Wait()
		if took := time.Since(began); failures.Load() > 0 || took > 5*farAway {
			t.Errorf("%d callers failed or lack the write after %s, want none after two round trips", failures.Load(), took)
		}
	})
}

func TestEdgeSendsRequestsToTheNearestVoterAndFallsBackToAnother_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		senders := map[string]func(context.Context, string) (string, error){}
		var near atomic.Value
		var asked atomic.Int32
		s.tamper = func(n *Node) {
			route := rpc.ForMembers("/test", 100, rpc.Unlimited())
			senders[n.id] = AskNearestVoter(n, route, func(_ context.Context, _ Peer, how string) (string, error) {
				asked.Add(1)
				switch {
				case how == "stale" && n.id == near.Load():
					return "", ErrStale
				case how == "refuse":
					return "", ErrRefused
				case how == "slow":
					time.Sleep(5 * time.Second)
				}
				return n.id, nil
			})
		}
		voters, edges := s.form(3, 1)
		const nearby = farAway / 5
		nearest := voters[2]
		if nearest == s.leader() {
			nearest = voters[1]
		}
		near.Store(nearest.id)
		for _, v := range voters {
			s.wires.slowDown(v.id, edges[0].id, farAway)
		}
		s.wires.slowDown(nearest.id, edges[0].id, nearby)
		ask := func(how string) (by string, took time.Duration, err error) {
			asked.Store(0)
			began := time.Now()
			by, err = senders[edges[0].id](t.Context(), how)
			return by, time.Since(began), err
		}
		s.advanceTime(30 * time.Second)
		_, _, err := ask("") // Send a warm-up request, which makes the edge measure its latency to the voters.
		checkErr(t, err, "")
		s.advanceTime(10 * time.Second)
		if by, took, err := ask(""); by != nearest.id || took > 3*nearby {
			t.Errorf("%q answered after %s (err %v), want %s after one round trip", by, took, err, nearest.id)
		}
		for _, how := range []string{"slow", "refuse"} {
			if _, _, err := ask(how); asked.Load() != 1 {
				t.Errorf("%s: %d voters were asked (err %v), want 1", how, asked.Load(), err)
			}
		}
		if by, _, err := ask("stale"); err != nil || by == nearest.id {
			t.Errorf("with a stale nearest voter, %q answered (err %v), want another", by, err)
		}
		s.wires.isolate(nearest.id)
		if by, took, err := ask(""); err != nil || took > time.Second {
			t.Errorf("with a silent nearest voter, %q answered after %s (err %v), want another within a second", by, took, err)
		}
	})
}
