package revocation

import (
	"context"
	"errors"
	"os"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestRevokeWaitsForAllNodesToConfirm(t *testing.T) {
	inBubble(t, func(w *world) {
		began := time.Now()
		p, err := w.nodes["b"].revoke(w.nodes["b"].sign(raftfsm.RevokeToken, theToken), true, time.Minute)
		if err != nil || p.State != StateCommitted || p.Index == 0 || len(p.Missing) != 0 ||
			!slices.Equal(p.Confirmed, []string{"a", "b", "c", "e"}) {
			t.Fatalf("Revoke = %+v, %v, want it committed and confirmed by a, b, c and e", p, err)
		}
		if took := time.Since(began); took > 200*time.Millisecond {
			t.Errorf("took %s, want the time of a push and of a commit", took)
		}
		if !w.allRefuse(theToken, theAgent) {
			t.Error("a node accepts the token after Revoke returned")
		}
		w.eventually(time.Second, "nothing is pending", w.nonePending)
		time.Sleep(time.Minute)
		if !w.allRefuse(theToken, theAgent) {
			t.Error("a node accepts the token after the event was dropped")
		}
		// On a healthy network, only the originating node "b" sends the revocation: once to each other node, and once for the leader to commit.
		pushes, submits := w.traffic()
		if got, want := pushes, map[[2]string]int{{"b", "a"}: 1, {"b", "c"}: 1, {"b", "e"}: 1}; !reflect.DeepEqual(got, want) {
			t.Errorf("pushes %v, want %v", got, want)
		}
		if got, want := submits, map[string]int{"b": 1}; !reflect.DeepEqual(got, want) {
			t.Errorf("submissions %v, want %v", got, want)
		}
	})
}

func TestRevokeWithoutWaitReturnsOnceTheRevocationIsCommitted(t *testing.T) {
	inBubble(t, func(w *world) {
		w.isolate("c")
		p, err := w.nodes["a"].revoke(w.nodes["a"].sign(raftfsm.RevokeAgent, theAgent), false, time.Minute)
		if err != nil || p.State != StateCommitted || !slices.Contains(p.Missing, "c") {
			t.Fatalf("Revoke = %+v, %v, want it committed with node c missing", p, err)
		}
		if !w.nodes["a"].refusesToken(theToken, theAgent) {
			t.Error("the origin node accepts the revoked token")
		}
	})
}

func TestRevokeWaitsForAnUnreachableNodeUntilItsContextExpires(t *testing.T) {
	inBubble(t, func(w *world) {
		w.isolate("c")
		e := w.nodes["a"].sign(raftfsm.RevokeAgent, theAgent)
		p, err := w.nodes["a"].revoke(e, true, 10*time.Second)
		if err != nil || p.State != StateCommitted || !slices.Equal(p.Missing, []string{"c"}) {
			t.Fatalf("Revoke = %+v, %v, want it committed with node c missing", p, err)
		}
		// Heal the partition during a second Revoke call for the same revocation, which must then get the missing confirmation from node "c".
		time.AfterFunc(3*time.Second, w.heal)
		if p, err = w.nodes["a"].revoke(e, true, time.Minute); err != nil || len(p.Missing) != 0 {
			t.Fatalf("repeated Revoke = %+v, %v, want no node missing", p, err)
		}
		if !w.nodes["c"].refusesToken(theToken, theAgent) {
			t.Error("node c confirmed the revocation but accepts the token")
		}
	})
}

// An unreachable node keeps serving calls for up to maxStaleness after its last contact with the leader. Revoke must wait until then,
// because that node may still accept the revoked token.
func TestRevokeWaitsForNodesThatMayStillServe(t *testing.T) {
	for name, c := range map[string]struct {
		heard map[string]time.Duration // heard says how long ago the leader last heard from each node.
		least time.Duration
	}{
		"nobody knows":           {nil, maxStaleness},
		"it was there just now":  {map[string]time.Duration{"c": 0}, maxStaleness},
		"it was there before":    {map[string]time.Duration{"c": maxStaleness / 2}, maxStaleness / 2},
		"it was gone long since": {map[string]time.Duration{"c": time.Hour}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(w *world) {
				w.isolate("c")
				began := time.Now()
				w.heard = map[string]time.Time{}
				for node, ago := range c.heard {
					w.heard[node] = began.Add(-ago)
				}
				p, err := w.nodes["b"].revoke(w.nodes["b"].sign(raftfsm.RevokeAgent, theAgent), true, time.Hour)
				took := time.Since(began)
				if err != nil || p.State != StateCommitted || !slices.Equal(p.Missing, []string{"c"}) || p.StopServing.After(time.Now()) {
					t.Errorf("Revoke = %+v, %v, want it committed, with node c missing and no longer serving", p, err)
				}
				if took < c.least || took > c.least+time.Second {
					t.Errorf("Revoke took %s, want %s", took, c.least)
				}
			})
		})
	}
}

