package cluster

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const initialAllowance = time.Minute

func allowanceOf(v raftfsm.View) time.Duration {
	if settings, ok := v.Settings(); ok {
		return time.Duration(settings.StaleMillis) * time.Millisecond
	}
	return 0
}

// formWithAllowance forms a cluster with the edge e1 and the token t1, in which nodes serve for initialAllowance after they are cut off.
// Further edges become followers.
func (s *sim) formWithAllowance(voters int, removeDeadEdge time.Duration) (vs []*simNode, edge *simNode) {
	s.change = func(c *Config) {
		c.LongestAllowance, c.ReadyAllowance = allowanceOf, allowanceOf
		c.RaftEdges = 1
		c.RemoveDeadEdge = removeDeadEdge
	}
	vs, es := s.form(voters, 1)
	s.setAllowance(initialAllowance)
	s.gatewayToken("t1")
	return vs, es[0]
}

func (s *sim) setAllowance(allowance time.Duration) {
	s.t.Helper()
	settings := raftfsm.Settings{Name: raftfsm.SettingsName, StaleMillis: allowance.Milliseconds()}
	if _, err := s.leader().Apply(testContext(s.t), &raftfsm.PutSettings{Settings: settings}); err != nil {
		s.t.Fatal(err)
	}
}

// cutOff isolates a node, and returns once only an allowance lets it serve.
func (s *sim) cutOff(n *simNode) {
	n.doomed = true
	s.wires.isolate(n.id)
	n.waitUntilStale(time.Now())
}

func (s *sim) mustRemove(r Removal) {
	s.t.Helper()
	if _, err := s.leader().RemoveNode(testContext(s.t), r); err != nil {
		s.t.Fatal(err)
	}
}

func (s *sim) handOverTo(n *simNode) {
	s.t.Helper()
	old := s.leader()
	if err := old.Transfer(n.id); err != nil {
		s.t.Fatal(err)
	}
	s.newLeader(old)
}

func (n *simNode) servesCalls() bool {
	_, err := n.Freshness().Within(allowanceOf(n.Read()))
	return err == nil
}

// revokeMissing revokes the token t1 and waits. It fails the test unless exactly these nodes are missing.
func (n *simNode) revokeMissing(want ...string) revocation.Progress {
	n.s.t.Helper()
	p, err := n.revoke("t1", true, time.Minute)
	if err != nil || p.State != revocation.StateCommitted || !slices.Equal(p.Missing, want) {
		n.s.t.Fatalf("Revoke = %+v, %v, want it committed with %v missing", p, err, want)
	}
	return p
}

// checkCountedWhileServing fails unless a revocation counts the node for as long as it serves, and for at most slack longer.
func (s *sim) checkCountedWhileServing(gone *simNode, slack time.Duration) {
	s.t.Helper()
	p := s.leader().revokeMissing(gone.id)
	s.advanceTime(time.Until(p.Removed[gone.id].Stops) - slack)
	if !gone.servesCalls() {
		s.t.Errorf("the node had stopped serving %s before the reported time", slack)
	}
	s.until("no node is missing", slack+time.Second, func() bool { return len(p.Again(s.t.Context()).Missing) == 0 })
	if gone.servesCalls() {
		s.t.Error("no node is missing, but the removed node still serves")
	}
}

func TestRevocationCountsARemovedEdgeUntilItsAllowanceEnds(t *testing.T) {
	simulate(t, func(_ *testing.T, s *sim) {
		_, edge := s.formWithAllowance(1, 0)
		s.cutOff(edge)
		s.mustRemove(Removal{ID: edge.id})
		s.checkCountedWhileServing(edge, time.Second)
	})
}

