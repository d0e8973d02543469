package revocation

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Node "b" always refuses one revocation, and node "e" never responds. Neither may delay the delivery of other revocations, or
// the delivery to other nodes.
func TestOneFailingRevocationDoesNotBlockOthers(t *testing.T) {
	inBubble(t, func(w *world) {
		w.lead("")
		w.isolate("e") // Isolate node "e", so that each attempt to send it a revocation hangs until it times out.
		var under, most atomic.Int32
		w.set(func() {
			w.refuses = func(node string, e Event) error {
				if node == "b" && e.Revocation.Subject == "token-0" {
					return errors.New("never this one")
				}
				most.Store(max(most.Load(), under.Add(1)))
				time.Sleep(10 * time.Millisecond)
				under.Add(-1)
				return nil
			}
		})
		const events = 40
		for i := range events {
			e := w.nodes["a"].sign(raftfsm.RevokeToken, fmt.Sprint("token-", i))
			e.Revocation.ID = fmt.Sprint("rv-", i)
			e, err := Sign(e.Revocation, e.Time, w.nodes["a"].key, e.Chain)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := w.nodes["a"].pending.Add(e); err != nil {
				t.Fatal(err)
			}
		}
		w.eventually(2*time.Second, "nodes b and c have all events that they accept", func() bool {
			return len(w.nodes["b"].pending.List()) == events-1 && len(w.nodes["c"].pending.List()) == events
		})
		if blocksToken(w.nodes["b"].pending, "token-0", "") || !blocksToken(w.nodes["c"].pending, "token-0", "") {
			t.Error("the failing event must be missing on node b only")
		}
		if n := most.Load(); n > 2*maxInFlight {
			t.Errorf("%d pushes at a time to two nodes, want at most %d", n, 2*maxInFlight)
		}
		w.heal()
		w.nodes["a"].sender.Reachable("e")
		w.eventually(10*time.Second, "node e has all events", func() bool { return len(w.nodes["e"].pending.List()) == events })
		w.set(func() { w.refuses = func(string, Event) error { return nil } })
		w.eventually(5*time.Second, "node b has the last event", func() bool { return len(w.nodes["b"].pending.List()) == events })
	})
}

func TestDeliveryOfARevocationIsRetriedEveryOneToTwoSeconds(t *testing.T) {
	inBubble(t, func(w *world) {
		w.lead("")
		w.set(func() { w.refuses = func(string, Event) error { return errors.New("not today") } })
		if _, err := w.nodes["a"].revoke(w.nodes["a"].sign(raftfsm.RevokeToken, theToken), false, time.Minute); err != nil {
			t.Fatal(err)
		}
		pushes, submits := w.traffic()
		for _, to := range []string{"b", "c", "e"} {
			if n := pushes[[2]string{"a", to}]; n < 30 || n > 65 {
				t.Errorf("%d pushes to %s in a minute, want one every one to two seconds", n, to)
			}
		}
		if n := submits["a"]; n < 30 || n > 65 {
			t.Errorf("%d submissions in a minute, want 30 to 65", n)
		}
	})
}