func TestRevocationAppliesOnReachableNodesWithoutQuorum(t *testing.T) {
	inBubble(t, func(w *world) {
		w.lead("")
		w.isolate("c")
		e := w.nodes["a"].sign(raftfsm.RevokeToken, theToken)
		asked := make(chan Progress)
		go func() {
			p, err := w.nodes["a"].revoke(e, true, 20*time.Second)
			if err != nil {
				t.Error(err)
			}
			asked <- p
		}()
		reachable := func() bool {
			return w.nodes["a"].refusesToken(theToken, theAgent) && w.nodes["b"].refusesToken(theToken, theAgent) &&
				w.nodes["e"].refusesToken(theToken, theAgent)
		}
		w.eventually(time.Second, "the reachable nodes refuse the token", reachable)
		p := <-asked
		if p.State != StatePending || p.Index != 0 || !slices.Equal(p.Confirmed, []string{"a", "b", "e"}) ||
			!slices.Equal(p.Missing, []string{"c"}) || p.Reason == "" {
			t.Fatalf("progress = %+v, want it pending with a reason, confirmed by a, b and e, and c missing", p)
		}
		w.always(time.Hour, "the reachable nodes refuse the token", reachable)

		w.heal()
		w.eventually(8*time.Second, "node c refuses the token, still without a leader",
			func() bool { return w.nodes["c"].refusesToken(theToken, theAgent) })
		w.lead("c")
		w.eventually(4*time.Second, "the revocation is committed", w.nonePending)
		if !w.allRefuse(theToken, theAgent) {
			t.Error("a node accepts the token after the commit")
		}
	})
}

// Node "a" accepts a revocation, sends it only to node "b", and then dies. Node "b" must pass it on to the remaining nodes.
func TestOtherNodesRelayARevocationWhoseOriginIsLost(t *testing.T) {
	inBubble(t, func(w *world) {
		w.lead("")
		w.isolate("a", "c", "e")
		added := map[string]*atomic.Int32{}
		for id, m := range w.nodes {
			n := new(atomic.Int32)
			added[id] = n
			defer m.pending.Added(func(raftfsm.Revocation) { n.Add(1) })()
		}
		e := w.nodes["a"].sign(raftfsm.RevokeToken, theToken)
		if _, err := w.nodes["a"].revoke(e, false, 100*time.Millisecond); err != nil {
			t.Fatal(err)
		}
		if !w.nodes["b"].refusesToken(theToken, theAgent) {
			t.Fatal("the revocation did not reach node b")
		}
		w.nodes["a"].kill()
		w.eventually(time.Second, "the other nodes refuse the token", func() bool { return w.allRefuse(theToken, theAgent) })
		w.always(time.Minute, "the other nodes refuse the token", func() bool { return w.allRefuse(theToken, theAgent) })
		if n := w.pushesBy("e"); n != 0 {
			t.Errorf("the edge pushed %d times, want 0", n)
		}
		w.lead("b")
		w.eventually(8*time.Second, "the revocation is committed", w.nonePending)
		time.Sleep(10 * time.Second)
		for id, n := range added {
			if n.Load() != 1 {
				t.Errorf("node %s accepted the event %d times, want 1", id, n.Load())
			}
		}
		w.nodes["a"].start()
		w.replicate()
		w.eventually(time.Second, "the origin learns of the commit", w.nonePending)
		if !w.nodes["a"].refusesToken(theToken, theAgent) {
			t.Error("the origin node accepts the revoked token")
		}
	})
}

func TestEdgeSubmitsARevocationThatOnlyItReceived(t *testing.T) {
	inBubble(t, func(w *world) {
		e := w.nodes["c"].sign(raftfsm.RevokeToken, theToken)
		w.nodes["c"].kill()
		if err := w.nodes["e"].sender.Receive(e, w.nodes["e"].verify); err != nil {
			t.Fatal(err)
		}
		w.eventually(2*time.Second, "the revocation is committed", func() bool { return w.nonePending() && w.allRefuse(theToken, theAgent) })
		pushes, submits := w.traffic()
		if got, want := submits, map[string]int{"e": 1}; !reflect.DeepEqual(got, want) {
			t.Errorf("submissions %v, want %v", got, want)
		}
		if len(pushes) != 0 {
			t.Errorf("pushes %v, want none", pushes)
		}
	})
}

