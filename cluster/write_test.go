package cluster

import (
	"context"
	"errors"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A leader fails during a write, so the client retries at the next leader. The write must take effect exactly once, whether or not the
// first attempt was replicated.
func TestWriteRetriedAtTheNextLeaderTakesEffectOnce(t *testing.T) {
	for name, arrives := range map[string]bool{"the first try arrives": true, "the first try does not arrive": false} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				voters, _ := s.form(3, 0)
				old := s.leader()
				if arrives {
					s.wires.deafen(old.id)
				} else {
					s.wires.isolate(old.id)
				}
				none := uint64(0)
				ctx := testContext(t)
				try := func() context.Context { return WithRequest(ctx, "request-1") }
				create := func() *raftfsm.PutAgent {
					return &raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A"}, Expect: &none}
				}
				if _, err := old.Apply(try(), create()); !errors.Is(err, ErrUnknownOutcome) {
					t.Fatalf("first attempt = %v, want ErrUnknownOutcome", err)
				}
				next := s.newLeader(old)
				if next.has("A") != arrives {
					t.Fatalf("the new leader has the write = %v, want the opposite", !arrives)
				}
				res, err := next.Apply(try(), create())
				if err != nil {
					t.Fatalf("the second attempt failed: %v", err)
				}
				if res.Repeated != arrives {
					t.Errorf("the second attempt took effect = %v, want the opposite", !res.Repeated)
				}
				s.ack(res.Index)
				s.wires.heal()
				s.waitForAgents(voters, "A")
				// Before the old leader leads again, let the delayed rejections of its earlier heartbeats arrive. They would make it step down again.
				time.Sleep(5 * time.Second)
				if err := next.Transfer(old.id); err != nil {
					t.Fatal(err)
				}
				third := s.newLeader(next)
				again, err := third.Apply(try(), create())
				if err != nil || !again.Repeated || again.Index != res.Index {
					t.Errorf("third attempt = %+v, %v, want a repeat of the second, %+v", again, err, res)
				}
				// A write counts as a retry only if both its request ID and its command type match. Check that changing either makes it a new write.
				if res, err := third.Apply(try(), &raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "P"}}); err != nil || res.Repeated {
					t.Errorf("a different write of the same request = %+v, %v, want it to take effect", res, err)
				}
				if _, err := third.Apply(WithRequest(ctx, "request-2"), create()); !errors.Is(err, raftfsm.ErrConflict) {
					t.Errorf("the same write from another request = %v, want ErrConflict", err)
				}
			})
		})
	}
}

// A client that has lost a response repeats its request with the same request ID. The CA or key rotation must not advance twice.
func TestRetriedCAAndKeyRotationRequestsTakeEffectOnce(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.form(3, 0)
		leader := s.leader()
		request := func(id string) context.Context { return WithRequest(testContext(t), id) }
		for _, c := range []struct {
			id   string
			want CAStep
		}{{"1", CAAnnounced}, {"1", CAAnnounced}, {"2", CASwitched}, {"2", CASwitched}, {"1", CASwitched}} {
			step, err := leader.RotateCA(request(c.id), true)
			if now, _ := leader.Read().Cluster(); err != nil || step != c.want || CAStepOf(now) != c.want {
				t.Errorf("RotateCA request %s = %q, %v with the stored step %q, want %q", c.id, step, err, CAStepOf(now), c.want)
			}
			time.Sleep(2 * time.Second)
		}

		// First rotate only one keyring, as if the request had been interrupted there. Then retry it twice for all keyrings (nil).
		for _, names := range [][]string{{raftfsm.KeyringControl}, nil, nil} {
			if err := leader.RotateKeys(request("3"), names...); err != nil {
				t.Errorf("rotate the keyrings %v: %v", names, err)
			}
		}
		for k := range leader.Read().Keyrings() {
			if len(k.Keys) != 2 {
				t.Errorf("keyring %s has %d keys, want 2", k.Name, len(k.Keys))
			}
		}
	})
}

