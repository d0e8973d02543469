package budget

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
)

func TestBurstDelaysOnlyItsOwnCallerAndOnlyOnABusyNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(minSize)
		heavy, bystander := b.Payer("heavy", ""), b.Payer("bystander", "")
		// All turns are taken, as if by calls that are waiting for a processor.
		q := b.bursts.join(heavy.caller, waitingOverhead, minSize)
		for range callsPerTurn {
			q.turns <- struct{}{}
		}
		for i := range unpacedCalls {
			if err := heavy.BeginCall(t.Context(), 0); err != nil {
				t.Fatalf("call %d got %v, want it to begin unpaced", i, err)
			}
		}

		ctx, cancel := context.WithCancel(t.Context())
		began := make(chan error, 2)
		go func() { began <- heavy.BeginCall(ctx, 0) }()
		go func() { began <- heavy.BeginCall(t.Context(), 0) }()
		synctest.Wait()
		if len(began) > 0 {
			t.Fatalf("%d calls of the burst began without a turn, want 0", len(began))
		}
		if err := bystander.BeginCall(t.Context(), 0); err != nil {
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

		b.bursts.leave(heavy.caller, q, waitingOverhead)
		if n := len(b.bursts.queues); n > 0 {
			t.Errorf("%d queues remain, want 0", n)
		}
	})
}

func TestABurstThatOutrunsTheProcessorsIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const calls, size = 1000, 48 << 10
		b := New(minSize)
		heavy, bystander := b.Payer("heavy", ""), b.Payer("bystander", "")
		b.bursts.inFlight.Store(unpacedCalls)
		q := b.bursts.join(heavy.caller, waitingOverhead, minSize)
		for range callsPerTurn {
			q.turns <- struct{}{}
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, calls)
		for range calls {
			go func() { ended <- heavy.BeginCall(ctx, size) }()
		}
		synctest.Wait()
		refused := len(ended)
		if held := (calls - refused) * size; held < minSize/4 || held > minSize/2 {
			t.Fatalf("the waiting calls hold %d MiB of %d, want between a quarter and a half", held>>20, minSize>>20)
		}
		if err := <-ended; !errors.Is(err, ErrCrowded) || b.Stats().Shed[Refused] != uint64(refused) {
			t.Errorf("a further call got %v, and %v were counted, want ErrCrowded and %d", err, b.Stats().Shed, refused)
		}
		if got := b.Conditions(); len(got) != 1 || !strings.Contains(got[0].Message, "a processor; they came from agent heavy") {
			t.Errorf("the conditions are %+v, want one that names the agent", got)
		}
		if err := bystander.BeginCall(t.Context(), size); err != nil {
			t.Errorf("another caller got %v, want no error", err)
		}
		cancel()
		synctest.Wait()
		if got := b.bursts.waiting.total; got != waitingOverhead {
			t.Errorf("the queue holds %d bytes after its calls have ended, want %d", got, waitingOverhead)
		}
	})
}
