package callmark

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A call must wait for a whole read that began after it arrived. Unless the node is very busy, it must not wait for any other.
func TestCallsShareOnlyReadsThatBeginAfterThem(t *testing.T) {
	const roundTrip = 100 * time.Millisecond
	for pause, longest := range map[time.Duration]time.Duration{10 * time.Millisecond: roundTrip, time.Millisecond: 2 * roundTrip} {
		synctest.Test(t, func(t *testing.T) {
			var running, most atomic.Int32
			reads := newSharedReads(func(context.Context) error {
				most.Store(max(most.Load(), running.Add(1)))
				defer running.Add(-1)
				time.Sleep(roundTrip)
				return nil
			})
			var calls sync.WaitGroup
			for range 500 {
				calls.Go(func() {
					began := time.Now()
					if err := reads.await(t.Context()); err != nil || time.Since(began) < roundTrip || time.Since(began) > longest {
						t.Errorf("with a call every %s, one waited %s (err %v), want %s to %s", pause, time.Since(began), err, roundTrip, longest)
					}
				})
				time.Sleep(pause)
			}
			calls.Wait()
			if most.Load() > maxReads {
				t.Errorf("%d reads ran at once, want at most %d", most.Load(), maxReads)
			}
		})
	}
}
