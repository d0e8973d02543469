package revocation

import (
	"errors"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestRejectedRevocationIsDroppedOnAllNodes(t *testing.T) {
	inBubble(t, func(w *world) {
		// A leader would reject the revocation of a nonexistent token at once. Start without a leader, so that the revocation stays pending.
		w.lead("")
		e := w.nodes["b"].sign(raftfsm.RevokeToken, "no-such-token")
		if _, err := w.nodes["b"].revoke(e, false, time.Second); err != nil {
			t.Fatal(err)
		}
		for _, m := range w.nodes {
			if !blocksToken(m.pending, "no-such-token", "") {
				t.Errorf("%s does not enforce the pending revocation", m.id)
			}
		}
		time.AfterFunc(5*time.Second, func() { w.lead("c") })
		p, err := w.nodes["b"].revoke(e, true, time.Minute)
		if p.State != StateRejected || p.Reason == "" || !errors.Is(err, ErrRejected) || !errors.Is(err, raftfsm.ErrNotFound) {
			t.Fatalf("Revoke = %+v, %v, want the state rejected with a reason, ErrRejected and ErrNotFound", p, err)
		}
		w.eventually(5*time.Second, "no node has the revocation pending", w.nonePending)
		w.always(2*time.Minute, "the rejected revocation is not pending again", w.nonePending)
		// A revocation that was received from another node must also be dropped once the leader rejects it.
		if err := w.nodes["b"].sender.Receive(w.nodes["a"].sign(raftfsm.RevokeAgent, "nobody"), w.nodes["b"].verify); err != nil {
			t.Fatal(err)
		}
		w.eventually(5*time.Second, "the revocation is rejected", w.nonePending)
	})
}

func TestRejectedRevocationIsNotAcceptedAgain(t *testing.T) {
	inBubble(t, func(w *world) {
		e := w.nodes["a"].sign(raftfsm.RevokeToken, "no-such-token")
		if _, err := w.nodes["a"].revoke(e, false, time.Minute); !errors.Is(err, ErrRejected) {
			t.Fatalf("got %v, want ErrRejected", err)
		}
		w.eventually(5*time.Second, "nothing is pending", w.nonePending)
		if err := w.nodes["a"].sender.Receive(e, w.nodes["a"].verify); err != nil {
			t.Errorf("Receive failed: %v", err)
		}
		if len(w.nodes["a"].pending.List()) != 0 {
			t.Error("a rejected revocation became pending again")
		}
	})
}

func TestDelayedRevocationOfAnAgentSparesTokensIssuedAfterTheAgentWasRecreated(t *testing.T) {
	inBubble(t, func(w *world) {
		w.isolate("b")
		w.isolate("c", "b")
		e := w.nodes["b"].sign(raftfsm.RevokeAgent, theAgent)
		if p, err := w.nodes["b"].revoke(e, false, 10*time.Second); err != nil || p.State != StatePending {
			t.Fatalf("Revoke = %+v, %v, want the state pending", p, err)
		}
		// While the isolated node "b" still has its revocation pending, the leader deletes the agent, recreates it and issues it a new token.
		for _, c := range []raftfsm.Command{
			&raftfsm.DeleteAgent{Time: 5, Name: theAgent, RevocationID: "rv-other"},
			&raftfsm.PutAgent{Time: 6, Agent: raftfsm.Agent{Name: theAgent}},
			&raftfsm.PutGatewayToken{Time: 7, Token: raftfsm.GatewayToken{ID: "token-2", Agent: theAgent, Hash: [32]byte{2}}},
		} {
			if res := w.commit(c, raftfsm.RequestID{}); res.Err != nil {
				t.Fatalf("apply %T: %v", c, res.Err)
			}
		}
		time.AfterFunc(time.Second, w.heal)
		p, err := w.nodes["b"].revoke(e, true, time.Minute)
		if err != nil || p.State != StateSuperseded || p.Index == 0 || p.Reason == "" {
			t.Fatalf("Revoke = %+v, %v, want the state superseded with an index and a reason", p, err)
		}
		w.eventually(5*time.Second, "nothing is pending", w.nonePending)
		for _, m := range w.nodes {
			if m.refusesToken("token-2", theAgent) {
				t.Errorf("%s refuses a token that was issued after the agent was admitted again", m.id)
			}
			if !m.refusesToken(theToken, theAgent) {
				t.Errorf("%s accepts the revoked token", m.id)
			}
		}
	})
}

// A partitioned node has a pending revocation. Meanwhile, the cluster commits the revocation and then purges its record. After
// reconnecting, the node finds no record, and must use the Raft index to recognize that the revocation was committed.
func TestReconnectedNodeDropsAPendingRevocationThatWasCommittedAndPurgedMeanwhile(t *testing.T) {
	inBubble(t, func(w *world) {
		e := w.nodes["a"].sign(raftfsm.RevokeToken, theToken)
		w.isolate("b")
		if err := w.nodes["b"].sender.Receive(e, w.nodes["b"].verify); err != nil {
			t.Fatal(err)
		}
		if p, err := w.nodes["a"].revoke(e, false, time.Minute); err != nil || p.State != StateCommitted {
			t.Fatalf("Revoke = %+v, %v, want the state committed", p, err)
		}
		w.commit(&raftfsm.Purge{RecordedBefore: e.Time + 1}, raftfsm.RequestID{})
		w.heal()
		if _, ok := w.nodes["b"].state.Read().Revocation(e.Revocation.ID); ok {
			t.Fatal("the revocation record was not purged")
		}
		w.eventually(10*time.Second, "node b drops the pending revocation", w.nonePending)
		if !w.nodes["b"].refusesToken(theToken, theAgent) {
			t.Error("node b accepts the revoked token")
		}
	})
}

func TestAlreadyAppliedRevocationIsConfirmedButNotStoredAsPending(t *testing.T) {
	inBubble(t, func(w *world) {
		e := w.nodes["a"].sign(raftfsm.RevokeAgent, theAgent)
		if _, err := w.nodes["a"].revoke(e, true, time.Minute); err != nil {
			t.Fatal(err)
		}
		w.eventually(time.Second, "nothing is pending", w.nonePending)
		for _, m := range w.nodes {
			if err := m.sender.Receive(e, m.verify); err != nil {
				t.Errorf("%s: Receive failed: %v", m.id, err)
			}
			if len(m.pending.List()) != 0 {
				t.Errorf("%s keeps an applied revocation as pending", m.id)
			}
		}
		other := e
		other.Revocation.Subject = "OtherAgent"
		other, err := Sign(other.Revocation, e.Time, w.nodes["a"].key, e.Chain)
		if err != nil {
			t.Fatal(err)
		}
		if err := w.nodes["b"].sender.Receive(other, w.nodes["b"].verify); !errors.Is(err, ErrConflict) {
			t.Errorf("another revocation of the same id: %v, want ErrConflict", err)
		}
		if _, err := w.nodes["a"].revoke(other, true, time.Minute); !errors.Is(err, ErrConflict) {
			t.Errorf("another revocation of the same id: %v, want ErrConflict", err)
		}
		// Submitting the original revocation again must still report it as committed.
		if p, err := w.nodes["a"].revoke(e, true, time.Minute); err != nil || p.State != StateCommitted || len(p.Missing) != 0 {
			t.Errorf("Revoke = %+v, %v, want it committed with no node missing", p, err)
		}
	})
}