func TestRevocationCountsEveryRemovedNodeThatServes_Long(t *testing.T) {
	for name, run := range map[string]func(*sim){
		"a follower": func(s *sim) {
			s.formWithAllowance(1, 0)
			follower := s.addMember("e2", raftfsm.RoleEdge, "eu")
			s.until("the follower is fresh", time.Minute, follower.fresh)
			s.cutOff(follower)
			s.mustRemove(Removal{ID: follower.id})
			s.checkCountedWhileServing(follower, 3*time.Second)
		},
		"the former leader": func(s *sim) {
			s.formWithAllowance(3, 0)
			old := s.leader()
			s.cutOff(old)
			s.newLeader(old)
			s.mustRemove(Removal{ID: old.id})
			s.checkCountedWhileServing(old, 15*time.Second)
		},
		"removed again by the next leader, under another allowance": func(s *sim) {
			voters, edge := s.formWithAllowance(2, 0)
			s.cutOff(edge)
			s.mustRemove(Removal{ID: edge.id})
			s.setAllowance(time.Hour)
			s.handOverTo(voters[1])
			s.mustRemove(Removal{ID: edge.id, IsCompromised: true})
			s.checkCountedWhileServing(edge, time.Second)
		},
		"removed by a leader that joined after the allowance was withdrawn": func(s *sim) {
			_, edge := s.formWithAllowance(1, 0)
			s.cutOff(edge)
			s.setAllowance(0)
			s.wires.cut([]string{edge.id}, []string{"v2"})
			late := s.addMember("v2", raftfsm.RoleVoter, "eu")
			s.until("v2 has a vote", time.Minute, func() bool {
				voters, _ := configuration(late.Node)
				return len(voters) == 2
			})
			s.handOverTo(late)
			s.mustRemove(Removal{ID: edge.id})
			s.checkCountedWhileServing(edge, 30*time.Second)
		},
		"during an upgrade": func(s *sim) {
			s.level = raftfsm.Level14
			_, edge := s.formWithAllowance(1, 0)
			s.cutOff(edge)
			s.mustRemove(Removal{ID: edge.id})
			if m, _ := s.leader().Read().Node(edge.id); m.ServingLimit != (raftfsm.ServingLimit{}) {
				s.t.Errorf("the limit %+v was stored, which the previous release cannot read", m.ServingLimit)
			}
			s.checkCountedWhileServing(edge, 15*time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) { simulate(t, func(_ *testing.T, s *sim) { run(s) }) })
	}
}

func TestRevocationOutwaitsARemovedNodeWithoutAnAllowance(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		_, edges := s.form(1, 1)
		s.gatewayToken("t1")
		s.wires.isolate("e1")
		s.mustRemove(Removal{ID: "e1"})
		s.leader().revokeMissing()
		if !edges[0].refuses("t1") {
			t.Error("Revoke has returned, but the removed node accepts the token")
		}
	})
}

func TestRevocationDoesNotCountARemovedNodeThatHasStopped(t *testing.T) {
	for name, stop := range map[string]func(*sim, *simNode){
		"it leaves": func(s *sim, edge *simNode) {
			if err := edge.Leave(testContext(s.t)); err != nil {
				s.t.Fatal(err)
			}
			edge.SendStopNotice()
			edge.stop()
			if edge.open(false) == nil {
				s.t.Error("the node started again, want a refusal")
			}
		},
		"it hears later, and cannot reach the leader": func(s *sim, edge *simNode) {
			s.cutOff(edge)
			s.mustRemove(Removal{ID: edge.id})
			s.wires.heal()
			s.wires.cut([]string{edge.id}, []string{s.leader().id})
			edge.waitForFailure()
		},
		"it is declared switched off": func(s *sim, edge *simNode) {
			edge.crash()
			s.mustRemove(Removal{ID: edge.id, IsSwitchedOff: true})
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(_ *testing.T, s *sim) {
				_, edge := s.formWithAllowance(2, 0)
				stop(s, edge)
				s.leader().revokeMissing()
			})
		})
	}
}

func TestStopNoticeNeedsTheSignatureOfTheRemovedNode(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		_, edge := s.formWithAllowance(1, 0)
		other := s.addMember("e2", raftfsm.RoleEdge, "eu")
		s.cutOff(edge)
		s.mustRemove(Removal{ID: edge.id})
		for _, id := range []string{edge.id, other.id, "unknown"} {
			signature, err := other.identity.Key.SignMessage(stopNoticeContext, []byte(id))
			if err != nil {
				t.Fatal(err)
			}
			if err := other.sendStopNoticeTo(testContext(t), "v1", stopNotice{Node: id, Signature: signature}); !errors.Is(err, ErrRefused) {
				t.Errorf("a member's notice for node %s = %v, want ErrRefused", id, err)
			}
		}
		s.leader().revokeMissing(edge.id)
	})
}

func TestSilentEdgeIsRemovedOnlyAfterItsAllowanceEvenIfThatWasShortened(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edge := s.formWithAllowance(1, 20*time.Second)
		s.cutOff(edge)
		s.setAllowance(0)
		s.until("the edge is removed", 2*initialAllowance, func() bool { return voters[0].dir.IsRemoved(edge.id) })
		if edge.servesCalls() {
			t.Error("the edge was removed while it served under its allowance")
		}
		voters[0].revokeMissing()
	})
}