// An operator's request must not fail with a conflict just because a background task of the leader is updating the same record.
func TestOperatorRequestSucceedsDespiteAConcurrentWriteToTheSameRecord(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.form(3, 1)
		leader, ctx := s.leader(), testContext(t)
		underWay := func(c raftfsm.Command) {
			go func() {
				if _, err := leader.Apply(ctx, c); err != nil {
					t.Errorf("the write in flight failed: %v", err)
				}
			}()
			synctest.Wait()
		}

		if err := leader.advanceGossipKey(ctx, true); err != nil {
			t.Fatal(err)
		}
		c, _ := leader.Read().Cluster()
		retired := *c
		retired.GossipKeys = c.GossipKeys[1:]
		underWay(&raftfsm.PutCluster{Cluster: retired})
		for range 2 { // Send the same request twice, as a client does after a lost response. The CA rotation must advance only once.
			if step, err := leader.RotateCA(WithRequest(ctx, "1"), true); err != nil || step != CAAnnounced {
				t.Errorf("RotateCA while a gossip key is being retired = %q, %v, want the step announced", step, err)
			}
		}

		edge, _ := leader.Read().Node("e1")
		underWay(&raftfsm.PutNode{Node: *edge})
		if _, err := leader.PromoteNode(ctx, "e1"); err != nil {
			t.Errorf("promote a node while its record is written: %v", err)
		}
		synctest.Wait()
	})
}

func TestLeadershipTransferLetsInFlightWritesFinish(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		var slow atomic.Bool
		s.change = func(c *Config) {
			id := c.DataDir.Node
			c.beforeLogWrite = func([]*raft.Log) {
				if slow.Load() && id != "v1" && id != "v2" {
					// Slow down the disks of v3 to v5, so that v2 has the entry and could take over as leader before the write is committed.
					time.Sleep(200 * time.Millisecond)
				}
			}
		}
		s.form(5, 0)
		leader, written := s.leader(), make(chan error)
		slow.Store(true)
		go func() { written <- leader.put("under way") }()
		synctest.Wait()
		if err := errors.Join(leader.Transfer("v2"), <-written); err != nil {
			t.Error(err)
		}
	})
}

func TestLeadershipTransferToASilentVoterIsRefusedWithoutBlockingWrites(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.form(3, 0)
		leader, refusal := s.leader(), make(chan error)
		s.nodes["v3"].crash()
		go func() { refusal <- leader.Transfer("v3") }()
		synctest.Wait()
		checkErr(t, leader.put("meanwhile"), "")
		checkErr(t, <-refusal, "node v3 does not answer")
	})
}

func TestLeaderStepsDownToALiveVoter(t *testing.T) {
	for dead, live := range map[string]string{"v2": "v3", "v3": "v2"} {
		simulate(t, func(t *testing.T, s *sim) {
			s.form(3, 0)
			old := s.leader()
			time.Sleep(time.Second) // both logs are complete by then, so Raft has no reason to prefer the live voter
			s.nodes[dead].crash()
			checkErr(t, old.StepDown(), "")
			if got := s.newLeader(old).id; got != live {
				t.Errorf("the leader is %s, want %s", got, live)
			}
		})
	}
}

func TestLeaderWithATransferThatNeverEndsStopsSoThatAnotherLeads(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.form(3, 0)
		old, stuck := s.leader(), s.nodes["v2"]
		stuck.doomed = true
		stuck.writer.transfers.Add(1) // the library's own flag cannot be set, but causes the same error
		checkErr(t, old.Transfer(stuck.id), "")
		stuck.stopsWith(errTransferStuck)
		checkErr(t, s.newLeader(stuck).put("afterwards"), "")
	})
}

// For a moment after Raft has stepped down, the node still believes that it leads. A transfer request in that moment must fail with
// ErrNotLeader, so that the caller retries at the new leader.
func TestLeadershipTransferJustAfterSteppingDownReturnsErrNotLeader(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.form(3, 0)
		old := s.leader()
		if err := old.Transfer("v2"); err != nil {
			t.Fatal(err)
		}
		s.newLeader(old)
		believe := func(term uint64) {
			old.mu.Lock()
			defer old.mu.Unlock()
			old.leading = term
		}
		believe(1)
		defer believe(0)
		for _, to := range []string{"", old.id, "v3"} {
			if err := old.Transfer(to); !errors.Is(err, ErrNotLeader) {
				t.Errorf("Transfer(%q) = %v, want ErrNotLeader", to, err)
			}
		}
	})
}

