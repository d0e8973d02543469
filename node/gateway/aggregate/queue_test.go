package aggregate

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
)

func TestQueueWastesNoWorkWhenClientsTimeOutWhileWaiting(t *testing.T) {
	const clients, turn, rest = 1000, 300 * time.Millisecond, 5 * time.Second
	for _, patience := range []time.Duration{time.Minute, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			q, random, began := newQueue(), rand.New(rand.NewPCG(1, 2)), time.Now()
			list := func(caller string) error {
				ctx, cancel := context.WithTimeout(t.Context(), patience)
				defer cancel()
				if err := q.inTurn(ctx, caller, func() error { return retry.Sleep(ctx, turn) }); err != nil {
					return err
				}
				return retry.Sleep(ctx, rest)
			}
			var listing sync.WaitGroup
			for i := range clients {
				arrival := time.Duration(random.Int64N(int64(time.Minute)))
				listing.Go(func() {
					time.Sleep(arrival)
					for list(fmt.Sprint(i)) != nil && time.Since(began) < time.Hour {
						time.Sleep(time.Second)
					}
				})
			}
			listing.Wait()
			if got, want := time.Since(began), clients*turn*11/10; got > want || len(q.callers) > 0 {
				t.Errorf("clients that wait %s were served after %s (empty queue: %t), want at most %s", patience, got, len(q.callers) == 0, want)
			}
		})
	}
}

func TestCallerWhoFloodsTheQueueDelaysAnotherCallerByOnlyOneRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, began := newQueue(), time.Now()
		for range 100 {
			go func() {
				_ = q.inTurn(t.Context(), "flood", func() error { return retry.Sleep(t.Context(), time.Second) })
			}()
		}
		synctest.Wait()
		if err := q.inTurn(t.Context(), "other", func() error { return nil }); err != nil || time.Since(began) != time.Second {
			t.Errorf("the other caller waited %s and got the error %v, want one second and none", time.Since(began), err)
		}
	})
}
