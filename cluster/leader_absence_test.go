package cluster

import (
	"errors"
	"net/http"
	"testing"
	"time"
)

func TestForwardingToTheLeaderFailsAtOnceWithoutAMajority_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(3, 1)
		leader := s.leader()
		leader.crash()
		var left *simNode
		for _, n := range voters {
			if n != leader && left == nil {
				left = n
			} else if n != leader {
				n.crash()
			}
		}
		began := time.Now()
		if _, err := edges[0].ForwardOnce(testContext(t), http.MethodPost, "/test", http.Header{}, nil); err == nil ||
			time.Since(began) > 8*time.Second {
			t.Errorf("a request that was sent to the dead leader ended after %s with %v, want an error within 8s", time.Since(began), err)
		}
		for _, n := range []*simNode{left, edges[0]} {
			s.until(n.id+" knows no leader", time.Minute, func() bool { return n.Leader() == "" })
			began := time.Now()
			_, err := n.ForwardOnce(testContext(t), http.MethodPost, "/test", http.Header{}, nil)
			if took := time.Since(began); !errors.Is(err, ErrNoLeader) || took > 1100*time.Millisecond {
				t.Errorf("%s: got %v after %s, want %v within about a second", n.id, err, took, ErrNoLeader)
			}
		}
		leader.start()
		s.until("the edge knows a leader", time.Minute, func() bool { return edges[0].Leader() != "" })
		resp, err := edges[0].Forward(testContext(t), http.MethodPost, "/test", http.Header{}, nil)
		if err != nil {
			t.Fatalf("with a majority again: %v", err)
		}
		resp.Body.Close()
	})
}
