package budget

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

func TestBurstDelaysOnlyItsOwnCallerAndOnlyOnABusyNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(minSize)
		heavy, bystander := b.Payer("heavy", ""), b.Payer("bystander", "")
		// All turns are taken, as if by calls that are waiting for a processor.
		q := b.bursts.join(heavy.caller)
		for range callsPerTurn {
			q.turns <- struct{}{}
		}
		for i := range unpacedCalls {
			if err := heavy.BeginCall(t.Context()); err != nil {
				t.Fatalf("call %d got %v, want it to begin unpaced", i, err)
			}
		}

		ctx, cancel := context.WithCancel(t.Context())
		began := make(chan error, 2)
		go func() { began <- heavy.BeginCall(ctx) }()
		go func() { began <- heavy.BeginCall(t.Context()) }()
		synctest.Wait()
		if len(began) > 0 {
			t.Fatalf("%d calls of the burst began without a turn, want 0", len(began))
		}
		if err := bystander.BeginCall(t.Context()); err != nil {
			t.Errorf("another caller got %v, want no error", err)
		}
		cancel()
		if err := <-began; !errors.Is(err, context.Canceled) {
			t.Errorf("the cancelled call got %v, want %v", err, context.Canceled)
		}
		<-q.turns
		if err := <-began; err != nil {
			t.Errorf("the call whose turn came got %v, want no error", err)
		}

		b.bursts.leave(heavy.caller, q)
		if n := len(b.bursts.queues); n > 0 {
			t.Errorf("%d queues remain, want 0", n)
		}
	})
}
