package cluster

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (n *simNode) markRolledBack() {
	n.s.t.Helper()
	stopped, err := OpenRolledBack(n.path)
	if err != nil {
		n.s.t.Fatal(err)
	}
	defer stopped.Close()
	if err := stopped.MarkRolledBack(false); err != nil {
		n.s.t.Fatal(err)
	}
}

func (n *simNode) acceptsToken(id string) bool {
	view := n.Read()
	token, ok := view.GatewayToken(id)
	return ok && view.CheckGatewayToken(token, time.Now().UnixMilli()) == nil
}

func TestClusterRestartedFromDiskCopiesInvalidatesOldTokensBeforeServing_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(3, 1)
		s.gatewayToken("t")
		for _, n := range voters {
			n.stop()
			copyDir(t, n.path, n.path+"-snapshot")
		}
		for _, n := range voters {
			n.start()
		}
		s.mustPut("lost")
		s.waitForAgents(edges, "lost")
		var tasksOnOldState atomic.Int64
		s.tamper = func(n *Node) {
			s.duties = []LeaderTask{{Name: "refresh", Run: func(context.Context) {
				if c, _ := n.Read().Cluster(); c.Incarnation == 0 {
					tasksOnOldState.Add(1)
				}
			}}}
		}
		edges[0].stop()
		for _, n := range voters {
			n.stop()
			copyDir(t, n.path+"-snapshot", n.path)
			n.markRolledBack()
		}
		all := slices.Concat(voters, edges)
		// Start the nodes one by one. This covers a voter that returns after the other two have elected a leader, and an edge that still has
		// writes from after the voters' disk copies were taken.
		for _, n := range all {
			n.start()
			if n != voters[0] {
				s.until(n.id+" is fresh", time.Minute, n.fresh)
				if n.acceptsToken("t") || n.has("lost") {
					t.Errorf("%s is fresh, but accepts a token from before the rollback, or has a lost write", n.id)
				}
			}
		}
		s.leader().stop()
		s.mustPut("after")
		if got := s.leader().record().Incarnation; got != 1 || tasksOnOldState.Load() != 0 || s.leader().data.Rollback() != nil {
			t.Errorf("incarnation %d, %d leader tasks on the old state; want 1, none, and the mark removed", got, tasksOnOldState.Load())
		}
	})
}

func TestDeclaringADiskRollbackInvalidatesTokensOnlyIfTheNodeIsAVoter(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(3, 0)
		s.gatewayToken("t")
		leader := s.leader()
		edge := s.addMember("e1", raftfsm.RoleEdge, "eu")
		s.until("the edge is fresh", time.Minute, edge.fresh)
		if err := edge.data.SetRollback(&storage.Rollback{}); err != nil {
			t.Fatal(err)
		}
		s.remains("the token is valid", 5*time.Second, func() bool { return leader.acceptsToken("t") })
		n := voters[slices.IndexFunc(voters, func(n *simNode) bool { return n != leader })]
		n.stop()
		n.markRolledBack()
		n.start()
		s.until("the marked voter is fresh", time.Minute, n.fresh)
		if n.acceptsToken("t") {
			t.Error("the marked voter is fresh, but accepts a token from before the rollback")
		}
	})
}
