package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const testAllowance = 30 * time.Second

func withAllowance(c *Config) {
	c.LongestAllowance = func(raftfsm.View) time.Duration { return testAllowance }
	c.ReadyAllowance = c.LongestAllowance
}

func (n *simNode) isReady() bool { return len(n.Problems()) == 0 }

func TestRestartedPartitionedNodeServesUntilItsStalenessAllowanceExpires_Long(t *testing.T) {
	for name, test := range map[string]struct{ voter, follower, snapshot bool }{
		"edge": {}, "voter with a snapshot": {voter: true, snapshot: true}, "follower": {follower: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				s.change = func(c *Config) { withAllowance(c); c.RaftEdges = 1 }
				voters, edges := s.form(3, 1)
				n := edges[0]
				if test.voter {
					n = voters[slices.IndexFunc(voters, func(n *simNode) bool { return n != s.leader() })]
				} else if test.follower {
					n = s.addMember("e2", raftfsm.RoleEdge, "eu")
				}
				s.gatewayToken("kept")
				if test.snapshot {
					n.compact(10)
				}
				s.gatewayToken("revoked")
				// Give the node time to save when the leader last confirmed its state. It needs that record to serve calls after the restart.
				time.Sleep(3 * time.Second)
				p, err := s.leader().revoke("revoked", true, time.Minute)
				if err != nil {
					t.Fatal(err)
				}
				s.until("the revocation is applied", time.Minute, func() bool { return n.State().Applied() >= p.Index })
				// Copy the data directory while the node runs. Restarting from this copy simulates a kill, because it lacks
				// what a clean shutdown saves.
				copyDir(t, n.path, n.path+"-killed")
				s.wires.isolate(n.id)
				cut := time.Now()
				n.stop()
				copyDir(t, n.path+"-killed", n.path)
				for range 2 {
					n.start()
					if !n.isReady() || n.fresh() || !n.acceptsToken("kept") || n.acceptsToken("revoked") {
						t.Fatalf("problems %q, fresh %v, accepts kept %v, revoked %v; want it ready but stale, with the revocation in force",
							n.Problems(), n.fresh(), n.acceptsToken("kept"), n.acceptsToken("revoked"))
					}
					time.Sleep(testAllowance / 4)
					n.stop()
				}
				n.start()
				s.remains("the node is ready", time.Until(cut.Add(testAllowance-5*time.Second)), n.isReady)
				time.Sleep(time.Until(cut.Add(testAllowance + time.Millisecond)))
				if n.isReady() {
					t.Error("the node is ready after its allowance")
				}
				s.wires.heal()
				s.mustPut("after")
				s.waitForAgents([]*simNode{n}, "after")
				s.until("the node is fresh", time.Minute, n.fresh)
				n.compact(10)
			})
		})
	}
}

func TestClockSkewStopsANodeFromServingOnlyIfItsStateIsStale(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.change = withAllowance
		_, edges := s.form(1, 1)
		n := edges[0]
		s.until("the edge is fresh", time.Minute, n.fresh)
		s.wires.isolate(n.id)
		// Wait for the leader's responses in flight, which would overwrite the clock skew that the test sets next.
		time.Sleep(time.Second)
		n.readIndexer.skew.Store(int64(2 * maxSkew))
		if err := n.readIndexer.refuseSkew(); err == nil || !n.fresh() {
			t.Fatalf("got the error %v and fresh %v, want an error and a node that is still fresh", err, n.fresh())
		}
		s.until("the edge serves under its allowance", time.Minute, func() bool { return !n.fresh() && n.isReady() })
		if err := n.readIndexer.refuseSkew(); err == nil || n.isReady() {
			t.Errorf("got the error %v and ready %v, want an error and the end of the allowance", err, n.isReady())
		}
	})
}

func TestNodeRestoredFromADiskCopyIsNotReadyWithoutALeader(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.change = withAllowance
		_, edges := s.form(1, 1)
		n := edges[0]
		// Give the node time to save when the leader last confirmed its state, which would normally let it serve calls after a restart.
		time.Sleep(3 * time.Second)
		s.wires.isolate(n.id)
		n.stop()
		n.markRolledBack()
		if n.start(); n.isReady() {
			t.Error("a node that is marked as rolled back is ready without a leader")
		}
	})
}