func TestPendingRevocationIsEnforcedAndSubmittedAfterARestart(t *testing.T) {
	inBubble(t, func(w *world) {
		w.lead("")
		w.isolate("b", "a", "c")
		e := w.nodes["a"].sign(raftfsm.RevokeAgent, theAgent)
		if err := w.nodes["b"].sender.Receive(e, w.nodes["b"].verify); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			w.nodes["b"].kill()
			w.nodes["b"].start()
			if !w.nodes["b"].refusesToken(theToken, theAgent) {
				t.Fatal("the restarted process accepts the token")
			}
			time.Sleep(time.Second)
		}
		w.heal()
		w.lead("c")
		w.eventually(4*time.Second, "the revocation is committed", func() bool { return w.allRefuse(theToken, theAgent) && w.nonePending() })
		w.nodes["b"].kill()
		w.nodes["b"].start()
		if n := len(w.nodes["b"].pending.List()); n != 0 {
			t.Errorf("%d revocations are pending after the commit and a restart, want 0", n)
		}
	})
}

func TestRevocationIsCommittedOnceAcrossLeaderChanges(t *testing.T) {
	inBubble(t, func(w *world) {
		// Drop the leader's first three responses after it has committed the revocation, so that the sender submits it again.
		w.set(func() { w.lost = 3 })
		w.isolate("b", "e")
		leaders := []string{"", "c", "", "a", "b"}
		for i, l := range leaders {
			time.AfterFunc(time.Duration(i)*150*time.Millisecond, func() { w.lead(l) })
		}
		p, err := w.nodes["b"].revoke(w.nodes["b"].sign(raftfsm.RevokeToken, theToken), false, time.Minute)
		if err != nil || p.State != StateCommitted {
			t.Fatalf("Revoke = %+v, %v, want the state committed", p, err)
		}
		w.heal()
		w.eventually(10*time.Second, "nothing is pending", w.nonePending)
		n := 0
		for range w.nodes["c"].state.Read().RevocationsAfter(0) {
			n++
		}
		if n != 1 {
			t.Errorf("%d revocations are recorded, want 1", n)
		}
	})
}

func TestPendingRevocationIsDroppedOnlyAfterItIsAppliedLocally(t *testing.T) {
	inBubble(t, func(w *world) {
		m := w.nodes["b"]
		w.isolate("b", "a", "c")
		if err := m.sender.Receive(w.nodes["a"].sign(raftfsm.RevokeToken, theToken), m.verify); err != nil {
			t.Fatal(err)
		}
		if p, err := w.nodes["a"].revoke(m.pending.List()[0], false, time.Minute); err != nil || p.State != StateCommitted {
			t.Fatalf("Revoke = %+v, %v, want the state committed", p, err)
		}
		w.always(10*time.Second, "b refuses although its state is old", func() bool {
			return blocksToken(m.pending, theToken, theAgent) && m.refusesToken(theToken, theAgent)
		})
		w.heal()
		w.eventually(time.Second, "node b drops the pending revocation", func() bool { return !blocksToken(m.pending, theToken, theAgent) })
		if !m.refusesToken(theToken, theAgent) {
			t.Error("node b accepts the revoked token")
		}
	})
}

func TestRevokeStopsWaitingForARemovedMember(t *testing.T) {
	inBubble(t, func(w *world) {
		w.isolate("e")
		w.isolate("c")
		time.AfterFunc(5*time.Second, func() { w.set(func() { w.members = []string{"a", "b", "c"} }) })
		time.AfterFunc(10*time.Second, w.heal)
		p, err := w.nodes["a"].revoke(w.nodes["a"].sign(raftfsm.RevokeToken, theToken), true, time.Minute)
		if err != nil || !slices.Equal(p.Confirmed, []string{"a", "b", "c"}) || len(p.Missing) != 0 {
			t.Fatalf("Revoke = %+v, %v, want it confirmed by a, b and c with no node missing", p, err)
		}
	})
}

func TestNewMemberReceivesPendingRevocations(t *testing.T) {
	inBubble(t, func(w *world) {
		w.lead("")
		w.set(func() { w.members = []string{"a", "b", "c"} })
		e := w.nodes["a"].sign(raftfsm.RevokeToken, theToken)
		if _, err := w.nodes["a"].revoke(e, false, time.Second); err != nil {
			t.Fatal(err)
		}
		if w.nodes["e"].refusesToken(theToken, theAgent) {
			t.Fatal("the revocation was pushed to a node that is not a member")
		}
		w.set(func() { w.members = []string{"a", "b", "c", "e"} })
		w.eventually(2*tick, "the new member refuses", func() bool { return w.nodes["e"].refusesToken(theToken, theAgent) })
	})
}