// If two operators request the next step of a CA rotation at once, the rotation must advance by only one step.
func TestConcurrentCARotationRequestsAdvanceOnlyOneStep(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.form(3, 0)
		leader, ctx := s.leader(), testContext(t)
		go func() { _, _ = leader.RotateCA(ctx, true) }()
		synctest.Wait()
		_, err := leader.RotateCA(ctx, true)
		if c, _ := leader.Read().Cluster(); !errors.Is(err, raftfsm.ErrConflict) || CAStepOf(c) != CAAnnounced {
			t.Errorf("second request = %v with the step %q, want ErrConflict and the step announced", err, CAStepOf(c))
		}
	})
}

func TestRotateKeysRefusesUnknownKeyringsAndThoseAlreadyRotating(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.form(1, 0)
		n := s.leader()
		keys := func(name string) int {
			k, ok := n.Read().Keyring(name)
			if !ok {
				t.Fatalf("keyring %s does not exist", name)
			}
			return len(k.Keys)
		}
		if err := n.RotateKeys(testContext(t), raftfsm.KeyringSession, "data/mars"); !errors.Is(err, raftfsm.ErrNotFound) ||
			keys(raftfsm.KeyringSession) != 1 {
			t.Errorf("RotateKeys with an unknown name = %v and left %d session keys, want ErrNotFound and 1", err, keys(raftfsm.KeyringSession))
		}
		if err := n.RotateKeys(testContext(t), raftfsm.KeyringSession); err != nil {
			t.Fatal(err)
		}
		// Now rotate all keyrings. This must fail for the session keyring, which is already rotating, but start for all the others.
		err := n.RotateKeys(testContext(t))
		if !errors.Is(err, keyrings.ErrRotationInProgress) || !strings.Contains(err.Error(), raftfsm.KeyringSession) ||
			strings.Contains(err.Error(), raftfsm.KeyringControl) {
			t.Errorf("with a rotation in progress: err = %v, want it to name only %s", err, raftfsm.KeyringSession)
		}
		for k := range n.Read().Keyrings() {
			if len(k.Keys) != 2 {
				t.Errorf("%s has %d keys, want 2", k.Name, len(k.Keys))
			}
		}
	})
}

// A node stops when it has to apply a Raft command that it does not know. So the leader must refuse a newer command until every
// member has been upgraded.
func TestNewCommandsAreRefusedUntilAllMembersSupportThem(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		const later = raftfsm.Level + 1
		s.bootstrap("v1")
		for _, id := range []string{"v2", "v3"} {
			s.addMember(id, raftfsm.RoleVoter, "eu")
		}
		s.waitForMembers([]string{"v1", "v2", "v3"}, nil)
		upgrade := func(id string) {
			n := s.nodes[id]
			n.stop()
			n.self.Level, n.self.Version = later, "later"
			n.start()
			s.waitForMembers([]string{"v1", "v2", "v3"}, nil)
		}
		upgrade("v1")
		upgrade("v3")
		var err error
		s.until("only v2 lacks the command level", 20*time.Second, func() bool {
			err = s.leader().Read().RequireLevel(later)
			return err != nil && strings.Contains(err.Error(), "v2")
		})
		if !errors.Is(err, ErrOldNode) || !strings.Contains(err.Error(), "version test") {
			t.Errorf("applying a command that v2 does not know = %v, want ErrOldNode that names its version", err)
		}
		s.mustPut("known to all")
		upgrade("v2")
		s.until("the command level is accepted", 20*time.Second, func() bool { return s.leader().Read().RequireLevel(later) == nil })
	})
}

func TestOutdatedNodeBlocksAllWritesExceptRevocationsAndItsOwnRemoval(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.formHeld()
		s.mustPut("A")
		s.nodes["e1"].stop()
		leader, ctx := s.leader(), WithAuthor(testContext(t), "at-1")
		m, _ := leader.Read().Node("e1")
		old := *m
		old.Level = raftfsm.AuthorLevel - 1
		if _, err := leader.Apply(ctx, &raftfsm.PutNode{Time: time.Now().UnixMilli(), Node: old}); err != nil {
			t.Fatal(err)
		}
		if err := leader.put("B"); !errors.Is(err, ErrOldNode) || !strings.Contains(err.Error(), "node e1") {
			t.Errorf("a write = %v, want ErrOldNode that names e1", err)
		}
		if _, err := leader.Revoke(ctx, raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeAgent, Subject: "A"}, 1, false); err != nil {
			t.Errorf("revoke an agent: %v", err)
		}
		s.until("the revocation is committed without an author", time.Second, func() bool {
			r, ok := leader.Read().Revocation("r")
			return ok && r.Author == ""
		})
		if _, err := leader.RemoveNode(ctx, Removal{ID: "e1"}); err != nil {
			t.Errorf("remove the member: %v", err)
		}
		s.mustPut("B")
	})
}

