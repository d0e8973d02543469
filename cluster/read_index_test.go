package cluster

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"
)

// catchUpVariants lists the two methods with which a node waits until it has the cluster's latest writes.
var catchUpVariants = map[string]func(*Node, context.Context) error{
	"CatchUp":        (*Node).CatchUp,
	"CatchUpBriefly": (*Node).CatchUpBriefly,
}

// A leader transfers leadership before it stops, and for a moment no node knows a leader. A call to CatchUp in that moment must wait for
// the new leader instead of failing.
func TestCatchUpSucceedsWhileTheLeaderHandsOverAndStops_Long(t *testing.T) {
	for name, catchUp := range catchUpVariants {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				s.form(3, 1)
				s.wires.delay(10 * time.Millisecond)
				old := s.leader()
				s.mustPut("new")
				var callers sync.WaitGroup
				defer callers.Wait()
				for _, n := range s.running() {
					if n == old {
						continue
					}
					for after := time.Duration(0); after < 200*time.Millisecond; after += 5 * time.Millisecond {
						callers.Go(func() {
							time.Sleep(after)
							if err := catchUp(n.Node, t.Context()); err != nil || !n.has("new") {
								t.Errorf("%s, %s into the handover: got %v, want the node to have the write", n.id, after, err)
							}
						})
					}
				}
				if err := old.Transfer(""); err != nil {
					t.Fatal(err)
				}
				old.stop()
			})
		})
	}
}

func TestCatchUpFailsAtOnceIfNoLeaderCanBeElected(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.form(3, 0)
		n := s.leader()
		s.wires.isolate(n.id)
		s.until("the node finds that no leader can be elected", time.Minute, n.isLeaderless)
		for name, catchUp := range catchUpVariants {
			began := time.Now()
			if err := catchUp(n.Node, t.Context()); !errors.Is(err, ErrNoLeader) || time.Since(began) > 0 {
				t.Errorf("%s returned %v after %s, want %v at once", name, err, time.Since(began), ErrNoLeader)
			}
		}
	})
}