func TestNodeThatAppliedARevocationCountsAsHavingConfirmedIt(t *testing.T) {
	inBubble(t, func(w *world) {
		m := w.nodes["a"]
		m.kill()
		m.sender.applied = func(node string, index uint64) bool {
			return w.nodes[node].state.Applied() >= index
		}
		ctx, cancel := context.WithCancel(context.Background())
		s := NewSender("a", m.pending, link{m}, m.state, m.sender.applied, m.sender.log)
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() { s.Run(ctx) })

		w.set(func() {
			m.stop = func() {}
			w.refuses = func(node string, _ Event) error {
				if node == "e" {
					return errors.New("not now")
				}
				return nil
			}
		})
		p, err := s.Revoke(ctx, m.sign(raftfsm.RevokeToken, theToken), true)
		if err != nil || p.State != StateCommitted || len(p.Missing) != 0 {
			t.Fatalf("Revoke = %+v, %v, want it committed with no node missing", p, err)
		}
	})
}

func TestNodeWithAFullDiskEnforcesARevocationWithoutConfirming(t *testing.T) {
	inBubble(t, func(w *world) {
		w.lead("")
		for _, id := range []string{"a", "b"} {
			// Simulate a full disk by deleting the directory in which the node stores pending revocations.
			if err := os.RemoveAll(w.nodes[id].dir); err != nil {
				t.Fatal(err)
			}
		}
		e := w.nodes["a"].sign(raftfsm.RevokeToken, theToken)
		p, err := w.nodes["a"].revoke(e, true, 10*time.Second)
		if err != nil || p.State != StatePending || !slices.Equal(p.Confirmed, []string{"c", "e"}) ||
			!slices.Equal(p.Missing, []string{"a", "b"}) {
			t.Fatalf("Revoke = %+v, %v, want it pending, confirmed by c and e, with a and b missing", p, err)
		}
		if !w.allRefuse(theToken, theAgent) {
			t.Error("a node whose disk is full accepts the token")
		}
		if err := w.nodes["b"].sender.Receive(e, w.nodes["b"].verify); !errors.Is(err, ErrNotDurable) {
			t.Errorf("got %v, want ErrNotDurable", err)
		}
		for _, id := range []string{"a", "b"} {
			if err := os.Mkdir(w.nodes[id].dir, 0o700); err != nil {
				t.Fatal(err)
			}
		}
		if p, err = w.nodes["a"].revoke(e, true, 5*time.Second); err != nil || len(p.Missing) != 0 {
			t.Fatalf("repeated Revoke = %+v, %v, want no node missing", p, err)
		}
		w.nodes["b"].kill()
		w.nodes["b"].start()
		if !w.nodes["b"].refusesToken(theToken, theAgent) {
			t.Error("b accepts the token after a restart")
		}
	})
}

// A committed revocation is safe in the Raft log, so a node confirms it even if it could not write its own file for it.
func TestNodeWithAFullDiskConfirmsACommittedRevocation(t *testing.T) {
	inBubble(t, func(w *world) {
		if err := os.RemoveAll(w.nodes["a"].dir); err != nil {
			t.Fatal(err)
		}
		p, err := w.nodes["a"].revoke(w.nodes["a"].sign(raftfsm.RevokeToken, theToken), true, time.Minute)
		if err != nil || p.State != StateCommitted || len(p.Missing) != 0 {
			t.Fatalf("Revoke = %+v, %v, want it committed with no node missing", p, err)
		}
	})
}

func TestPushesToAnUnreachableNodeStopAfterTheRevocationIsCommitted(t *testing.T) {
	inBubble(t, func(w *world) {
		w.isolate("e")
		if _, err := w.nodes["a"].revoke(w.nodes["a"].sign(raftfsm.RevokeToken, theToken), false, time.Minute); err != nil {
			t.Fatal(err)
		}
		time.Sleep(pushAfterCommit + attemptTimeout + maxBackoff)
		n := w.pushesBy("a")
		time.Sleep(time.Hour)
		if more := w.pushesBy("a") - n; more != 0 {
			t.Errorf("%d more pushes were sent after the commit, want 0", more)
		}
		if left := len(w.nodes["a"].sender.open); left != 0 {
			t.Errorf("%d deliveries are still open, want 0", left)
		}
	})
}