// The leader commits only Raft commands that all members support. An edge that suddenly claims to support none must not be able to block
// all writes, including its own removal.
func TestMemberCannotBlockWritesByClaimingToSupportNoRaftCommands(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.form(3, 0)
		liar := s.addMember("e1", raftfsm.RoleEdge, "eu")
		liar.stop()
		s.tamper = func(n *Node) {
			if n.id == "e1" {
				n.self.Load().Level = 0
			}
		}
		liar.doomed = true
		liar.start()
		s.waitForMembers([]string{"v1", "v2", "v3"}, []string{"e1"})
		time.Sleep(2 * recordUpdateInterval)
		s.mustPut("A")
		if _, err := s.leader().RemoveNode(testContext(t), Removal{ID: "e1"}); err != nil {
			t.Errorf("remove the node: %v", err)
		}
	})
}

func TestSlowLeaderTaskDoesNotDelaySteppingDown(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.duties = []LeaderTask{{Name: "slow", Run: func(ctx context.Context) {
			<-ctx.Done()
			time.Sleep(20 * time.Second)
		}}}
		voters, _ := s.form(3, 0)
		old := s.leader()
		s.wires.isolate(old.id)
		s.newLeader(old)
		if old.Leads() {
			t.Error("a leader that was deposed still leads")
		}
		if err := old.put("refused"); !errors.Is(err, ErrNotLeader) {
			t.Errorf("write at a former leader = %v, want ErrNotLeader", err)
		}
		s.wires.heal()
		s.until("the former leader follows", 5*time.Second, func() bool {
			_, err := old.readIndex(time.Second)
			return err == nil && old.Leader() != old.id
		})
		s.mustPut("A")
		s.waitForAgents(voters, "A")
	})
}

// Restarting Raft resets a node's state to its last snapshot. The node must not consider itself up to date until it has caught up again.
func TestRaftRestartMakesTheStateStale(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		_, edges := s.form(3, 1)
		e := edges[0]
		if err := e.currentRaft().Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		s.mustPut("A", "B", "C")
		s.waitForAgents(edges, "C")
		// Give the edge time to confirm with the leader that it is up to date. The restart of Raft must invalidate that confirmation.
		time.Sleep(3 * time.Second)
		if !e.fresh() {
			t.Fatal("the edge is not fresh")
		}
		if err := e.runner.restartRaft(); err != nil {
			t.Fatal(err)
		}
		if !e.has("C") && e.fresh() {
			t.Errorf("the edge went back to index %d but counts as fresh", e.State().Applied())
		}
		s.until("the edge is fresh again", 10*time.Second, e.fresh)
		if !e.has("C") {
			t.Error("the edge is fresh but lacks an acknowledged write")
		}
	})
}

// A shutdown during a restart of Raft must also stop the new Raft instance.
func TestShutdownDuringARaftRestartStopsTheNewInstance(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		gate := &gate{reached: make(chan struct{}), open: make(chan struct{})}
		s.change = func(c *Config) { c.Logger = slog.New(gated{c.Logger.Handler(), gate}) }
		n := s.bootstrap("v1")
		// Pause the restart of Raft halfway, by blocking the logger on a message that Raft logs while it starts.
		gate.at.Store("initial configuration")
		n.runner.stuck.found <- struct{}{}
		<-gate.reached
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			n.stop()
		}()
		// Yield many times to let the shutdown proceed. time.Sleep would hang, because virtual time stands still while
		// goroutines wait for a mutex.
		for range 100_000 {
			runtime.Gosched()
		}
		close(gate.open)
		<-ended
	})
}

// gate pauses the first goroutine that logs a chosen message. The test resumes that goroutine by closing gate.open.
type gate struct {
	at            atomic.Value
	once          sync.Once
	reached, open chan struct{}
}

type gated struct {
	slog.Handler
	gate *gate
}

// Handle implements slog.Handler.
func (g gated) Handle(ctx context.Context, r slog.Record) error {
	if g.gate.at.Load() == r.Message {
		g.gate.once.Do(func() {
			close(g.gate.reached)
			<-g.gate.open
		})
	}
	return g.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (g gated) WithAttrs(attrs []slog.Attr) slog.Handler {
	return gated{g.Handler.WithAttrs(attrs), g.gate}
}
